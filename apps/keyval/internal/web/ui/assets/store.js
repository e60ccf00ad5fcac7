// @ts-check
// Reads and writes keys. Names go in queries and bodies, never in paths, where a browser would normalize
// a key such as "..".
import { call, lacksQuorum, Problem, readState, sleep } from './api.js'
import { escape, fromWire, toBase64 } from './bytes.js'
import { poll } from './events.js'
import { prefixEnd, query } from './ranges.js'

/** @typedef {import('./bytes.js').Bytes} Bytes */
/**
 * @typedef {{key: Bytes, value: Bytes, created: number, revision: number, version: number, lease: string}} Item
 * @typedef {{folder: boolean, key: Bytes, revision: number}} Entry
 * @typedef {import('./ranges.js').Range} Range
 */

/**
 * @param {any} wire
 * @returns {Item}
 */
export const itemOf = (wire) => ({
  key: fromWire(wire.key, wire.encoding), value: fromWire(wire.value ?? '', wire.encoding),
  created: wire.create_revision, revision: wire.mod_revision, version: wire.version, lease: wire.lease,
})

/**
 * Lists the folders and keys under a prefix, up to the next slash.
 * @param {Bytes} prefix
 * @param {number} limit
 * @param {AbortSignal} signal
 * @returns {Promise<{entries: Entry[], more: boolean}>}
 */
export async function listFolder(prefix, limit, signal) {
  const page = await readState(`/keys?prefix=${escape(prefix)}&delimiter=/&limit=${limit}&keys_only=true`, { signal })
  return { entries: page.items.map(entryOf), more: Boolean(page.cursor) }
}

/** @param {any} wire @returns {Entry} */
const entryOf = (wire) => ({ folder: wire.version === 0, key: fromWire(wire.key, wire.encoding), revision: wire.mod_revision })

/**
 * Lists keys with their values. Large values end the list early.
 * @param {Range} range
 * @param {number} limit
 * @param {AbortSignal} signal
 * @returns {Promise<Item[]>}
 */
export const listValues = async (range, limit, signal) => (await readState(`/keys?${query(range)}&limit=${limit}`, { signal })).items.map(itemOf)

/**
 * @param {Range} range
 * @param {number} limit
 * @param {AbortSignal} signal
 * @returns {Promise<{keys: Entry[], more: boolean}>}
 */
async function listNames(range, limit, signal) {
  const page = await readState(`/keys?${query(range)}&limit=${limit}&keys_only=true`, { signal })
  return { keys: page.items.map(entryOf), more: Boolean(page.cursor) }
}

/**
 * Like listFolder, for a user who may read only some ranges under the prefix. The node refuses to list the
 * whole prefix then, so this groups the keys into folders itself.
 * @param {Bytes} prefix
 * @param {Range[]} ranges sorted, and all under the prefix
 * @param {number} limit
 * @param {AbortSignal} signal
 */
export async function listFolderIn(prefix, ranges, limit, signal) {
  /** @type {Entry[]} */
  const entries = []
  for (const range of ranges) {
    for (let from = range.from; entries.length <= limit && (!range.to || from < range.to);) {
      const { keys, more } = await listNames({ from, to: range.to }, limit + 1, signal)
      for (const { key, revision } of keys) {
        const slash = key.indexOf('/', prefix.length)
        const entry = { folder: slash >= 0, key: slash >= 0 ? key.slice(0, slash + 1) : key, revision }
        if (entry.key !== entries.at(-1)?.key) entries.push(entry)
        from = entry.folder ? prefixEnd(entry.key) : `${key}\0`
      }
      if (!more) break
    }
  }
  return { entries: entries.slice(0, limit), more: entries.length > limit }
}

/** The most keys that a node lists in one response. */
export const maxPage = 10_000

/**
 * Scans the names in some ranges for matches. It stops after limits.matches matches or limits.scanned names.
 * @param {Range[]} ranges
 * @param {(key: Bytes) => boolean} matches
 * @param {{matches: number, scanned: number}} limits
 * @param {AbortSignal} signal
 */
export async function search(ranges, matches, limits, signal) {
  /** @type {Entry[]} */
  const entries = []
  let scanned = 0
  for (const range of ranges) {
    for (let from = range.from, more = true; more;) {
      if (scanned >= limits.scanned) return { entries, scanned, more }
      const page = await listNames({ from, to: range.to }, maxPage, signal)
      for (const { key, revision } of page.keys) {
        if (matches(key)) {
          if (entries.length === limits.matches) return { entries, scanned, more }
          entries.push({ folder: false, key, revision })
        }
        scanned++
        from = `${key}\0`
      }
      more = page.more
    }
  }
  return { entries, scanned, more: false }
}

/**
 * @param {Range} range
 * @param {AbortSignal} signal
 * @returns {Promise<{count: number, revision: number}>}
 */
export const countKeys = (range, signal) => readState(`/keys?${query(range)}&count_only=true`, { signal })

/**
 * @param {Bytes} key
 * @param {AbortSignal} [signal]
 * @returns {Promise<{item: Item | undefined, revision: number}>}
 */
export async function get(key, signal) {
  const page = await readState(`/keys?from=${escape(key)}&to=${escape(`${key}\0`)}&limit=1`, { signal })
  return { item: page.items.map(itemOf)[0], revision: page.revision }
}

/**
 * Waits until keys have changed after a revision, or the signal aborts.
 * @param {string} keys the query that selects the keys
 * @param {number} revision
 * @param {AbortSignal} signal
 */
export async function waitForChange(keys, revision, signal) {
  for (let since = String(revision); !signal.aborted;) {
    try {
      const { events, next } = await poll(keys, since, signal)
      if (events.length > 0) return
      since = next
    } catch (err) {
      if (err instanceof Problem && err.status === 410) return // compacted, so there were changes
      if (!lacksQuorum(err)) throw err
      await sleep(1000, signal) // the node refuses watches until it has a leader again
    }
    while (document.hidden && !signal.aborted) await sleep(300, signal)
  }
}

/**
 * Writes or deletes a key if it is still at the given revision. Revision 0 means that it must not exist.
 * @param {Bytes} key
 * @param {number} revision
 * @param {Bytes | null} value null deletes it
 * @param {string} [message] for the history
 * @returns {Promise<{done: true} | {done: false, item: Item | undefined}>} on a conflict, the current item
 */
export async function replace(key, revision, value, message) {
  const named = { key: toBase64(key), encoding: 'base64' }
  const wanted = value === null ? { op: 'delete', ...named } : { op: 'put', ...named, value: toBase64(value), ...(revision > 0 && { keep_lease: true }) }
  const response = await call('/txn', {
    method: 'POST',
    message,
    body: { compare: [{ ...named, target: 'mod_revision', op: '=', value: revision }], success: [wanted], failure: [{ op: 'get', ...named }] },
  })
  if (response.succeeded) return { done: true }
  const current = response.results[0]?.item
  return { done: false, item: current && itemOf(current) }
}
