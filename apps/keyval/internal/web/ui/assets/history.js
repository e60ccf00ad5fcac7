// @ts-check
// Reads the history of keys: what changed, when, and by which user.
import { call, messageOf, Problem } from './api.js'
import { escape, fromWire } from './bytes.js'
import { hour } from './period.js'
import { contains, intersect, query, union, withPrefix } from './ranges.js'
import { itemOf } from './store.js'

/** @import {Bytes} from './bytes.js' */
/** @import {Range} from './ranges.js' */
/** @import {Item} from './store.js' */
/**
 * @typedef {{key: Bytes, revision: number, at?: number, author: string, message: string, approximate: boolean,
 *   before?: Item, after?: Item}} Change at is absent for a change that precedes the history
 * @typedef {{revision: number, time?: string}} Moment
 * @typedef {Moment & {author?: string, backup: Moment, foreign?: boolean}} Restore
 * @typedef {{changes: Change[], restores?: Restore[], revision?: number, cursor?: string, begin?: Moment, complete?: Moment}} Page
 */

/**
 * Reads a page of changes from the node's own state, which needs no quorum.
 * @param {string} params
 * @param {AbortSignal} signal
 * @returns {Promise<Page>}
 */
async function readPage(params, signal) {
  const page = await call(`/history?${params}&consistency=stale`, { signal })
  const changes = (page.changes ?? []).map((/** @type {any} */ c) => ({
    key: fromWire(c.key, c.encoding), revision: c.revision, at: c.time && Date.parse(c.time), author: c.author ?? '', message: c.message ?? '',
    approximate: Boolean(c.approximate), before: c.before && itemOf(c.before), after: c.after && itemOf(c.after),
  }))
  return { ...page, changes }
}

/**
 * Reads the newest changes of a key with their values, newest first.
 * @typedef {Page & {more: boolean}} KeyHistory
 * @param {Bytes} key
 * @param {number} limit
 * @param {AbortSignal} signal
 * @param {KeyHistory} [known] an earlier result for the same limit, which is not read again
 * @returns {Promise<KeyHistory>}
 */
export async function keyHistory(key, limit, signal, known) {
  const params = `key=${escape(key)}&limit=${limit}${known?.changes.length ? `&since_revision=${known.changes[0].revision}` : ''}`
  let page = await readPage(params, signal)
  const changes = page.changes
  while (page.cursor && changes.length < limit) { // large values end a page early
    page = await readPage(`${params}&cursor=${encodeURIComponent(page.cursor)}`, signal)
    changes.push(...page.changes)
  }
  if (!page.cursor) changes.push(...known?.changes ?? [])
  return { ...page, changes: changes.slice(0, limit), more: Boolean(page.cursor || known?.more) || changes.length > limit }
}

/**
 * Reads the values of a change. It returns undefined if the history no longer has it.
 * @param {Change} change
 * @param {AbortSignal} signal
 * @returns {Promise<Change | undefined>}
 */
export async function withValues({ key, revision }, signal) {
  const page = await readPage(`key=${escape(key)}&since_revision=${revision - 1}&until_revision=${revision}`, signal)
  return page.changes[0]
}

/**
 * Reads the newest changes in a range up to a revision, without values.
 * @param {Range} range
 * @param {number} revision
 * @param {number} limit
 * @param {AbortSignal} signal
 */
export const changesUntil = async (range, revision, limit, signal) => (await readPage(`${query(range)}&until_revision=${revision}&limit=${limit}&keys_only=true`, signal)).changes

/** @param {unknown} failure */
export function historyFailure(failure) {
  const outdated = failure instanceof Problem && failure.code === 'too_stale'
  if (outdated) return 'This node is far behind or has no leader, so it cannot check permissions, and hides the history. Ask another node, or see docs/recovery.md.'
  return `Cannot read the history: ${messageOf(failure)}.`
}

/** @param {Change} change */
export const actionOf = ({ before, after }) => (!after ? 'deleted' : !before && after.version === 1 ? 'created' : 'changed')

