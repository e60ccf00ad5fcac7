// @ts-check
// The stream of changes under a prefix.
import { words } from './api.js'
import { addressOf } from './browse.js'
import { beginning, escape, fromText, name, oneLine, toText, unescape } from './bytes.js'
import { el, show } from './dom.js'
import { follow } from './events.js'
import { itemOf } from './store.js'
import { count, number, time } from './text.js'

/** @typedef {{id: string, at: number, revision: number, does: 'created' | 'changed' | 'deleted', key: import('./bytes.js').Bytes, value: string}} Change the value as it is shown */

const most = 200 // changes that are shown
const drawEvery = 250

/** @param {HTMLElement} main */
export function open(main) {
  let prefix = ''
  let seen = 0
  let state = 'Connecting…'
  /** @type {Change[]} the newest first */
  let changes = []
  /** @type {AbortController | undefined} */
  let source
  let timer = 0

  const input = /** @type {HTMLInputElement} */ (el('input.grow', { type: 'search', placeholder: 'All keys, or those that begin with…', 'aria-label': 'Prefix of the keys', autocomplete: 'off', spellcheck: 'false' }))
  input.onchange = () => location.replace(`#/watch/${escape(fromText(input.value))}`)
  const form = el('form.row', { onsubmit: (/** @type {Event} */ e) => { e.preventDefault(); input.onchange?.(e) } }, input)
  const pauseButton = el('button', { type: 'button', onclick: () => (source ? stop('Paused') : start()) }, 'Pause')
  const clear = el('button', { type: 'button', onclick: () => { changes = []; seen = 0; draw() } }, 'Clear')
  const told = el('span.muted')
  const table = el('div')
  show(main, el('h1.spoken', null, 'Watch'), el('section.panel.watch', { 'aria-label': 'Changes' }, el('header', null, el('div.grow', null, form), pauseButton, clear), el('p.body', null, told), table))

  const draw = () => {
    timer = 0
    show(told, state, seen > 0 && ` · ${count(seen, 'change')}${seen > most ? `, of which the newest ${most} are shown` : ''}`)
    pauseButton.textContent = source ? 'Pause' : 'Go on'
    if (changes.length === 0) return show(table, el('p.empty', null, source ? 'Nothing has changed since you look.' : ''))
    show(table, el('div.scroll', { tabindex: '0', role: 'region', 'aria-label': 'Table of changes' }, el('table', null,
      el('thead', null, el('tr', null, ['Time', 'Revision', 'Change', 'Key', 'Value'].map((c) => el('th', { scope: 'col' }, c)))),
      el('tbody', null, changes.map((c) => el('tr', { 'data-key': c.id },
        el('td', null, time(c.at)), el('td', null, number(c.revision)),
        el('td', null, el('span', { class: c.does === 'deleted' ? 'badge bad' : 'badge good' }, c.does)),
        el('td.long', null, el('a.mono', { href: addressOf(c.key.slice(0, c.key.lastIndexOf('/') + 1), c.key) }, name(c.key))),
        el('td.long.mono', null, c.value)))),
    )))
  }
  const soon = () => { timer ||= setTimeout(draw, drawEvery) }

  /** @param {string} why */
  const stop = (why) => {
    source?.abort()
    source = undefined
    state = why
    soon()
  }
  /** @param {import('./events.js').Message} e */
  const note = (e) => {
    const { key, value, revision, version } = itemOf(JSON.parse(e.data))
    const does = e.type === 'delete' ? 'deleted' : version === 1 ? 'created' : 'changed'
    changes.unshift({ id: e.id, at: Date.now(), revision, does, key, value: does === 'deleted' ? '' : preview(value) })
    changes.length = Math.min(changes.length, most)
    seen++
  }
  /** @param {import('./events.js').Message} e */
  const receive = (e) => {
    if (e.type === 'put' || e.type === 'delete') note(e)
    else if (e.type === 'progress') state = 'Live'
    else if (e.type === 'reset') state = `Changes were lost: ${JSON.parse(e.data).detail}`
    else if (e.type === 'error') state = JSON.parse(e.data).detail
    else if (e.type === 'disconnect') state = 'The node does not answer. Trying again…'
    soon()
  }
  const start = () => {
    source = new AbortController()
    state = 'Connecting…'
    follow(`/watch?prefix=${escape(prefix)}`, source.signal, receive).catch((err) => stop(words(err)))
    soon()
  }

  return {
    /** @param {string} rest */
    go(rest) {
      prefix = unescape(rest)
      if (document.activeElement !== input) input.value = toText(prefix) ?? name(prefix)
      changes = []
      seen = 0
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
const preview = (value) => oneLine(beginning(value, 120)) + (value.length > 120 ? '…' : '')
