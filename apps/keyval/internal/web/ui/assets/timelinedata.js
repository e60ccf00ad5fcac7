// @ts-check
// Keeps the data of the timeline view up to date.
import { call, sleep } from './api.js'
import { followChanges } from './changesdata.js'
import { day, hour, periodOf, second, stamp } from './period.js'

/** @import {Found} from './changesdata.js' */
/** @import {Health} from './health.js' */
/** @import {Timeline} from './incidents.js' */
/** @import {Place, Span} from './period.js' */
/**
 * @typedef {object} State
 * @property {Place} place
 * @property {number} skew how far the node's clock is ahead of the browser's
 * @property {number} now the node's time at the last response; the charts end there
 * @property {Health} [health]
 * @property {Timeline} [timeline] of the period
 * @property {Timeline} [lastDay] has the incidents that precede the period
 * @property {string[]} [drained] the members that were drained when lastDay was read, so that it has each drain of that day
 * @property {unknown} [failure] of the last request for the timeline
 * @property {Found} [inPeriod]
 * @property {Found} [inSelection]
 * @property {Span} [draft] a selection that the user is still making
 * @property {number} [hover]
 * @property {number} events how many to list
 */

/**
 * Reads a timeline, and notes the node's time. Periods are by that clock, because the browser's may be wrong.
 * @param {State} state
 * @param {string} params
 * @param {AbortSignal} signal
 * @returns {Promise<Timeline>}
 */
export async function readTimeline(state, params, signal) {
  const timeline = await call(`/timeline?${params}`, { signal })
  state.now = Date.parse(timeline.at)
  state.skew = state.now - Date.now()
  return timeline
}

/**
 * Returns a function that starts the polls that the state's place needs, and stops the others. With again, it
 * also reads the changed keys at once.
 * @param {State} state
 * @param {() => void} draw
 * @param {AbortSignal} closed
 */
export function loader(state, draw, closed) {
  /** @type {Map<string, {input: string, stop: AbortController}>} */
  const running = new Map()
  const now = () => Date.now() + state.skew
  const period = () => periodOf(state.place, now())
  const drainedNow = () => state.health?.last?.cluster.members.filter((m) => m.drained).map((m) => m.id).sort() ?? []

  /** Reports whether a job runs with this input. @param {string} job @param {unknown} input */
  const runs = (job, input) => running.get(job)?.input === JSON.stringify(input)
  /** Stops a job, and returns the signal for its next run. @param {string} job @param {unknown} input */
  const restart = (job, input) => {
    running.get(job)?.stop.abort()
    const stop = new AbortController()
    running.set(job, { input: JSON.stringify(input), stop })
    return AbortSignal.any([stop.signal, closed])
  }
  /** @param {number} interval @param {AbortSignal} signal @param {(signal: AbortSignal) => Promise<void>} poll */
  const every = async (interval, signal, poll) => {
    while (!signal.aborted) {
      await poll(signal)
      if (!signal.aborted) draw()
      await sleep(interval, signal)
      while (document.hidden && !signal.aborted) await sleep(second, signal)
    }
  }
  const readPeriod = async (/** @type {AbortSignal} */ signal) => {
    const { from, to, live } = period()
    try {
      state.timeline = await readTimeline(state, `since=${stamp(from)}${live ? '' : `&until=${stamp(to)}`}`, signal)
      state.failure = undefined
    } catch (err) {
      if (!signal.aborted) state.failure = err
    }
  }
  const readLastDay = async (/** @type {AbortSignal} */ signal) => {
    const drained = drainedNow()
    const lastDay = await readTimeline(state, `since=${stamp(now() - day)}&points=1`, signal).catch(() => undefined) // readPeriod reports failures
    if (lastDay) Object.assign(state, { lastDay, drained })
  }

  return (again = false) => {
    const { length, selection, prefix } = state.place
    const shown = [length, period().live || period().to]
    if (!runs('timeline', shown)) void every((length > hour ? 10 : 3) * second, restart('timeline', shown), readPeriod)
    if (!runs('lastDay', drainedNow())) void every(30 * second, restart('lastDay', drainedNow()), readLastDay)
    /** @param {'inPeriod' | 'inSelection'} job @param {unknown} input @param {(() => Span) | undefined} span */
    const follow = (job, input, span) => {
      if (!runs(job, input)) state[job] = undefined
      else if (!again) return
      const signal = restart(job, input)
      if (span) void followChanges(prefix, span, signal, (found) => { state[job] = found; draw() })
    }
    follow('inSelection', [selection, prefix], selection && (() => selection))
    follow('inPeriod', [shown, prefix], period)
  }
}
