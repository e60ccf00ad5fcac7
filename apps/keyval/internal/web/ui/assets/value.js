// @ts-check
// Shows the value and the versions of one key.
import { messageOf, sleep } from './api.js'
import { escape, name, toHex, toText } from './bytes.js'
import { actionBadge, beginning, origin } from './changes.js'
import { copyButton } from './copy.js'
import { valueDiff } from './diff.js'
import { el, show } from './dom.js'
import { edit, remove, revertTo } from './edit.js'
import { formats, readable } from './formats.js'
import { historyFailure, keyHistory } from './history.js'
import { canRead, canWrite } from './permissions.js'
import { get, waitForChange } from './store.js'
import { count, number, size } from './text.js'

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./store.js').Item} Item */
/** @typedef {import('./history.js').KeyHistory} KeyHistory */
/**
 * The state of the panel. From and to are the revisions to compare, and chosen is true if the user picked them.
 * @typedef {{item?: Item, loaded: boolean, failure?: unknown, format?: string, whole: boolean, past?: KeyHistory, pastFailure?: unknown,
 *   chosen: boolean, from: number, to: number, showOlder: () => void}} State
 */

/** How many bytes of a value are shown initially. */
const previewBytes = 100_000
const changesPerPage = 50

/**
 * Shows a key in a panel, and follows its changes.
 * @param {HTMLElement} panel
 * @param {Bytes} key
 * @param {() => string} back the address of the list
 */
export function showKey(panel, key, back) {
  if (!canRead(key)) {
    show(panel, header(key, back()), el('p.empty', null, 'You do not have permission to read this key.'))
    return () => {}
  }
  let stop = new AbortController()
  let limit = changesPerPage
  const showOlder = () => {
    limit += changesPerPage
    stop.abort()
    stop = new AbortController()
    void run(stop.signal)
  }
  /** @type {State} */
  const state = { loaded: false, whole: false, chosen: false, from: 0, to: 0, showOlder }
  const draw = () => show(panel, ...view(key, back(), state, draw))

  const run = async (/** @type {AbortSignal} */ signal) => {
    /** @type {KeyHistory | undefined} */
    let known // reloaded after a failure, because another cluster may now have this address
    while (!signal.aborted) {
      try {
        const { item, revision } = await get(key, signal)
        state.pastFailure = undefined
        known = await keyHistory(key, limit, signal, known).catch((err) => { state.pastFailure = err; return undefined })
        if (signal.aborted) return
        Object.assign(state, { item, loaded: true, failure: undefined, past: known })
        chooseVersions(state)
        draw()
        await sleep(known ? 300 : 2000, signal)
        if (known) await waitForChange(`key=${escape(key)}`, revision, signal)
      } catch (err) {
        if (signal.aborted) return
        state.failure = err
        known = undefined
        draw()
        await sleep(2000, signal)
      }
    }
  }
  draw()
  void run(stop.signal)
  return () => stop.abort()
}

/**
 * Returns the versions that the changes wrote or replaced, newest first.
 * @param {State} state
 */
function versionsOf({ past }) {
  const all = past?.changes.flatMap((c) => [c.after, c.before]).filter((item) => item !== undefined) ?? []
  return [...new Map(all.map((item) => [item.revision, item])).values()].sort((a, b) => b.revision - a.revision)
}

/**
 * Compares the current version with the previous one, unless the user has chosen others.
 * @param {State} state
 */
function chooseVersions(state) {
  const all = versionsOf(state)
  const stays = (/** @type {number} */ revision) => state.chosen && all.some((i) => i.revision === revision)
  if (!stays(state.from)) state.from = (all.find((i) => i.revision !== state.item?.revision) ?? all[0])?.revision ?? 0
  if (!stays(state.to)) state.to = state.item?.revision ?? 0
}

/**
 * @param {Bytes} key
 * @param {string} back
 * @param {State} state
 * @param {() => void} draw
 * @returns {import('./dom.js').Children[]}
 */
function view(key, back, state, draw) {
  const { item } = state
  return [
    header(key, back, item),
    el('div.body.stack', null,
      !!state.failure && el('p.notice.bad', null, `This value may be out of date: ${messageOf(state.failure)}.`),
      !state.loaded && !state.failure && el('p.muted', null, 'Loading…'),
      state.loaded && !item && el('p.notice', null, state.past?.changes.length ? 'This key was deleted. Its earlier versions are below.' : 'This key does not exist.'),
      ...(item ? valueView(item, state, draw) : []),
      !!state.pastFailure && el('p.notice.warn', null, historyFailure(state.pastFailure)),
      state.past && versions(key, state, state.past, draw),
    ),
  ]
}

/**
 * @param {Bytes} key
 * @param {string} back
 * @param {Item} [item]
 */
