// @ts-check
// Selects a moment or a span on the time axis, with a pointer or the keyboard.
import { between, clamp } from './period.js'

/** @import {Span} from './period.js' */
/**
 * @typedef {object} Axis
 * @property {() => Span} period
 * @property {() => Span | undefined} selection includes a draft
 * @property {() => number[]} marks the times of events and changes
 * @property {(at: number | undefined) => void} hover
 * @property {(span: Span | undefined) => void} draft shows a selection that is not final yet
 * @property {(span: Span | undefined) => void} select
 */

/** A moment is this fraction of the period. */
const momentShare = 1 / 50
const dragPixels = 4

/** @param {Span} period */
export const momentLength = ({ from, to }) => (to - from) * momentShare

/** @param {Span} period @param {number} at */
const moment = (period, at) => between(at - momentLength(period) / 2, at + momentLength(period) / 2)

/**
 * @param {HTMLElement} area covers the time axis
 * @param {Axis} axis
 */
export function brush(area, axis) {
  /** @type {{x: number, at: number} | undefined} where a drag began */
  let start
  let typed = false // whether keys have changed the draft

  const timeAt = (/** @type {PointerEvent} */ event) => {
    const [{ left, width }, { from, to }] = [area.getBoundingClientRect(), axis.period()]
    return from + (to - from) * clamp((event.clientX - left) / width, 0, 1)
  }
  const dragged = (/** @type {PointerEvent} */ event) => (start && Math.abs(event.clientX - start.x) > dragPixels ? between(start.at, timeAt(event)) : undefined)
  area.onpointerdown = (event) => {
    if (event.button !== 0) return
    start = { x: event.clientX, at: timeAt(event) }
    area.setPointerCapture(event.pointerId)
  }
  area.onpointermove = (event) => (start ? axis.draft(dragged(event)) : axis.hover(timeAt(event)))
  area.onpointerup = (event) => {
    if (start) axis.select(dragged(event) ?? moment(axis.period(), start.at))
    start = undefined
  }
  area.onpointercancel = () => {
    start = undefined
    axis.draft(undefined)
  }
  area.onpointerleave = () => axis.hover(undefined)

  area.onkeydown = (event) => {
    if (event.altKey || event.ctrlKey || event.metaKey) return
    if (event.key === 'Escape') return axis.select(undefined)
    const next = afterKey(event, axis)
    if (!next) return
    event.preventDefault()
    typed = true
    axis.draft(next)
  }
  // Browsers limit how often the address may change, so a key that is held down selects only once.
  area.onkeyup = area.onblur = () => {
    if (typed) axis.select(axis.selection())
    typed = false
  }
}

/**
 * Returns the selection after a key press, or undefined for a key that has no meaning here.
 * @param {KeyboardEvent} event
 * @param {Axis} axis
 */
function afterKey({ key, shiftKey }, axis) {
  const period = axis.period()
  const step = Math.ceil(momentLength(period) / 1000) * 1000
  const last = between(period.to - step, period.to)
  const selected = axis.selection()
  const { from, to } = selected ?? last
  const middle = selected ? (from + to) / 2 : Infinity
  const moved = (/** @type {number} */ by) => {
    const start = Math.round(clamp(from + by, period.from, Math.max(period.from, period.to - (to - from))) / 1000) * 1000
    return selected ? between(start, start + to - from) : last
  }
  const jump = (/** @type {number | undefined} */ at) => (at ? moment(period, at) : { from, to })
  const marks = () => axis.marks().sort((a, b) => a - b)
  switch (key) {
    case 'ArrowLeft': return shiftKey ? between(Math.max(from - step, period.from), to) : moved(-step)
    case 'ArrowRight': return shiftKey ? between(from, Math.min(to + step, period.to)) : moved(step)
    case 'PageUp': return jump(marks().findLast((at) => at < middle - 1000))
    case 'PageDown': return jump(marks().find((at) => at > middle + 1000))
    case 'Home': return between(period.from, period.from + step)
    case 'End': return last
  }
  return undefined
}
