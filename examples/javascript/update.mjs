// Increments shop/invoice-number with a compare-and-swap, and prints the new number.
// Delete the example at the end before you import this file.

import { setTimeout as sleep } from "node:timers/promises";
import { call, text } from "./keyval.mjs";

// Stores and returns change(old), which may run several times. old is undefined for a new key.
export async function update(key, change) {
  for (;;) {
    const read = await call("POST", "/txn", { body: { success: [{ op: "get", key }] } });
    const old = read.results[0].item;
    const value = await change(old && text(old, "value"));
    const compare = [{ key, target: "mod_revision", op: "=", value: old?.mod_revision ?? 0 }];
    if (old) compare.push({ key, target: "value", op: "=", value: text(old, "value") });
    const success = [{ op: "put", key, value, keep_lease: Boolean(old) }];
    if ((await call("POST", "/txn", { body: { compare, success } })).succeeded) return value;
    await sleep(Math.random() * 50);
  }
}

console.log(await update("shop/invoice-number", (old) => String(BigInt(old ?? 0) + 1n)));