const scanPage = 500 // changes
const scanRequests = 40

/**
 * The changes of each key, newest first and without values. A key in cut has more of them. In the ranges in unread, even
 * keys may be missing. The scan covers all changes up to its revision.
 * @typedef {{byKey: Map<Bytes, Change[]>, cut: Set<Bytes>, unread: Range[], restores: Map<number, Restore>, requests: number,
 *   revision?: number, begin?: Moment, complete?: Moment}} Scan
 * @typedef {{range: Range, folder: Bytes, until: number}} Part all keys of the range are in the folder; until is a revision, or 0
 */

/**
 * Finds the keys that changed. Paging through all changes could take millions of them to reach the one that matters.
 * So when a page is full, the scan splits its range around the busiest keys, and reads the rest first.
 * @param {Range[]} ranges
 * @param {Bytes} prefix of all keys in the ranges
 * @param {{since?: string, until?: string, after?: number}} bounds times in RFC 3339; after is a revision, and replaces since
 * @param {AbortSignal} signal
 * @param {(scan: Scan) => void} [progress] receives what is known whenever the scan goes on into a busy folder
 */
export async function scanChanges(ranges, prefix, { since, until, after }, signal, progress) {
  /** @type {Scan} */
  const scan = { byKey: new Map(), cut: new Set(), unread: [], restores: new Map(), requests: 0 }
  /** @type {Part[]} */
  const parts = ranges.map((range) => ({ range, folder: prefix, until: 0 }))
  for (let part; scan.requests < scanRequests + ranges.length && (part = parts.shift()); scan.requests++) {
    const bounds = [after ? `since_revision=${after}` : since && `since=${since}`, part.until ? `until_revision=${part.until}` : until && `until=${until}`]
    const page = await readPage([query(part.range), ...bounds, `limit=${scanPage}&keys_only=true`].filter(Boolean).join('&'), signal)
    Object.assign(scan, { revision: scan.revision ?? page.revision, begin: page.begin, complete: page.complete })
    for (const restore of page.restores ?? []) scan.restores.set(restore.revision, restore)
    for (const change of page.changes) {
      const all = scan.byKey.get(change.key) ?? []
      if (change.revision < (all.at(-1)?.revision ?? Infinity)) all.push(change) // parts overlap by a revision
      scan.byKey.set(change.key, all)
    }
    if (page.cursor && page.changes.length > 0) parts.push(...split(part, page.changes, scan.cut))
    parts.sort((a, b) => a.folder.length - b.folder.length)
    scan.unread = parts.map((p) => p.range)
    if (parts.length > 0 && parts[0].folder !== part.folder) progress?.(scan)
  }
  return scan
}

/**
 * Adds the changes of an earlier scan to a scan of the revisions after it.
 * @param {Scan} later
 * @param {Scan} earlier
 * @returns {Scan}
 */
export function joinScans(later, earlier) {
  const byKey = new Map(earlier.byKey)
  for (const [key, changes] of later.byKey) {
    const oldest = changes[changes.length - 1].revision
    byKey.set(key, [...changes, ...byKey.get(key)?.filter((c) => c.revision < oldest) ?? []])
  }
  const restores = new Map([...later.restores, ...earlier.restores])
  return { ...later, byKey, restores, cut: new Set([...later.cut, ...earlier.cut]), unread: union([...later.unread, ...earlier.unread]) }
}

/**
 * Splits the rest of a part around the median key of a page, or around the folder of that key.
 * @param {Part} part
 * @param {Change[]} changes
 * @param {Set<Bytes>} cut receives the key if its other changes are skipped
 * @returns {Part[]}
 */
function split({ range, folder }, changes, cut) {
  const median = changes.map((c) => c.key).sort()[changes.length >> 1]
  const until = changes[changes.length - 1].revision
  const inner = median.slice(0, median.indexOf('/', folder.length) + 1)
  const busy = inner ? withPrefix(inner) : { from: median, to: `${median}\0` }
  const around = intersect([{ from: '', to: busy.from }, { from: busy.to, to: '' }], range).map((r) => ({ range: r, folder, until }))
  if (inner) return [...around, ...intersect([busy], range).map((r) => ({ range: r, folder: inner, until }))]
  cut.add(median)
  return around
}

