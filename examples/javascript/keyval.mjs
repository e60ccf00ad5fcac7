// Calls keyval's HTTP API at any node, with retries. The other programs here import this file.
// docs/languages.md describes the environment variables that it reads.

import { isUtf8 } from "node:buffer";
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";

const endpoints = (process.env.KEYVAL_ENDPOINTS ?? "localhost:11000").split(",");
const token = (process.env.KEYVAL_TOKEN ?? "").trim().split(".").at(-1);
let node = 0, cluster; // of the last response

// The code is keyval's, "not_text", or "unavailable": then a write may have been applied.
export class KeyvalError extends Error {
  constructor(code, detail) {
    super(detail);
    this.code = code;
  }
}

// Returns the response of any node. wait is the length of a long poll, in seconds.
export async function call(method, path, { body, wait = 0, ...query } = {}) {
  const headers = token ? { Authorization: `Bearer ${token}` } : {};
  if (cluster) headers["Keyval-Cluster"] = cluster;
  if (path === "/txn") headers["Idempotency-Key"] = randomUUID();
  if (wait) query.wait = `${wait}s`;
  path += "?" + new URLSearchParams(query);
  const deadline = performance.now() + 30_000;
  const failures = [];
  for (let i = node; performance.now() < deadline; i = (i + 1) % endpoints.length) {
    const address = endpoints[i].trim().split("://").at(-1);
    const secure = endpoints[i].includes("https://") || token;
    const url = new URL(path, `${secure ? "https" : "http"}://${address}`);
    try {
      const signal = AbortSignal.timeout((wait + 3) * 1000);
      const response = await fetch(url, { method, headers, signal, body: JSON.stringify(body) });
      const result = await response.json();
      if (response.ok) {
        [node, cluster] = [i, response.headers.get("Keyval-Cluster")];
        return result;
      }
      if (![421, 429, 503].includes(response.status) && !result.outcome) {
        throw new KeyvalError(result.code, result.detail);
      }
      failures[i] = `${address}: ${result.detail}`;
    } catch (error) {
      if (error instanceof KeyvalError) throw error;
      failures[i] = `${address}: ${error.cause ?? error}`;
    }
    await sleep(200);
  }
  cluster = undefined; // it may have been replaced
  throw new KeyvalError("unavailable", `no node served the call in time: ${failures.join("; ")}`);
}

// Returns an item's key or value, which must be UTF-8.
export function text(item, field) {
  const data = item[field] ?? "";
  if (!item.encoding) return data;
  const bytes = Buffer.from(data, "base64");
  if (isUtf8(bytes)) return bytes.toString();
  throw new KeyvalError("not_text", `the ${field} of ${Buffer.from(item.key, "base64")} is not UTF-8`);
}
