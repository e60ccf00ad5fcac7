// @ts-check
// The leases view: locks and elections with their holders, and leases with their keys.
import { call, messageOf, readState, sleep } from './api.js'
import { addressOf } from './browse.js'
import { oneLine, shortName, unescape } from './bytes.js'
import { el, show } from './dom.js'
import { canReadAll, isUnrestricted, readableIn } from './permissions.js'
import { query } from './ranges.js'
import { itemOf } from './store.js'
import { count, duration, number } from './text.js'

/** @typedef {import('./store.js').Item} Item */
/** @typedef {{id: string, ttl: number, remaining?: number}} Lease */

const queues = { Lock: '_locks/', Election: '_elections/' }

/** The maximum number of lock keys and of leases to show. */
const maxShown = 1000
/** The number of leases that are labeled with their keys, which takes a request for each. */
const maxLabeled = 20

/** @param {HTMLElement} main */
export function open(main) {
  const stop = new AbortController()
  const { signal } = stop
  /** @type {Map<string, Item[] | undefined>} the keys of each expanded lease; undefined while loading */
  const expanded = new Map()
  /** @type {Map<string, Item | undefined>} the first key of each lease at the top of the list */
  let labels = new Map()
  /** @type {{held: ReturnType<typeof holders>, leases: Lease[]} | undefined} */
  let last
  /** @type {unknown} */
  let failure

  const draw = () => show(main, el('h1.sr-only', null, 'Leases and locks'), el('div.stack', null,
    !!failure && el('p.notice.bad', null, `${last ? 'This list may be out of date' : 'Cannot load the leases'}: ${messageOf(failure)}.`),
    !last && !failure && el('p.muted', null, 'Loading…'),
    last && Object.values(queues).some((prefix) => readableIn(prefix).length > 0) && locks(last.held),
    last && leases(last.leases, labels, expanded, toggle),
  ))
  /** @param {string} id */
  const load = async (id) => {
    const keys = await readKeys(id, signal)
    if (expanded.has(id)) expanded.set(id, keys)
    if (!signal.aborted) draw()
  }
  /** @param {string} id @param {boolean} isOpen */
  const toggle = (id, isOpen) => {
    if (!isOpen) return expanded.delete(id)
    expanded.set(id, undefined)
    void load(id)
  }
  const run = async () => {
    while (!signal.aborted) {
      try {
        const [all, ...queued] = await Promise.all([
          call('/leases?consistency=leader', { signal }).catch(() => call('/leases?consistency=stale', { signal })), // only the leader knows the remaining time
          ...Object.values(queues).map((prefix) => readQueues(prefix, signal)),
        ])
        last = { leases: all.leases, held: holders(queued) }
        failure = undefined
        await Promise.all(last.leases.filter((l) => expanded.has(l.id)).map((l) => load(l.id)))
        const label = async (/** @type {Lease} */ { id }) => /** @type {const} */ ([id, labels.get(id) ?? (await readKeys(id, signal))[0]])
        labels = new Map(await Promise.all(last.leases.slice(0, maxLabeled).map(label)))
      } catch (err) {
        failure = err
      }
      if (signal.aborted) return
      draw()
      await sleep(3000, signal)
    }
  }
  draw()
  void run()
  return { close: () => stop.abort() }
}

/**
 * Reads the keys of a lease. One that has just expired has none.
 * @param {string} id
 * @param {AbortSignal} signal
 * @returns {Promise<Item[]>}
 */
const readKeys = (id, signal) => readState(`/leases/${id}`, { signal }).then((lease) => (lease.keys ?? []).map(itemOf), () => [])

/**
 * Reads the keys under a prefix that the user may read.
 * @param {string} prefix
 * @param {AbortSignal} signal
 * @returns {Promise<Item[]>}
 */
