// @ts-check
// The list of guided scenes, and the captions of the current one.

import { post } from './server.js'
import { byId, html, set } from './svg.js'

/** @import {Playback} from './playback.js' */
/** @import {Recording, Scene} from './recording.js' */
/** @typedef {{name: string, title: string, about: string}} Offer */

const captionCount = (/** @type {Scene} */ scene) => scene.said?.length ?? 0

export class Scenes {
  /** @type {Offer[]} */
  #offers = []
  /** @type {Scene | null} the state whose captions are listed */
  #listed = null
  /** @type {Scene | null} the state at the time that is shown */
  #shown = null

  /** @param {Recording} recording @param {Playback} playback */
  constructor(recording, playback) {
    this.recording = recording
    this.playback = playback
    byId('scene-continue').addEventListener('click', () => this.#continue())
    byId('scene-end').addEventListener('click', () => this.#start(''))
    byId('scene-again').addEventListener('click', () => this.#start(this.#listed?.name ?? ''))
    void this.#load()
  }

  async #load() {
    const response = await fetch('scenes')
    this.#offers = await response.json()
    byId('scene-list').replaceChildren(...this.#offers.map((offer) => {
      const li = html('li')
      const button = html('button', 'offer')
      button.setAttribute('type', 'button')
      button.append(html('strong', '', offer.title), html('span', 'muted', offer.about))
      button.addEventListener('click', () => this.#start(offer.name))
      li.append(button)
      return li
    }))
    this.#listed = null
  }

  /** @param {string} name '' ends the current scene */
  #start(name) {
    this.playback.live()
    this.playback.guided = true
    void post('scene', { name, scale: this.playback.scale, manual: true })
  }

  /** Whether the scene waits for the user at the caption that is shown. */
  #waits() {
    const now = this.recording.at(Infinity).scene
    return now.waiting && this.#shown?.name === now.name && captionCount(this.#shown) === captionCount(now)
  }

  #continue() {
    this.playback.guided = true
    if (this.#waits()) {
      this.playback.live()
      void post('scene/continue', { texts: captionCount(this.recording.at(Infinity).scene) })
    } else if (this.playback.mode === 'paused') {
      this.playback.play()
    }
  }

  /** @param {Scene} shown the state at the time that is shown */
  draw(shown) {
    const reached = this.recording.at(this.playback.furthest).scene
    const changed = reached !== this.#listed || shown !== this.#shown
    this.#shown = shown
    // A disabled button would lose the keyboard focus.
    set(byId('scene-continue'), { 'aria-disabled': String(!this.#waits() && this.playback.mode !== 'paused') })
    if (!changed) return
    this.#list(reached)
    const list = byId('captions')
    const current = list.children[shown.name === reached.name ? captionCount(shown) - 1 : -1]
    for (const li of list.children) li.className = li === current ? 'now' : ''
    if (current instanceof HTMLElement) list.scrollTop = Math.min(current.offsetTop, current.offsetTop + current.offsetHeight - list.clientHeight)
  }

  /** @param {Scene} scene */
  #list(scene) {
    const hadFocus = byId('scenes').contains(document.activeElement)
    this.#listed = scene
    byId('offers').hidden = scene.name !== ''
    byId('scene').hidden = scene.name === ''
    byId('scene-title').textContent = this.#offers.find((o) => o.name === scene.name)?.title ?? ''
    byId('scene-continue').hidden = scene.over && this.#shown?.over === true
    byId('scene-over').hidden = !scene.over
    const list = byId('captions')
    while (list.children.length > captionCount(scene)) list.lastElementChild?.remove()
    scene.said?.forEach((text, i) => {
      const li = list.children[i] ?? list.appendChild(this.#caption(i))
      if (li.firstElementChild && li.firstElementChild.textContent !== text) li.firstElementChild.textContent = text
    })
    if (hadFocus && (document.activeElement === document.body || document.activeElement?.closest('[hidden]'))) {
      const next = [byId('scene-continue'), byId('scene-end'), ...byId('scene-list').querySelectorAll('button')].find((b) => !b.closest('[hidden]'))
      next?.focus({ preventScroll: true })
    }
  }

  /** @param {number} i */
  #caption(i) {
    const li = html('li')
    const button = html('button', 'plain')
    button.setAttribute('type', 'button')
    button.title = 'Go back to this moment'
    button.addEventListener('click', () => {
      const moment = this.recording.moments.findLast((m) => m.kind === 'scene' && m.data.name === this.#listed?.name && captionCount(m.data) === i + 1 && captionCount(m.before.scene) !== i + 1)
      if (moment) this.playback.show(moment.at)
    })
    li.append(button)
    return li
  }
}
