// @ts-check
// Wires the page together, and draws it frame by frame.

import { Clients } from './clients.js'
import { Controls } from './controls.js'
import { Logs } from './logs.js'
import { Playback } from './playback.js'
import { Recording } from './recording.js'
import { Scenes } from './scenes.js'
import { showError, unreachable } from './server.js'
import { Stage } from './stage.js'
import { describe, isStep, linesOf } from './story.js'
import { byId, html, set, setText } from './svg.js'

const slider = /** @type {HTMLInputElement} */ (byId('time'))
const story = byId('story')
const maxLines = 200

const recording = new Recording()
const playback = new Playback(recording)
const clients = new Clients()
const controls = new Controls(playback)
const scenes = new Scenes(recording, playback)
const logs = new Logs(/** @type {HTMLTableElement} */ (byId('logs')))
const stage = new Stage(/** @type {SVGSVGElement} */ (/** @type {unknown} */ (byId('stage'))),
  (from, to) => controls.toggleLink(from, to), (id, anchor) => controls.openMenu(id, anchor))

let lastListed = 0 // the sequence number of the last moment in the list of events

/** Lists the events that the playback has reached. */
function extendStory() {
  for (const moment of recording.between(lastListed, playback.furthest)) {
    lastListed = moment.seq
    if (moment.kind === 'setup') story.replaceChildren() // the earlier events are another cluster's
    for (const line of linesOf(moment)) {
      const li = html('li', line.tone)
      const button = html('button', 'plain', line.text)
      button.setAttribute('type', 'button')
      button.addEventListener('click', () => playback.show(moment.at))
      li.append(button)
      story.prepend(li)
    }
  }
  while (story.children.length > maxLines) story.lastElementChild?.remove()
}

/** Describes the time that is shown. @param {number} time */
function describeTime(time) {
  if (playback.mode === 'live') return 'Live. Click a node to stop it, or pause to step through events.'
  let i = recording.find(time)
  while (i > 0 && !isStep(recording.moments[i])) i--
  const moment = recording.moments[i]
  const ago = `${((recording.now() - time) / 1000).toFixed(0)} s ago`
  return moment ? `${ago}. ${describe(moment)}` : ago
}

function draw() {
  const time = playback.time()
  const picture = recording.at(time)
  if (recording.moments.length) {
    stage.draw(picture, time)
    logs.draw(picture)
    clients.draw(picture)
    scenes.draw(picture.scene)
    controls.draw(recording.at(Infinity))
    extendStory()
    slider.min = String(recording.moments[0].at)
    slider.max = String(recording.now())
    if (document.activeElement !== slider || playback.mode !== 'paused') slider.value = String(time)
  }
  set(byId('live'), { 'aria-pressed': String(playback.mode === 'live') })
  setText(byId('pause'), playback.mode === 'paused' ? 'Play' : 'Pause')
  setText(byId('moment'), describeTime(time))
  requestAnimationFrame(draw)
}

byId('back').addEventListener('click', () => playback.step(-1))
byId('next').addEventListener('click', () => playback.step(1))
byId('live').addEventListener('click', () => playback.live())
byId('pause').addEventListener('click', () => (playback.mode === 'paused' ? playback.play() : playback.pause()))
slider.addEventListener('input', () => playback.show(Number(slider.value)))

const tabs = [['tab-scenes', 'scenes'], ['tab-try', 'try']]
for (const [tab] of tabs) {
  byId(tab).addEventListener('click', () => {
    for (const [other, panel] of tabs) {
      byId(other).setAttribute('aria-selected', String(other === tab))
      byId(panel).hidden = other !== tab
    }
  })
}

const events = new EventSource('events')
events.addEventListener('message', (event) => {
  recording.add(event.lastEventId, JSON.parse(event.data))
  if (recording.moments.length > 1) return
  story.replaceChildren()
  lastListed = 0
  playback.reset()
})
events.addEventListener('error', () => showError(unreachable))
events.addEventListener('open', () => showError(''))
requestAnimationFrame(draw)