async function readQueues(prefix, signal) {
  const pages = await Promise.all(readableIn(prefix).map((range) => readState(`/keys?${query(range)}&limit=${maxShown}`, { signal })))
  return pages.flatMap((page) => page.items.map(itemOf))
}

/**
 * Finds the holder of each lock and election: the oldest key in its queue.
 * @param {Item[][]} queued the keys of each queue
 */
function holders(queued) {
  return Object.entries(queues).flatMap(([kind, prefix], i) => {
    const byName = Map.groupBy(queued[i], (item) => item.key.slice(prefix.length).split('/')[0])
    return [...byName].map(([escaped, items]) => {
      const [first, ...others] = items.toSorted((a, b) => a.created - b.created)
      return { kind, label: shortName(unescape(escaped)), first, waiting: others.length }
    })
  })
}

/** @param {ReturnType<typeof holders>} held */
function locks(held) {
  const columns = ['Name', 'Kind', 'Held by', 'Fencing token', 'Waiting']
  return el('section.panel', { 'aria-labelledby': 'locks' },
    el('header', null, el('h2', { id: 'locks' }, 'Locks and elections')),
    held.length === 0 ? el('p.empty', null, `No locks ${Object.values(queues).every(canReadAll) ? '' : 'that you can read '}are held. To acquire one, run `, el('code', null, 'keyval lock NAME COMMAND'), '.')
      : el('div.scroll', { tabindex: '0', role: 'region', 'aria-label': 'Table of locks' }, el('table', null,
        el('thead', null, el('tr', null, columns.map((c) => el('th', { scope: 'col' }, c)))),
        el('tbody', null, held.map(({ kind, label, first, waiting }) => el('tr', { 'data-key': first.key },
          el('th.long', { scope: 'row' }, label), el('td', null, kind),
          el('td.long', null, el('a', { href: addressOf(first.key.slice(0, first.key.lastIndexOf('/') + 1), first.key) }, oneLine(first.value) || 'unnamed client')),
          el('td', null, first.created), el('td', null, number(waiting))))),
      )),
  )
}

/**
 * @param {Lease[]} all
 * @param {Map<string, Item | undefined>} labels
 * @param {Map<string, Item[] | undefined>} expanded
 * @param {(id: string, isOpen: boolean) => void} toggle
 */
function leases(all, labels, expanded, toggle) {
  const label = (/** @type {Item | undefined} */ first) => first && [' · ', el('code', null, shortName(first.key))]
  return el('section.panel', { 'aria-labelledby': 'leases' },
    el('header', null, el('h2', { id: 'leases' }, 'Leases'), el('span.muted', null, all.length > 0 && number(all.length)),
      !isUnrestricted() && el('span.muted', null, 'Those of other users are hidden.')),
    all.length === 0 && el('p.empty', null, `${isUnrestricted() ? 'There are' : 'You have'} no leases. Keys attached to a lease are deleted when it expires.`),
    el('ul.leases', null, all.slice(0, maxShown).map((lease) => el('li', { 'data-key': lease.id }, el('details', {
      ontoggle: (/** @type {Event} */ e) => toggle(lease.id, /** @type {HTMLDetailsElement} */ (e.target).open),
    },
    el('summary', null, el('strong', null, `Lease ${lease.id}`), ` · TTL ${duration(lease.ttl)}`, lease.remaining !== undefined && `, ${duration(lease.remaining)} left`, label(labels.get(lease.id))),
    keysOf(expanded.get(lease.id)))))),
  )
}

/** @param {Item[] | undefined} keys */
function keysOf(keys) {
  if (!keys) return el('p.muted', null, 'Loading…')
  if (keys.length === 0) return el('p.muted', null, `No keys ${canReadAll('') ? '' : 'that you can read '}are attached.`)
  return el('div', null, el('p.muted', null, count(keys.length, 'key')),
    el('ul.entries', null, keys.slice(0, maxShown).map((k) => el('li', null, el('a', { href: addressOf('', k.key) }, shortName(k.key))))))
}
