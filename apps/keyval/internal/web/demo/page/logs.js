// @ts-check
// Draws each node's log as a row of entries.

import { html } from './svg.js'

/** @import {Picture, Node, Entry, Log} from './recording.js' */
/** @typedef {{from: number, to: number}} Column the indexes of its entries; only the setup has several */

const termColors = 6

/** How many nodes have this entry. @param {Log[]} logs @param {Entry} e */
const copies = (logs, e) => logs.filter((l) => l.entries?.some((o) => o.index === e.index && o.term === e.term)).length

/** @param {Picture} p @param {Node} node @param {Entry} e */
function cell(p, node, e) {
  const committed = e.index <= node.commit
  const td = html('td', `entry term${e.term % termColors} ${committed ? 'committed' : 'open'}`)
  const on = copies(p.logs, e)
  const where = `on ${on} of ${p.setup.nodes.length}`
  td.append(html('span', 'what', e.kind === 'delete' ? `delete ${e.text}` : e.text))
  td.append(html('span', 'where', committed ? `term ${e.term}` : `term ${e.term} · ${on} of ${p.setup.nodes.length}`))
  td.title = `Entry ${e.index} of term ${e.term}: ${e.text}. ${committed ? `${node.id} knows that it is committed` : `${node.id} does not know whether it is committed; it is ${where} nodes`}.`
  return td
}

/** Returns the last of the entries with which the first leader sets up the cluster, or 0.
 * @param {Entry[]} entries of all logs */
function setupEnd(entries) {
  const term = Math.min(...entries.filter((e) => e.index === 2).map((e) => e.term))
  if (term === Infinity) return 0
  const others = entries.filter((e) => e.kind === 'write' || e.kind === 'delete' || e.term > term)
  return Math.min(Math.max(...entries.map((e) => e.index)), ...others.map((e) => e.index - 1))
}

/** @param {Picture} p @param {Node} node @param {Column[]} columns */
function row(p, node, columns) {
  const tr = html('tr', node.up ? '' : 'stopped')
  const head = html('th', '')
  head.setAttribute('scope', 'row')
  const keys = (node.keys ?? []).map((k) => `${k.key} = ${k.value}`).join(', ')
  head.append(html('span', 'name', node.id), html('span', 'keys', node.up ? keys || 'no keys yet' : 'stopped'))
  head.title = node.up && keys ? `Applied on ${node.id}: ${keys}` : ''
  tr.append(head)
  const log = p.logs.find((l) => l.node === node.id)
  for (const { from, to } of columns) {
    const e = log?.entries?.findLast((each) => from <= each.index && each.index <= to)
    if (e) tr.append(cell(p, node, from === to ? e : { ...e, text: e.index === to ? 'cluster setup' : `setup, up to ${e.index}` }))
    else tr.append(html('td', to <= node.snapshot ? 'covered' : 'none', to <= node.snapshot ? 'in the snapshot' : ''))
  }
  return tr
}

export class Logs {
  /** @type {Picture | null} */
  #shown = null

  /** @param {HTMLTableElement} table inside a scroll container */
  constructor(table) {
    this.table = table
  }

  /** @param {Picture} p */
  draw(p) {
    const was = this.#shown
    if (was && was.logs === p.logs && was.setup === p.setup && p.nodes.every((n, i) => sameInLog(was.nodes[i], n))) return
    this.#shown = p
    const entries = p.logs.flatMap((l) => l.entries ?? [])
    const last = Math.max(0, ...entries.map((e) => e.index))
    const first = Math.max(1, Math.min(...entries.map((e) => e.index)), last - 40)
    const setup = setupEnd(entries)
    const columns = first <= setup ? [{ from: first, to: setup }] : []
    for (let i = Math.max(first, setup + 1); i <= last; i++) columns.push({ from: i, to: i })
    const head = html('tr')
    head.append(html('th', '', 'entry'))
    for (const { from, to } of columns) {
      const th = html('th', '', from === to ? String(to) : `${from}–${to}`)
      th.setAttribute('scope', 'col')
      head.append(th)
    }
    const scroll = this.table.parentElement
    const atEnd = !scroll || scroll.scrollLeft + scroll.clientWidth >= scroll.scrollWidth - 40
    const thead = html('thead')
    thead.append(head)
    const tbody = html('tbody')
    tbody.append(...p.nodes.map((n) => row(p, n, columns)))
    this.table.replaceChildren(thead, tbody)
    if (scroll && atEnd) scroll.scrollLeft = scroll.scrollWidth
  }
}

/** @param {Node | undefined} a @param {Node} b */
function sameInLog(a, b) {
  return a !== undefined && a.up === b.up && a.commit === b.commit && a.snapshot === b.snapshot && JSON.stringify(a.keys) === JSON.stringify(b.keys)
}