/** A person may edit a key this often in a burst, and then quietPerHour times per hour. */
const quietChanges = 15
const quietPerHour = 6
/** A message suggests a person, so such a change counts for less. */
const messageWeight = 0.1

/** @param {Change[]} changes newest first */
const isLeased = ([last]) => Boolean((last.after ?? last.before)?.lease)

/**
 * Reports whether a program, rather than a person, seems to write a key.
 * @param {Change[]} changes newest first
 * @param {boolean} more whether there may be others
 */
function isBusy(changes, more) {
  const explained = changes.filter((c) => c.message).length
  if (isLeased(changes) || (more && explained === 0)) return true
  const hours = ((changes[0].at ?? 0) - (changes.findLast((c) => c.at)?.at ?? 0)) / hour
  return changes.length - explained + messageWeight * explained > quietChanges + quietPerHour * hours
}

/** How many of a crowded folder's most edited keys are listed beside it. */
const standouts = 5
/** A folder with more changed keys than this is listed instead of its keys. */
const quietKeys = 20

/**
 * The changes of a key or, if keys is set, of the keys in a folder; newest first. If cut is true, there were more.
 * @typedef {{name: Bytes, keys?: number, changes: Change[], cut: boolean, busy: boolean}} Group
 */

/**
 * Groups changes by key, and crowded folders as a whole. The group with the newest change comes first, except that
 * busy groups are sorted by name, with leased keys last: they would otherwise swap places all the time.
 * @param {Scan} scan
 * @param {Bytes} prefix
 * @returns {Group[]}
 */
export function groupChanges({ byKey, cut, unread }, prefix) {
  /** @type {Group[]} */
  const keys = [...byKey].map(([name, changes]) => {
    const more = cut.has(name) || unread.some((range) => contains(range, name))
    return { name, changes, cut: more, busy: isBusy(changes, more) }
  })
  // A setting must not vanish into a folder of busy keys, so the two kinds are folded separately.
  const [quiet, busy] = [false, true].map((kind) => fold(keys.filter((g) => g.busy === kind), prefix, unread, true))
  busy.sort((a, b) => Number(isLeased(a.changes)) - Number(isLeased(b.changes)) || (a.name < b.name ? -1 : 1))
  return [...quiet.sort((a, b) => b.changes[0].revision - a.changes[0].revision), ...busy]
}

/**
 * Replaces the keys of each crowded folder with one group, from the deepest folders up.
 * @param {Group[]} groups of keys in the folder
 * @param {Bytes} folder
 * @param {Range[]} unread
 * @param {boolean} [top] whether the user asked for this folder, which therefore stays open
 * @returns {Group[]}
 */
function fold(groups, folder, unread, top) {
  if (groups.length <= quietKeys) return groups
  const inner = Map.groupBy(groups, (g) => g.name.slice(0, g.name.indexOf('/', folder.length) + 1))
  const all = [...inner].flatMap(([name, members]) => (name ? fold(members, name, unread) : members))
  const keys = all.filter((g) => !g.keys)
  if (top || keys.length <= quietKeys) return all
  // After an import, all keys of a folder have changed. Those that were also edited stay visible.
  keys.sort((a, b) => b.changes.length - a.changes.length)
  const edited = keys.splice(0, keys.filter((g) => !g.busy && g.changes.length > keys[standouts].changes.length).length)
  const changes = keys.flatMap((g) => g.changes).sort((a, b) => b.revision - a.revision)
  const cut = keys.some((g) => g.cut) || intersect(unread, withPrefix(folder)).length > 0
  return [...all.filter((g) => g.keys), ...edited, { name: folder, keys: keys.length, changes, cut, busy: keys[0].busy }]
}
