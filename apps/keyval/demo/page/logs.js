// @ts-check
// Draws each node's log as a row of entries.

import { html } from './svg.js'

/** @import {Picture, Node, Entry, Log} from './recording.js' */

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

/** @param {Picture} p @param {Node} node @param {number} first @param {number} last */
function row(p, node, first, last) {
  const tr = html('tr', node.up ? '' : 'stopped')
  const head = html('th', '')
  head.setAttribute('scope', 'row')
  const keys = (node.keys ?? []).map((k) => `${k.key} = ${k.value}`).join(', ')
  head.append(html('span', 'name', node.id), html('span', 'keys', node.up ? keys || 'no keys yet' : 'stopped'))
  head.title = node.up && keys ? `Applied on ${node.id}: ${keys}` : ''
  tr.append(head)
  const log = p.logs.find((l) => l.node === node.id)
  const entries = new Map((log?.entries ?? []).map((e) => [e.index, e]))
  for (let i = first; i <= last; i++) {
    const e = entries.get(i)
    if (e) tr.append(cell(p, node, e))
    else tr.append(html('td', i <= node.snapshot ? 'covered' : 'none', i <= node.snapshot ? 'in the snapshot' : ''))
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
    const head = html('tr')
    head.append(html('th', '', 'entry'))
    for (let i = first; i <= last; i++) {
      const th = html('th', '', String(i))
      th.setAttribute('scope', 'col')
      head.append(th)
    }
    const scroll = this.table.parentElement
    const atEnd = !scroll || scroll.scrollLeft + scroll.clientWidth >= scroll.scrollWidth - 40
    const thead = html('thead')
    thead.append(head)
    const tbody = html('tbody')
    tbody.append(...p.nodes.map((n) => row(p, n, first, last)))
    this.table.replaceChildren(thead, tbody)
    if (scroll && atEnd) scroll.scrollLeft = scroll.scrollWidth
  }
}

/** @param {Node | undefined} a @param {Node} b */
function sameInLog(a, b) {
  return a !== undefined && a.up === b.up && a.commit === b.commit && a.snapshot === b.snapshot && JSON.stringify(a.keys) === JSON.stringify(b.keys)
}
