// @ts-check
// Shows the value and the versions of one key.
import { messageOf, sleep } from './api.js'
import { escape, name, toHex, toText } from './bytes.js'
import { copyButton } from './copy.js'
import { differenceView } from './diff.js'
import { el, show } from './dom.js'
import { edit, remove, restore } from './edit.js'
import { formats, readable } from './formats.js'
import { canRead, canWrite } from './permissions.js'
import { get, history, waitForChange } from './store.js'
import { number, size } from './text.js'

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./store.js').Item} Item */
/**
 * The state of the panel. From and to are the revisions to compare, and chosen is true if the user picked them.
 * @typedef {{item?: Item, loaded: boolean, failure?: unknown, format?: string, whole: boolean, past?: import('./store.js').History,
 *   chosen: boolean, from: number, to: number}} State
 */

/** How many bytes of a value are shown initially. */
const previewBytes = 100_000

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
  const stop = new AbortController()
  const { signal } = stop
  /** @type {State} */
  const state = { loaded: false, whole: false, chosen: false, from: 0, to: 0 }
  const draw = () => show(panel, ...view(key, back(), state, draw))
  /** @type {import('./store.js').History | undefined} */
  let past // reloaded after a failure, because another cluster may now have this address

  const load = async () => {
    const now = await get(key, signal)
    past = await history(key, now.revision, signal, past)
    Object.assign(state, { item: now.item, loaded: true, failure: undefined, past })
    const stored = past.changes.filter((c) => !c.deleted)
    if (!state.chosen || !stored.some((c) => c.item.revision === state.from)) state.from = (stored.find((c) => c.item.revision !== now.item?.revision) ?? stored[0])?.item.revision ?? 0
    if (!state.chosen || !stored.some((c) => c.item.revision === state.to)) state.to = now.item?.revision ?? 0
    draw()
    return now.revision
  }
  const run = async () => {
    while (!signal.aborted) {
      try {
        const revision = await load()
        while (!signal.aborted && !(await waitForChange(`key=${escape(key)}`, revision, signal)));
        await sleep(300, signal)
      } catch (err) {
        if (signal.aborted) return
        state.failure = err
        past = undefined
        draw()
        await sleep(2000, signal)
      }
    }
  }
  draw()
  void run()
  return () => stop.abort()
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
    el('h2.grow', { id: 'key' }, name(key)),
    copyButton('Copy key', () => toText(key) ?? name(key)),
    item && (canWrite(key) ? [
      el('button', { type: 'button', onclick: () => edit({ item, done: () => {} }) }, 'Edit'),
      el('button.danger', { type: 'button', onclick: () => remove(item) }, 'Delete'),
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
      el('span.muted', null, `${size(item.value.length)} · revision ${number(item.revision)} · written ${item.version === 1 ? 'once' : `${number(item.version)} times`}`),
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
 * @param {import('./store.js').History} past
 * @param {() => void} draw
 */
function versions(key, state, past, draw) {
  const all = past.changes.filter((c) => !c.deleted).map((c) => c.item)
  const find = (/** @type {number} */ revision) => all.find((i) => i.revision === revision)
  const [from, to] = [find(state.from), find(state.to) ?? state.item]
  if (!from || (all.length < 2 && state.item)) return el('p.muted', null, past.whole ? 'This key has no other versions.' : 'The history has no other versions of this key.')
  const now = state.item?.revision ?? 0
  const choose = (/** @type {string} */ label, /** @type {'from' | 'to'} */ which) => el('label', null, `${label} `,
    el('select', { 'data-key': which, onchange: (/** @type {Event} */ e) => { state[which] = Number(/** @type {HTMLSelectElement} */ (e.target).value); state.chosen = true; draw() } },
      all.map((i) => el('option', { 'data-key': i.revision, value: i.revision, selected: i.revision === state[which] }, `revision ${i.revision}${i.revision === now ? ', current' : ''}`))))
  return el('section.stack', { 'aria-labelledby': 'versions' },
    el('h3', { id: 'versions' }, `${all.length} versions`, !past.whole && el('span.muted', null, ' · older versions are not available')),
    el('div.row', null, choose(to ? 'Compare' : 'Show', 'from'), to && choose('with', 'to'),
      from.revision !== now && canWrite(key) && el('button', { type: 'button', onclick: () => restore(key, now, from) }, `Restore revision ${from.revision}`)),
    to ? differenceView(...readable(from.value, to.value)) : el('pre.content', { tabindex: '0' }, readable(from.value, from.value)[0]),
  )
}
