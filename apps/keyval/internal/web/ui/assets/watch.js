// @ts-check
// The stream of changes under a prefix.
import { messageOf } from './api.js'
import { keyAddress } from './browse.js'
import { escape, fromText, name, oneLine, shortName, toText, truncate, unescape } from './bytes.js'
import { actionGrades } from './changes.js'
import { el, show } from './dom.js'
import { follow } from './events.js'
import { permissionList, readableIn } from './permissions.js'
import { query } from './ranges.js'
import { itemOf } from './store.js'
import { count, sentence, time } from './text.js'

/** @typedef {{id: string, at: number, revision: number, action: string, key?: import('./bytes.js').Bytes, value: string}} Change value is formatted for display; a row without a key is a gap */

const maxRows = 200
const maxStreams = 3 // each polls the node
const drawInterval = 250

/** @param {HTMLElement} main */
export function open(main) {
  /** @type {import('./ranges.js').Range[]} the parts of the prefix that the user may read */
  let ranges = []
  let seen = 0
  let missed = false
  let state = 'Connecting…'
  /** @type {Change[]} newest first */
  let changes = []
  /** @type {AbortController | undefined} */
  let source
  let timer = 0

  const input = /** @type {HTMLInputElement} */ (el('input.grow', { type: 'search', placeholder: 'Key prefix, or empty for all keys', 'aria-label': 'Key prefix', autocomplete: 'off', spellcheck: 'false' }))
  input.onchange = () => location.replace(`#/watch/${escape(fromText(input.value))}`)
  const form = el('form.row', { onsubmit: (/** @type {Event} */ e) => { e.preventDefault(); input.onchange?.(e) } }, input)
  const pauseButton = el('button', { type: 'button', onclick: () => (source ? stop('Paused') : resume()) }, 'Pause')
  const clear = el('button', { type: 'button', onclick: () => { forget(); draw() } }, 'Clear')
  const status = el('span.muted')
  const table = el('div')
  show(main, el('h1.sr-only', null, 'Watch'), el('section.panel.watch', { 'aria-label': 'Changes' }, el('header', null, el('div.grow', null, form), pauseButton, clear),
    permissionList((p) => `#/watch/${escape(p)}`), el('p.body', null, status), table))

  const forget = () => {
    changes = []
    seen = 0
    missed = false
  }
  const draw = () => {
    timer = 0
    show(status, state, seen > 0 && ` · ${count(seen, 'change')}${seen > maxRows ? `, showing the last ${maxRows}` : ''}`, missed && ' · some changes were missed')
    pauseButton.hidden = clear.hidden = ranges.length === 0
    pauseButton.textContent = source ? 'Pause' : 'Resume'
    if (changes.length === 0) return show(table, el('p.empty', null, source ? 'No changes yet.' : ''))
    show(table, el('div.scroll', { tabindex: '0', role: 'region', 'aria-label': 'Table of changes' }, el('table', null,
      el('thead', null, el('tr', null, ['Time', 'Revision', 'Change', 'Key', 'Value'].map((c) => el('th', { scope: 'col' }, c)))),
      el('tbody', null, changes.map((c) => el('tr', { 'data-key': c.id },
        el('td', null, time(c.at)), el('td', null, c.revision || ''),
        el('td', null, el('span', { class: `badge ${actionGrades[c.action] ?? 'warn'}` }, c.action)),
        c.key ? [el('td.long', null, el('a.mono', { href: keyAddress(c.key) }, shortName(c.key))), el('td.long.mono', null, c.value)]
          : el('td', { colspan: 2 }, c.value)))),
    )))
  }
  const scheduleDraw = () => { timer ||= setTimeout(draw, drawInterval) }

  /** @param {string} reason */
  const stop = (reason) => {
    source?.abort()
    source = undefined
    state = reason
    scheduleDraw()
  }
  /** @param {Omit<Change, 'at'>} row */
  const add = (row) => {
    changes.unshift({ ...row, at: Date.now() })
    changes.length = Math.min(changes.length, maxRows)
  }
  /** @param {number} revision @param {string} value */
  const gap = (revision, value) => {
    const id = `gap ${revision || Date.now()}`
    if (!changes.some((c) => c.id === id)) add({ id, revision, action: 'gap', value }) // each stream reports it
  }
  /** @param {any} event @param {number} stream */
  const record = (event, stream) => {
    const { key, value, revision, version } = itemOf(event)
    const action = event.type === 'delete' ? 'deleted' : version === 1 ? 'created' : 'changed'
    add({ id: `${stream} ${event.id}`, revision, action, key, value: action === 'deleted' ? '' : preview(value) })
    seen++
  }
  /** @param {import('./events.js').Message} message @param {number} stream */
  const receive = (message, stream) => {
    scheduleDraw()
    if (message.type === 'disconnect') {
      state = `${sentence(message.reason)}. Reconnecting…`
      return
    }
    state = ranges.length > maxStreams ? `Live, for the first ${maxStreams} of ${ranges.length} ranges that you can read. Enter a prefix to watch the others` : 'Live'
    if (message.type === 'reset') {
      missed = true
      gap(message.response.revision, 'Changes were missed: a backup was restored, or the history no longer has them.')
    }
    for (const event of message.response.events) record(event, stream)
  }
  const start = () => {
    if (ranges.length === 0) return stop('You do not have permission to read keys with this prefix.')
    const { signal } = source = new AbortController()
    state = 'Connecting…'
    for (const [i, range] of ranges.slice(0, maxStreams).entries()) {
      follow(query(range), signal, (e) => receive(e, i)).catch((err) => stop(sentence(messageOf(err))))
    }
    scheduleDraw()
  }
  const resume = () => {
    gap(0, 'Changes during the pause are not shown.')
    start()
  }

  return {
    /** @param {string} rest */
    go(rest) {
      const prefix = unescape(rest)
      ranges = readableIn(prefix)
      if (document.activeElement !== input) input.value = toText(prefix) ?? name(prefix)
      forget()
      stop('')
      start()
    },
    close() {
      stop('')
      clearTimeout(timer)
    },
  }
}

/** @param {import('./bytes.js').Bytes} value */
const preview = (value) => oneLine(truncate(value, 120)) + (value.length > 120 ? '…' : '')
