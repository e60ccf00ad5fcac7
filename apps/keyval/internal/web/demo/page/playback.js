// @ts-check
// Chooses the time that the page shows. The nodes cannot be paused or slowed down while they run, so
// Pause and Speed act on the recording. A scene never runs past its next Continue.

import { isStep } from './story.js'

/** @import {Moment, Recording} from './recording.js' */

const maxLiveLag = 250 // ms

/** Whether a scene wants the playback to stop at this moment. @param {Moment} m */
const holds = (m) => m.kind === 'scene' && m.data.hold && !m.data.over

export class Playback {
  #at = 0 // the time that is shown
  #lastFrame = 0
  #checked = 0 // the sequence number of the last moment that was checked for a hold
  /** @type {'live' | 'paused' | 'playing'} */
  mode = 'live'
  /** How many times slower than real time to play; 0 follows the cluster. */
  scale = 0
  /** Whether to stop where a scene holds. It is off at first, while past events arrive. */
  guided = false
  /** The latest time that was shown. The page reveals nothing after it. */
  furthest = 0

  /** @param {Recording} recording */
  constructor(recording) {
    this.recording = recording
  }

  /** Advances to the next frame, and returns its time. */
  time() {
    const now = this.recording.now()
    if (this.mode !== 'paused') this.#advance(now)
    this.#lastFrame = now
    this.#at = Math.max(this.#at, this.recording.moments[0]?.at ?? 0)
    this.furthest = Math.max(this.furthest, this.#at)
    return this.#at
  }

  /** @param {number} now */
  #advance(now) {
    const rate = this.scale ? this.recording.at(this.#at).setup.scale / this.scale : 1
    const next = this.#at + (now - this.#lastFrame) * rate
    this.mode = rate >= 1 && (this.mode === 'live' || now - next < maxLiveLag) ? 'live' : 'playing'
    this.#at = this.mode === 'live' ? now : Math.min(next, now)
    // An event arrives slightly after its time, so look for holds by sequence number.
    const passed = this.recording.between(this.#checked, this.#at)
    this.#checked = passed.at(-1)?.seq ?? this.#checked
    const hold = this.guided && passed.find(holds)
    if (hold) this.show(hold.at)
  }

  /** Jumps to the present. */
  live() {
    this.show(this.#lastFrame = this.recording.now())
    this.mode = 'live'
  }

  /** Forgets the position after the recording has started over. */
  reset() {
    this.guided = false
    this.furthest = 0
    this.live()
  }

  pause() { this.mode = 'paused' }

  /** Resumes from the time that is shown. */
  play() {
    this.#lastFrame = this.recording.now()
    this.mode = 'playing'
  }

  /** Pauses at a time. @param {number} time */
  show(time) {
    this.mode = 'paused'
    this.#at = time
    this.#checked = this.recording.moments[this.recording.find(time)]?.seq ?? 0
  }

  /** Goes to the next or the previous step.
   * @param {1 | -1} by */
  step(by) {
    const { moments } = this.recording
    let i = moments.length && this.recording.find(this.#at)
    const from = moments[i]?.at
    do i += by
    while (moments[i] && (!isStep(moments[i]) || moments[i].at === from))
    this.show(moments[i]?.at ?? this.#at)
  }
}
