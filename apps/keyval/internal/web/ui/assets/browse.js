// @ts-check
// The key list: the folders and keys under a prefix, or the keys whose names contain a text.
import { messageOf, sleep } from './api.js'
import { escape, fromText, name, shortName, toText, unescape } from './bytes.js'
import { el, show } from './dom.js'
import { edit } from './edit.js'
import { historyFailure, scanChanges } from './history.js'
import { canReadAll, permissionList, readableIn, writableIn } from './permissions.js'
import { loadPreviews, previewCells } from './previews.js'
import { query } from './ranges.js'
import { countKeys, listFolder, listFolderIn, maxPage, search, waitForChange } from './store.js'
import { count, number, time } from './text.js'

/** @typedef {import('./bytes.js').Bytes} Bytes */
/**
 * @typedef {{prefix: Bytes, find: Bytes, pages: number}} Query pages grows with each "Show more"
 * @typedef {{entries: import('./store.js').Entry[], more: boolean, total: number, scanned: number, revision: number}} Listing
 * @typedef {Map<Bytes, import('./previews.js').Preview>} Previews
 * @typedef {{changes: import('./history.js').Change[], note: string}} Deleted the deletions of keys that no longer exist
 * @typedef {{q: Query, listing?: Listing, previews: Previews, deleted?: Deleted, top: number}} Place what the list shows, and how far it is scrolled
 */

/**
 * @param {Bytes} prefix
 * @param {Bytes | null} [key] the selected key
 * @param {Bytes} [find] the text to search for
 */
export function addressOf(prefix, key, find) {
  const params = [find && `find=${escape(find)}`, key != null && `key=${escape(key)}`].filter(Boolean).join('&')
  return `#/keys/${escape(prefix)}${params && `?${params}`}`
}

/**
 * Returns the address of a key in its folder.
 * @param {Bytes} key
 */
export const keyAddress = (key) => addressOf(folderOf(key), key)

/** @param {string} rest the part of an address after #/keys/ */
export function parseAddress(rest) {
  const [, prefix = '', find = '', key] = /^([^?]*)\??(?:find=([^&]*)&?)?(?:key=(.*))?$/.exec(rest) ?? []
  return { prefix: unescape(prefix), find: unescape(find), key: key === undefined ? null : unescape(key) }
}

const pageSize = 100
const maxPages = (maxPage / pageSize) - 1
const scannedPerPage = 100_000 // names that a search reads before it offers to continue
const typingDelay = 200 // ms
/** @type {Deleted} */
const searching = { changes: [], note: 'Searching the history…' }

/**
 * Shows a list of keys in a panel, and keeps it up to date.
 * @param {HTMLElement} panel
 */
