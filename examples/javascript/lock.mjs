// Holds the lock "report" until you press Enter, and then makes a fenced write.
// Delete the example at the end before you import this file.

import { once } from "node:events";
import { KeyvalError, call } from "./keyval.mjs";

// Waits for the lock, and holds it until work has finished.
export async function withLock(name, work, ttl = 15) {
  if (!/^[\w.-]+$/.test(name)) throw new Error("a lock's name can have only letters, digits and _.-");
  const queue = `_locks/${name}/`;
  let renewed = performance.now(), done = false;
  const lease = (await call("POST", "/leases", { body: { ttl } })).id;
  const key = queue + lease;
  const held = () => {
    if (performance.now() > renewed + 0.8 * ttl * 1000) done = true;
    return !done;
  };
  const renewals = setInterval(async () => {
    const sent = performance.now();
    try {
      await call("POST", `/leases/${lease}/keepalive`);
      renewed = Math.max(renewed, sent);
    } catch (error) {
      if (error.code !== "unavailable") done = true;
    }
  }, (ttl / 5) * 1000);

  try {
    const success = [{ op: "put", key, value: "", lease }];
    const token = (await call("POST", "/txn", { body: { success } })).revision;
    for (;;) { // read our key and the one before it
      const { items: [own, before], revision } = await call("GET", "/keys", {
        prefix: queue, newest_before: token + 1, limit: 2, keys_only: true, consistency: "linearizable",
      });
      if (own?.key !== key) throw new KeyvalError("lease_not_found", `lost the place in ${queue}`);
      if (!before) break;
      await call("GET", "/watch", { key: before.key, since: revision, wait: 5 }).catch(() => {});
    }
    return await work({ held, token, fence: { key, target: "create_revision", op: "=", value: token } });
  } finally {
    done = true;
    clearInterval(renewals);
    await call("DELETE", `/leases/${lease}`).catch(() => {}); // the lease expires anyway
  }
}

await withLock("report", async ({ held, token, fence }) => {
  console.log(`holding the lock with token ${token}; press Enter to finish`);
  await Promise.race([once(process.stdin, "data"), once(process.stdin, "end")]);
  process.stdin.destroy();
  const body = { compare: [fence], success: [{ op: "put", key: "shop/report", value: String(token) }] };
  console.log(held() && (await call("POST", "/txn", { body })).succeeded ? "done" : "lost the lock");
});