function header(key, back, item) {
  return el('header', null,
    el('a.back', { href: back }, '← Keys'),
    el('h2.grow', { id: 'key', tabindex: '-1' }, name(key)),
    copyButton('Copy key', () => toText(key) ?? name(key)),
    item && (canWrite(key) ? [
      el('button.write', { type: 'button', onclick: () => edit({ item, done: () => {} }) }, 'Edit'),
      el('button.danger.write', { type: 'button', onclick: () => remove(item) }, 'Delete'),
    ] : el('span.badge', null, 'Read-only')),
  )
}

/**
 * @param {Item} item
 * @param {State} state
 * @param {() => void} draw
 */
function valueView(item, state, draw) {
  const all = formats(item.value)
  const [kind, read] = all.find(([k]) => k === state.format) ?? all[0]
  const truncated = !state.whole && item.value.length > previewBytes
  const shown = truncated && kind === 'Bytes' ? read(item.value.slice(0, previewBytes / 4)) : truncated ? read(item.value).slice(0, previewBytes) : read(item.value)
  return [
    el('div.row', null,
      el('div.row', { role: 'group', 'aria-label': 'Format' }, all.map(([k]) =>
        el('button', { type: 'button', 'aria-pressed': String(k === kind), onclick: () => { state.format = k; draw() } }, k))),
      el('span.muted', null, `${size(item.value.length)} · revision ${item.revision} · written ${item.version === 1 ? 'once' : `${number(item.version)} times`}`),
      item.lease && el('a', { href: '#/leases' }, `attached to lease ${item.lease}`),
      copyButton('Copy value', () => (kind === 'Bytes' ? toHex(item.value) : toText(item.value) ?? '')),
    ),
    item.value === '' ? el('p.muted', null, 'The value is empty.')
      : el('pre.content', { tabindex: '0', role: 'region', 'aria-label': 'Value', class: kind === 'Bytes' ? 'content bytes' : 'content' }, shown),
    truncated && el('p', null, el('button', { type: 'button', onclick: () => { state.whole = true; draw() } }, 'Show the whole value')),
  ]
}

/**
 * @param {Bytes} key
 * @param {State} state
 * @param {KeyHistory} past
 * @param {() => void} draw
 */
function versions(key, state, past, draw) {
  const all = versionsOf(state)
  const begins = el('p.muted', null, beginning(past))
  if (all.length === 0) return begins
  return el('section.stack', { 'aria-labelledby': 'versions' },
    el('h3', { id: 'versions' }, count(all.length, 'version'), past.more && el('span.muted', null, ' · the history has older ones')),
    changeLog(state, past, draw),
    ...(all.length > 1 || !state.item ? comparison(key, state, all, draw) : []),
    begins,
  )
}

/**
 * Lists the changes of the key. Choosing one compares the versions before and after it.
 * @param {State} state
 * @param {KeyHistory} past
 * @param {() => void} draw
 */
function changeLog(state, { changes, more }, draw) {
  return el('ol.versions.groups', { tabindex: '0', 'aria-label': 'History' },
    changes.map((change, i) => {
      const [from, to] = [change.before?.revision ?? change.revision, change.after?.revision ?? state.item?.revision ?? 0]
      const compare = () => { Object.assign(state, { from, to, chosen: true }); draw() }
      return el('li.row', { 'data-key': `${change.revision} ${i > 0 && changes[i - 1].revision === change.revision}`, 'aria-current': from === state.from && to === state.to && 'true' },
        el('p.row.what', null, actionBadge(change), origin(change)),
        change.before ? el('button.plain', { type: 'button', title: 'Show this change', onclick: compare }, `revision ${change.revision}`) : el('span.muted.first', null, `revision ${change.revision}`))
    }),
    more && el('li', { 'data-key': 'more' }, el('button', { type: 'button', onclick: state.showOlder }, 'Show older changes')))
}

/**
 * @param {Bytes} key
 * @param {State} state
 * @param {Item[]} all
 * @param {() => void} draw
 */
function comparison(key, state, all, draw) {
  const find = (/** @type {number} */ revision) => all.find((i) => i.revision === revision)
  const [from, to] = [find(state.from) ?? all[0], find(state.to) ?? state.item]
  const now = state.item?.revision ?? 0
  const choose = (/** @type {string} */ label, /** @type {'from' | 'to'} */ which) => el('label', null, `${label} `,
    el('select', { 'data-key': which, onchange: (/** @type {Event} */ e) => { state[which] = Number(/** @type {HTMLSelectElement} */ (e.target).value); state.chosen = true; draw() } },
      all.map((i) => el('option', { 'data-key': i.revision, value: i.revision, selected: i.revision === state[which] }, `revision ${i.revision}${i.revision === now ? ', current' : ''}`))))
  return [
    el('div.row', null, choose(to ? 'Compare' : 'Show', 'from'), to && choose('with', 'to'),
      from.revision !== now && canWrite(key) && el('button.write', { type: 'button', onclick: () => revertTo(key, state.item, from) }, `Revert to revision ${from.revision}`)),
    to ? valueDiff(from.value, to.value) : el('pre.content', { tabindex: '0' }, readable(from.value, from.value)[0]),
  ]
}