export function keyList(panel) {
  let stop = new AbortController()
  /** @type {Query} */
  let q = { prefix: '', find: '', pages: 0 }
  /** @type {Bytes | null} */
  let selected = null
  /** @type {Listing | undefined} */
  let listing
  /** @type {unknown} */
  let failure
  /** @type {Deleted | undefined} undefined unless the user has asked for them */
  let deleted
  /** @type {Previews} */
  let previews = new Map()

  const prefixInput = searchField('grow', 'Key prefix', (text) => addressOf(text, selected, q.find))
  const findInput = searchField('find', 'Search within names', (text) => addressOf(q.prefix, selected, text))
  const create = () => edit({ prefix: writableIn(q.prefix)[0].from, done: (key) => { location.hash = addressOf(q.prefix, key, q.find) } })
  const newKey = el('button.write', { type: 'button', onclick: create }, 'New key')
  const results = el('div')
  panel.append(el('header', null, prefixInput, newKey, findInput), results)

  const draw = () => show(results,
    permissionList((prefix) => addressOf(prefix)),
    breadcrumbs(q.prefix),
    !!failure && el('p.notice.bad', null, `${listing ? 'This list may be out of date' : 'Cannot list the keys'}: ${messageOf(failure)}.`),
    listing ? listView(q, listing, previews, selected, () => restart({ ...q, pages: q.pages + 1 })) : !failure && el('p.empty', null, q.find ? 'Searching…' : 'Loading…'),
    listing && selected !== null && el('p.to-usage', null, el('a', { href: addressOf(q.prefix, null, q.find) }, 'Usage and quotas')),
    listing && readableIn(q.prefix).length > 0 && el('div.deleted', { 'data-key': 'deleted' },
      el('button.plain.toggle', { type: 'button', 'aria-expanded': String(Boolean(deleted)), onclick: toggleDeleted }, 'Deleted keys'),
      deleted && deletedView(q, deleted, selected)),
  )
  const toggleDeleted = () => {
    deleted = deleted ? undefined : searching
    draw()
    if (deleted) void restart(q)
  }

  /** @param {Query} next */
  const restart = async (next) => {
    q = next
    stop.abort()
    const { signal } = stop = new AbortController()
    if (q.find) await sleep(typingDelay, signal)
    while (!signal.aborted) {
      try {
        const loaded = await load(next, signal)
        if (signal.aborted) return
        listing = loaded
        failure = undefined
        draw()
        if (selected === null) {
          const folder = !next.find && canReadAll(next.prefix) ? next.prefix : null
          const found = await loadPreviews(loaded.entries, folder, previews, signal)
          if (signal.aborted) return
          previews = found
          draw()
        }
        if (deleted) {
          const began = performance.now()
          const found = await findDeleted(next, signal)
          if (signal.aborted) return
          deleted &&= found
          draw()
          await sleep(10 * (performance.now() - began), signal) // limits the load of long scans
        }
        await waitUntilStale(next, loaded, signal)
      } catch (err) {
        if (signal.aborted) return
        failure = err
        draw()
        await sleep(2000, signal)
      }
    }
  }

  return {
    /**
     * @param {Bytes} prefix
     * @param {Bytes | null} key the selected key
     * @param {Bytes} find
     * @param {Place} [place] an earlier one of this list, which is shown until the list has been read again
     */
    go(prefix, key, find, place) {
      const deselected = selected !== null && key === null
      selected = key
      const moved = q.pages === 0 || prefix !== q.prefix || find !== q.find
      if (moved) {
        failure = undefined
        listing = place?.listing
        previews = place?.previews ?? previews
        deleted = place ? place.deleted : deleted && searching
        if (document.activeElement !== prefixInput) prefixInput.value = toText(prefix) ?? name(prefix)
        if (document.activeElement !== findInput) findInput.value = toText(find) ?? name(find)
        newKey.hidden = writableIn(prefix).length === 0
        void restart({ prefix, find, pages: place?.q.pages ?? 1 })
      } else if (deselected) {
        void restart(q) // for the previews
      }
      draw()
      if (moved || place) results.scrollTop = place?.top ?? 0
    },
    /** @returns {Place} */
    place: () => ({ q, listing, previews, deleted, top: results.scrollTop }),
    close: () => stop.abort(),
  }
}

/**
 * @param {string} className
 * @param {string} label
 * @param {(text: Bytes) => string} address returns where to go when the text changes
 */
function searchField(className, label, address) {
  const input = /** @type {HTMLInputElement} */ (el('input', { class: className, type: 'search', placeholder: label, 'aria-label': label, autocomplete: 'off', spellcheck: 'false' }))
  input.oninput = () => location.replace(address(fromText(input.value)))
  return input
}

/**
 * @param {Query} q
 * @param {AbortSignal} signal
 * @returns {Promise<Listing>}
 */
async function load({ prefix, find, pages }, signal) {
  const ranges = readableIn(prefix)
  const limit = pages * pageSize
  // Count first, so that a watch from that revision misses no change to the list.
  const counts = await Promise.all(ranges.map((range) => countKeys(range, signal)))
  const totals = { total: counts.reduce((sum, c) => sum + c.count, 0), revision: counts[0]?.revision ?? 0, scanned: 0 }
  if (find) {
    const wanted = fold(find)
    return { ...totals, ...await search(ranges, (key) => fold(key).includes(wanted), { matches: limit, scanned: pages * scannedPerPage }, signal) }
  }
  return { ...totals, ...await (canReadAll(prefix) ? listFolder(prefix, limit, signal) : listFolderIn(prefix, ranges, limit, signal)) }
}

/**
 * Finds the keys whose last change in the history is a deletion, newest first.
 * @param {Query} q
 * @param {AbortSignal} signal
 * @returns {Promise<Deleted>}
 */
async function findDeleted({ prefix, find }, signal) {
  try {
    const { byKey, unread } = await scanChanges(readableIn(prefix), prefix, {}, signal)
    const all = [...byKey.values()].map(([last]) => last).filter((c) => !c.after && fold(c.key).includes(fold(find))).sort((a, b) => b.revision - a.revision)
    const note = unread.length > 0 || all.length > pageSize ? 'There may be more. Enter a longer prefix to see them.' : all.length === 0 ? 'The history has no deleted keys here.' : ''
    return { changes: all.slice(0, pageSize), note }
  } catch (err) {
    return { changes: [], note: historyFailure(err) }
  }
}

