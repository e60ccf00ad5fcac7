// Prints the keys under shop/, and prints them again whenever they change.
// Delete the example at the end before you import this file.

import { setTimeout as sleep } from "node:timers/promises";
import { isDeepStrictEqual } from "node:util";
import { call, text } from "./keyval.mjs";

// Yields the keys under prefix, and yields them again after they change.
export async function* follow(prefix) {
  let last;
  for (;;) {
    try {
      let page = await call("GET", "/keys", { prefix, consistency: "linearizable" });
      const { items, revision } = page;
      while (page.cursor) {
        page = await call("GET", "/keys", { prefix, cursor: page.cursor });
        items.push(...page.items);
      }
      const values = items.map((i) => [text(i, "key").slice(prefix.length), text(i, "value")]);
      if (!isDeepStrictEqual(values, last)) {
        last = values;
        yield Object.fromEntries(values);
      }
      await call("GET", "/watch", { prefix, since: revision, wait: 10 });
    } catch (error) {
      console.warn(`reading ${prefix} again: ${error.message}`);
      await sleep(1000);
    }
  }
}

for await (const config of follow("shop/")) {
  console.log(JSON.stringify(config));
}
