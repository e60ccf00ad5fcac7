// @ts-check
// Draws the nodes, the links and the messages on them, at a given time.

import { set, svg } from './svg.js'
import { isQuiet } from './story.js'

/** @import {Picture, Node, Message, Setup} from './recording.js' */
/** @typedef {{x: number, y: number}} Point */
/** @typedef {{from: string, to: string, a: Point, b: Point, line: Element, cross: Element, hit: Element}} Lane */
/** @typedef {{id: string, group: Element, timeout: Element, term: Element, role: Element, vote: Element}} Drawn */

const radius = 34
const laneOffset = 6 // half the gap between the two directions of a link

/** Returns the positions of the nodes. @param {number} count @param {number} width @param {number} height @returns {Point[]} */
function positions(count, width, height) {
  const top = radius + 52
  const bottom = height - radius - 52
  const wide = Math.min(width / 2 - radius - 26, 300)
  const angles = Array.from({ length: count }, (_, i) => ((i / count) * 2 - 0.5) * Math.PI)
  const lowest = Math.max(...angles.map(Math.sin))
  return angles.map((a) => ({ x: width / 2 + wide * Math.cos(a), y: top + ((Math.sin(a) + 1) / (lowest + 1)) * (bottom - top) }))
}

/** Returns the ends of one direction of a link. @param {Point} from @param {Point} to */
function lane(from, to) {
  const length = Math.hypot(to.x - from.x, to.y - from.y) || 1
  const u = { x: (to.x - from.x) / length, y: (to.y - from.y) / length }
  const at = (/** @type {number} */ along) => ({ x: from.x + u.x * along - u.y * laneOffset, y: from.y + u.y * along + u.x * laneOffset })
  return { a: at(radius + 9), b: at(length - radius - 9) }
}

/** Returns a message's label. @param {Message} m */
function label(m) {
  if (isQuiet(m)) return ''
  if (m.answer) return m.granted ? 'yes' : 'no'
  if (m.kind === 'append') return m.first === m.last ? `${m.last}` : `${m.first}–${m.last}`
  return { vote: 'vote?', prevote: 'pre-vote?', poll: 'replace?', snapshot: 'snapshot', transfer: 'take over', request: 'request' }[m.kind] ?? m.kind
}

export class Stage {
  /** @type {Map<string, Lane>} */
  #lanes = new Map()
  /** @type {Drawn[]} */
  #nodes = []
  /** @type {Map<string, Element>} */
  #messages = new Map()
  #flights = svg('g', {})
  /** @type {Setup | null} */
  #setup = null
  #size = ''
  /** @type {Picture | null} */
  #shown = null

  /** @param {SVGSVGElement} root
   * @param {(from: string, to: string) => void} toggle cuts or restores a link
   * @param {(id: string, anchor: Element) => void} select is called when the user clicks a node */
  constructor(root, toggle, select) {
    this.root = root
    this.toggle = toggle
    this.select = select
  }

