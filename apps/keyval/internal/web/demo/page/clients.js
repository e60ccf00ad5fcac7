// @ts-check
// Lists client requests and their outcomes.

import { describeRequest } from './story.js'
import { html } from './svg.js'

/** @import {Picture, Request} from './recording.js' */

const section = /** @type {HTMLElement} */ (document.getElementById('clients'))
const list = /** @type {HTMLElement} */ (document.getElementById('requests'))

/** @param {Request} r */
function requestItem(r) {
  const li = html('li')
  const tone = { done: 'good', refused: 'bad', unknown: 'warn' }[r.state] ?? 'accent'
  li.append(html('span', `badge ${tone}`, r.state), html('span', '', `${describeRequest(r)}${r.node ? ` at ${r.node}` : ''}`))
  if (r.text) li.append(html('span', 'muted', r.text))
  return li
}

export class Clients {
  /** @type {Request[] | null} */
  #shown = null

  /** @param {Picture} p */
  draw({ requests }) {
    if (requests === this.#shown) return
    this.#shown = requests
    section.hidden = requests.length === 0
    list.replaceChildren(...requests.toReversed().map(requestItem))
  }
}
