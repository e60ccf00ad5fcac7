// @ts-check
// The state of the timeline that its address holds: the period that the charts show, the selection and the filters.
import { escape, fromText, toText, unescape } from './bytes.js'
import { time } from './text.js'

/** @typedef {{from: number, to: number}} Span in Unix milliseconds, by the cluster's clock */
/**
 * @typedef {{length: number, end?: number, selection?: Span, prefix: import('./bytes.js').Bytes, member: string}} Place
 *   length and end are those of the period; without an end, it follows the present
 */

export const second = 1000
export const minute = 60 * second
export const hour = 60 * minute
export const day = 24 * hour

/** @type {Record<string, number>} */
const units = { d: day, h: hour, m: minute, s: second }

/** @param {number} n @param {number} least @param {number} most */
export const clamp = (n, least, most) => Math.min(Math.max(n, least), most)

/** @param {number} length */
export const validLength = (length) => clamp(Math.ceil(length / second) * second, minute, 90 * day)

/**
 * Formats a time in RFC 3339.
 * @param {number} at
 */
export const stamp = (at) => new Date(at).toISOString().replace('.000', '')

/** @param {string} text */
function parseTime(text) {
  const at = /^2\d{3}-/.test(text) ? Date.parse(text) : NaN
  return Number.isNaN(at) ? undefined : at
}

/**
 * Parses an address. It ignores the parts that are not valid.
 * @param {string} rest the part after #/timeline
 * @param {number} defaultLength
 * @returns {Place}
 */
export function parsePlace(rest, defaultLength) {
  const param = (/** @type {string} */ key) => unescape(new RegExp(`[?&]${key}=([^&]*)`).exec(rest)?.[1] ?? '')
  const [, amount, unit] = /^(\d{1,9})([dhms])$/.exec(param('range')) ?? []
  const [from, to] = [parseTime(param('from')), parseTime(param('to'))]
  const selection = from && to && from < to ? { from, to } : undefined
  const length = unit ? Number(amount) * units[unit] : Math.max(defaultLength, selection ? 2 * (selection.to - selection.from) : 0)
  return { length: validLength(length), end: parseTime(param('end')), selection, prefix: param('prefix'), member: toText(param('member')) ?? '' }
}

/** @param {Partial<Place>} place */
export function timelineAddress({ length, end, selection, prefix, member }) {
  const unit = length && Object.keys(units).find((u) => length % units[u] === 0)
  const params = [
    length && unit && `range=${length / units[unit]}${unit}`,
    end && `end=${stamp(end)}`,
    selection && `from=${stamp(selection.from)}&to=${stamp(selection.to)}`,
    prefix && `prefix=${escape(prefix)}`,
    member && `member=${escape(fromText(member))}`,
  ].filter(Boolean).join('&')
  return `#/timeline${params && `?${params}`}`
}

/**
 * Returns the period that the charts show. It stops following the present once the selection has left it.
 * @param {Place} place
 * @param {number} now
 * @returns {Span & {live: boolean}}
 */
export function periodOf({ length, end, selection }, now) {
  const wanted = end ?? (selection && selection.to < now - length ? selection.to + length / 4 : now)
  const to = Math.min(wanted, now)
  return { from: to - length, to, live: to === now }
}

/** @param {Span} a @param {Span} b */
export const overlaps = (a, b) => a.from <= b.to && b.from <= a.to

/**
 * Widens a span to whole seconds.
 * @param {number} a
 * @param {number} b
 * @returns {Span}
 */
export function between(a, b) {
  const from = Math.floor(Math.min(a, b) / second) * second
  return { from, to: Math.max(Math.ceil(Math.max(a, b) / second) * second, from + second) }
}

/** @param {Span} span */
export function spanText({ from, to }) {
  const [start, end] = [new Date(from), new Date(to)]
  const clock = end.toLocaleTimeString('en-GB')
  if (start.toDateString() !== end.toDateString()) return `${time(from)} to ${end.toLocaleDateString('en-CA')} ${clock}`
  return time(from) === time(to) ? time(from) : `${time(from)} to ${clock}`
}

const tickSteps = [10 * second, 30 * second, minute, 2 * minute, 5 * minute, 10 * minute, 30 * minute, hour, 3 * hour, 6 * hour, day, 4 * day, 14 * day]

/**
 * Returns at most eight round times in a period, in the browser's time zone. Every other one is minor.
 * @param {Span} period
 */
export function ticks({ from, to }) {
  const step = tickSteps.find((s) => (to - from) / s <= 8) ?? 28 * day
  const zoneAt = (/** @type {number} */ at) => new Date(at).getTimezoneOffset() * minute
  const all = []
  for (let n = Math.ceil((from - zoneAt(from)) / step); ; n++) {
    const at = n * step + zoneAt(n * step + zoneAt(from))
    if (at > to) return all
    const date = new Date(at)
    const label = n * step % day === 0 ? date.toLocaleDateString('en', { month: 'short', day: 'numeric' }) : date.toLocaleTimeString('en-GB').slice(0, step < minute ? 8 : 5)
    all.push({ at, label, minor: n % 2 === 1 })
  }
}