/**
 * @param {Query} q
 * @param {Deleted} deleted
 * @param {Bytes | null} selected
 */
const deletedView = (q, { changes, note }, selected) => [
  el('ul.entries', null, changes.map(({ key, at }) => el('li', { 'data-key': escape(key) },
    el('a', { href: addressOf(q.prefix, key, q.find), 'aria-current': key === selected && 'true' },
      shortName(key.slice(folderOf(q.prefix).length) || key), !!at && el('span.muted', null, `deleted at ${time(at)}`))))),
  note && el('p.muted', null, note),
]

/**
 * Prepares a name for a case-insensitive comparison.
 * @param {Bytes} bytes
 */
const fold = (bytes) => (/[\x80-\xff]/.test(bytes) ? toText(bytes) ?? bytes : bytes).toLowerCase()

/**
 * Returns when a listing should be reloaded. The delay limits the load on the node when keys change all the time.
 * @param {Query} q
 * @param {Listing} listing
 * @param {AbortSignal} signal
 */
async function waitUntilStale(q, listing, signal) {
  const ranges = readableIn(q.prefix)
  // A user may have any number of ranges, so several are listed again instead of watched.
  if (ranges.length !== 1) await sleep(2000, signal)
  else await waitForChange(query(ranges[0]), listing.revision, signal)
  await sleep(1000 + listing.scanned / 5, signal)
}

/**
 * @param {Query} q
 * @param {Listing} listing
 * @param {Previews} previews
 * @param {Bytes | null} selected
 * @param {() => void} showMore
 */
function listView(q, { entries, more, total, scanned }, previews, selected, showMore) {
  if (entries.length === 0 && !more) return el('p.empty', null, emptyText(q))
  const summary = q.find ? `${count(entries.length, 'match', 'matches')} in ${more ? `the first ${number(scanned)} of ` : ''}${count(total, 'key')}` : `${count(total, 'key')} in total`
  const detailed = selected === null && entries.some((e) => !e.folder)
  const link = (/** @type {import('./store.js').Entry} */ { folder, key }) =>
    el('a', { href: folder ? addressOf(key, selected) : addressOf(q.prefix, key, q.find), class: folder && 'folder', 'aria-current': key === selected && 'true' },
      shortName(key.slice(folderOf(q.prefix).length) || key))
  return [
    detailed && el('p.key-columns.muted', { 'data-key': 'columns' }, ['Key', 'Value', 'Last change'].map((title) => el('span', null, title))),
    el('ul.entries', null, entries.map((e) => el('li', { 'data-key': escape(e.key), class: detailed && !e.folder && 'key-columns' },
      link(e), detailed && !e.folder && previewCells(e, previews.get(e.key))))),
    el('p.body.row', { 'data-key': 'summary' },
      el('span.muted.grow', null, summary),
      more && (q.pages < maxPages ? el('button', { type: 'button', onclick: showMore }, q.find ? 'Search further' : 'Show more') : 'Enter a longer prefix to see the rest.')),
  ]
}

/** @param {Query} q */
function emptyText({ prefix, find }) {
  if (readableIn(prefix).length === 0) return `You do not have permission to read ${prefix ? 'keys with this prefix' : 'any keys'}.`
  if (find) return `No key names ${prefix ? 'with this prefix ' : ''}contain this text.`
  if (!canReadAll(prefix)) return 'There are no keys here that you can read.'
  return prefix ? 'No keys have this prefix.' : 'There are no keys yet.'
}

/** @param {Bytes} prefix */
const folderOf = (prefix) => prefix.slice(0, prefix.lastIndexOf('/') + 1)

/** @param {Bytes} prefix */
function breadcrumbs(prefix) {
  const parts = folderOf(prefix).split('/').slice(0, -1)
  if (parts.length === 0) return null
  return el('nav.crumbs', { 'aria-label': 'Breadcrumbs' }, el('a', { href: addressOf('') }, 'All keys'),
    parts.map((part, i) => el('a', { href: addressOf(`${parts.slice(0, i + 1).join('/')}/`) }, `${shortName(part)}/`)))
}