  /** @param {Picture} p @param {number} time */
  draw(p, time) {
    const { clientWidth: width, clientHeight: height } = this.root
    const size = `0 0 ${width} ${height}`
    if (this.#setup?.nodes.join() !== p.setup.nodes.join() || size !== this.#size) this.#build(p.setup, width, height)
    this.#setup = p.setup
    this.#size = size
    if (p !== this.#shown) {
      for (const n of this.#nodes) this.#drawNode(n, p)
      for (const l of this.#lanes.values()) this.#drawLane(l, p)
    }
    this.#shown = p
    for (const n of this.#nodes) this.#drawTimeout(n, p, time)
    this.#drawMessages(p, time)
  }

  /** @param {Setup} setup @param {number} width @param {number} height */
  #build(setup, width, height) {
    set(this.root, { viewBox: `0 0 ${width} ${height}` })
    const at = positions(setup.nodes.length, width, height)
    this.#lanes.clear()
    this.#messages.clear()
    this.#flights = svg('g', { class: 'flights' })
    const links = svg('g', {})
    setup.nodes.forEach((from, i) => setup.nodes.forEach((to, j) => {
      if (i !== j) this.#lanes.set(`${from} ${to}`, this.#buildLane(links, from, to, lane(at[i], at[j])))
    }))
    const nodes = svg('g', {})
    this.#nodes = setup.nodes.map((id, i) => buildNode(nodes, id, at[i], at[i].y < height / 2))
    for (const { id, group } of this.#nodes) onActivate(group, () => this.select(id, group))
    this.root.replaceChildren(links, nodes, this.#flights)
    this.#shown = null
  }

  /** @param {Element} parent @param {string} from @param {string} to @param {{a: Point, b: Point}} ends @returns {Lane} */
  #buildLane(parent, from, to, { a, b }) {
    const ends = { x1: a.x, y1: a.y, x2: b.x, y2: b.y }
    const group = svg('g', { class: 'lane', role: 'button', tabindex: 0 })
    const line = svg('line', { ...ends, class: 'line' })
    const hit = svg('line', { ...ends, class: 'hit' })
    const middle = { x: a.x + (b.x - a.x) * 0.42, y: a.y + (b.y - a.y) * 0.42 }
    const cross = svg('path', { class: 'cross', d: `M${middle.x - 5} ${middle.y - 5}l10 10m0 -10l-10 10` })
    group.append(hit, line, cross, svg('title', {}))
    onActivate(group, () => this.toggle(from, to))
    parent.append(group)
    return { from, to, a, b, line: group, cross, hit }
  }

  /** @param {Lane} l @param {Picture} p */
  #drawLane(l, p) {
    const cut = p.cuts.some((c) => c.from === l.from && c.to === l.to)
    const action = cut ? `Restore the link from ${l.from} to ${l.to}` : `Cut the link from ${l.from} to ${l.to}`
    set(l.line, { class: cut ? 'lane cut' : 'lane', 'aria-label': action, 'aria-pressed': String(cut) })
    const title = l.line.querySelector('title')
    if (title && title.textContent !== action) title.textContent = action
  }

  /** @param {Drawn} d @param {Picture} p */
  #drawNode(d, p) {
    const n = p.nodes.find((o) => o.id === d.id)
    if (!n) return
    const role = n.up ? n.role : 'stopped'
    const focus = p.scene.name && !p.scene.over && p.scene.focus?.includes(n.id)
    set(d.group, { class: `node ${role}${focus ? ' focus' : ''}` })
    d.term.textContent = `term ${n.term}`
    d.role.textContent = `${role}${n.slow_disk ? ', slow disk' : ''}`
    const vote = n.vote ? `voted for ${n.vote === n.id ? 'itself' : n.vote}` : ''
    d.vote.textContent = !n.up ? '' : n.pre_vote ? 'in the pre-vote' : vote
  }

  /** The ring shows the rest of a follower's election timeout.
   * @param {Drawn} d @param {Picture} p @param {number} time */
  #drawTimeout(d, p, time) {
    const n = p.nodes.find((o) => o.id === d.id)
    const left = n?.up && n.role === 'follower' ? Math.max(0, 1 - (time - n.heard) / p.setup.patience) : 0
    set(d.timeout, { 'stroke-dasharray': `${(left * 100).toFixed(1)} 200`, class: left < 0.4 ? 'timeout low' : 'timeout' })
  }

  /** @param {Picture} p @param {number} time */
  #drawMessages(p, time) {
    const gone = new Set(this.#messages.keys())
    for (const m of p.flights) {
      const l = this.#lanes.get(`${m.from} ${m.to}`)
      const part = (time - m.at) / m.travels
      if (!l || part < 0 || part > (m.lost ? 0.42 : 1)) continue
      const key = `${m.call} ${m.answer} ${m.at}`
      let drawn = this.#messages.get(key)
      if (!drawn) {
        drawn = buildMessage(m)
        this.#messages.set(key, drawn)
        this.#flights.append(drawn)
      }
      gone.delete(key)
      set(drawn, { transform: `translate(${(l.a.x + (l.b.x - l.a.x) * part).toFixed(1)} ${(l.a.y + (l.b.y - l.a.y) * part).toFixed(1)})` })
    }
    for (const key of gone) {
      this.#messages.get(key)?.remove()
      this.#messages.delete(key)
    }
  }
}

/** Makes an SVG element respond to the mouse and the keyboard like a button.
 * @param {Element} element @param {() => void} action */
function onActivate(element, action) {
  element.addEventListener('click', action)
  element.addEventListener('keydown', (event) => {
    if (!(event instanceof KeyboardEvent) || (event.key !== 'Enter' && event.key !== ' ')) return
    event.preventDefault()
    action()
  })
}

/** @param {Element} parent @param {string} id @param {Point} at @param {boolean} above whether its labels go above it @returns {Drawn} */
function buildNode(parent, id, at, above) {
  const group = svg('g', { class: 'node', role: 'button', tabindex: 0, 'aria-haspopup': 'dialog', transform: `translate(${at.x} ${at.y})` })
  const timeout = svg('circle', { r: radius + 5, pathLength: 100, class: 'timeout', transform: 'rotate(-90)' })
  const term = svg('text', { y: 17, class: 'term' })
  const role = svg('text', { y: above ? -radius - 27 : radius + 22, class: 'role' })
  const vote = svg('text', { y: above ? -radius - 12 : radius + 37, class: 'vote' })
  group.append(svg('circle', { r: radius + 5, class: 'track' }), timeout, svg('circle', { r: radius, class: 'body' }), svg('text', { y: 1, class: 'id' }, id), term, role, vote)
  parent.append(group)
  return { id, group, timeout, term, role, vote }
}

/** @param {Message} m */
function buildMessage(m) {
  const text = label(m)
  const tone = m.answer ? (m.granted ? 'yes' : 'no') : m.kind
  const group = svg('g', { class: `message ${text ? tone : 'quiet'}` })
  if (!text) {
    group.append(svg('circle', { r: m.answer ? 2.5 : 3.5 }))
    return group
  }
  const width = text.length * 6.6 + 10
  group.append(svg('rect', { x: -width / 2, y: -9, width, height: 18, rx: m.kind === 'append' && !m.answer ? 3 : 9 }), svg('text', { y: 4 }, text))
  return group
}
