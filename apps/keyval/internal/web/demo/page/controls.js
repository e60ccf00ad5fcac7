// @ts-check
// The controls that change the cluster: client requests, faults, size and speed.

import { post } from './server.js'
import { byId, html, set, setText } from './svg.js'

/** @import {Playback} from './playback.js' */
/** @import {Picture, Node} from './recording.js' */

/** Whether all links to and from a node are cut. @param {Picture} p @param {string} id */
const isIsolated = (p, id) => p.cuts.filter((c) => c.from === id || c.to === id).length === 2 * (p.setup.nodes.length - 1)

/** @typedef {{inject: string, undo: string, active: (p: Picture, n: Node) => boolean, change: (on: boolean) => object}} Fault */
/** @type {Fault[]} */
const faults = [
  { inject: 'Stop', undo: 'Start', active: (_, n) => !n.up, change: (on) => ({ up: !on }) },
  { inject: 'Isolate', undo: 'Reconnect', active: (p, n) => isIsolated(p, n.id), change: (on) => ({ cut_off: on }) },
  { inject: 'Slow disk', undo: 'Fast disk', active: (_, n) => n.slow_disk, change: (on) => ({ slow_disk: on }) },
]

const nodeCount = /** @type {HTMLSelectElement} */ (byId('nodes'))
const speed = /** @type {HTMLSelectElement} */ (byId('scale'))
const menu = byId('node-menu')

export class Controls {
  #nodes = ''
  #selected = '' // the node whose menu is open
  /** @type {{id: () => string, fault: Fault, button: HTMLElement}[]} */
  #buttons = []

  /** @param {Playback} playback */
  constructor(playback) {
    this.playback = playback
    const form = /** @type {HTMLFormElement} */ (byId('client'))
    form.addEventListener('submit', (event) => {
      event.preventDefault()
      const data = new FormData(form)
      const op = event.submitter instanceof HTMLButtonElement ? event.submitter.value : 'write'
      this.#send('requests', { node: data.get('node'), key: data.get('key'), value: op === 'write' ? data.get('value') : '', read: op === 'read', delete: op === 'delete' })
    })
    byId('heal').addEventListener('click', () => this.#send('mend', {}))
    const newCluster = () => this.#send('cluster', { nodes: Number(nodeCount.value), scale: Number(speed.value) })
    nodeCount.addEventListener('change', newCluster)
    byId('new-cluster').addEventListener('click', newCluster)
    speed.addEventListener('change', () => { playback.scale = Number(speed.value) })
  }

  /** A change happens in the present, so the playback jumps there.
   * @param {string} path @param {object} body */
  #send(path, body) {
    this.playback.live()
    void post(path, body)
  }

  /** Cuts or restores one direction of a link. @param {string} from @param {string} to */
  toggleLink(from, to) {
    const cut = this.playback.recording.at(Infinity).cuts.some((c) => c.from === from && c.to === to)
    this.#send('links', { from, to, cut: !cut })
  }

  /** Opens a node's menu below its drawing. @param {string} id @param {Element} anchor */
  openMenu(id, anchor) {
    this.#selected = id
    this.draw(this.playback.recording.at(Infinity))
    menu.showPopover()
    const at = anchor.getBoundingClientRect()
    menu.style.left = '0'
    const left = Math.min(at.left + (at.width - menu.offsetWidth) / 2, document.documentElement.clientWidth - menu.offsetWidth - 8)
    menu.style.left = `${scrollX + Math.max(8, left)}px`
    menu.style.top = `${scrollY + at.bottom + 6}px`
    menu.querySelector('button')?.focus()
  }

  /** @param {Picture} p the present, even if the page shows the past */
  draw(p) {
    if (p.setup.nodes.join() !== this.#nodes) this.#build(p)
    for (const { id, fault, button } of this.#buttons) {
      const node = p.nodes.find((n) => n.id === id())
      if (!node) continue
      const active = fault.active(p, node)
      const label = active ? fault.undo : fault.inject
      setText(button, label)
      set(button, { class: active ? 'primary' : '', 'aria-label': `${label}: ${node.id}` })
    }
    const selected = p.nodes.find((n) => n.id === this.#selected)
    if (selected) setText(byId('node-menu-title'), `${selected.id}: ${selected.up ? selected.role : 'stopped'}, term ${selected.term}`)
    const { scale } = this.playback
    if (!scale && document.activeElement !== speed) speed.value = String(p.setup.scale)
    byId('speed-note').hidden = !scale || scale >= p.setup.scale
  }

  /** @param {Picture} p */
  #build(p) {
    this.#nodes = p.setup.nodes.join()
    this.#buttons = []
    menu.hidePopover()
    byId('target').replaceChildren(new Option('the leader', ''), ...p.setup.nodes.map((id) => new Option(id, id)))
    nodeCount.value = String(p.setup.nodes.length)
    byId('node-actions').replaceChildren(...faults.map((fault) => this.#button(() => this.#selected, fault)))
    byId('faults').replaceChildren(...p.setup.nodes.map((id) => {
      const row = html('div', 'row')
      row.append(html('strong', '', id), ...faults.map((fault) => this.#button(() => id, fault)))
      return row
    }))
  }

  /** @param {() => string} id returns the node that the button acts on @param {Fault} fault */
  #button(id, fault) {
    const button = html('button', '', fault.inject)
    button.setAttribute('type', 'button')
    button.addEventListener('click', () => {
      this.#send(`nodes/${id()}`, fault.change(button.textContent === fault.inject))
      menu.hidePopover()
    })
    this.#buttons.push({ id, fault, button })
    return button
  }
}
