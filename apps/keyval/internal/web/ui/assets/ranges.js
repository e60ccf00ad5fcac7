// @ts-check
// Key ranges.
import { escape } from './bytes.js'

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {{from: Bytes, to: Bytes}} Range the keys in [from, to); an empty to means no upper bound */

/**
 * Returns the first key after all keys with the prefix, or '' if there is none.
 * @param {Bytes} prefix
 */
export function prefixEnd(prefix) {
  const stem = prefix.replace(/\xff+$/, '')
  return stem && stem.slice(0, -1) + String.fromCharCode(stem.charCodeAt(stem.length - 1) + 1)
}

/** @param {Bytes} prefix @returns {Range} */
export const withPrefix = (prefix) => ({ from: prefix, to: prefixEnd(prefix) })

/** @param {Range} range @param {Bytes} key */
export const contains = ({ from, to }, key) => from <= key && (!to || key < to)

/**
 * Returns the query parameters that select a range.
 * @param {Range} range
 */
export function query({ from, to }) {
  if (to === prefixEnd(from)) return `prefix=${escape(from)}`
  return [from && `from=${escape(from)}`, to && `to=${escape(to)}`].filter(Boolean).join('&')
}

/**
 * Sorts ranges, and merges those that overlap or touch.
 * @param {Range[]} ranges
 */
export function union(ranges) {
  /** @type {Range[]} */
  const merged = []
  for (const { from, to } of ranges.toSorted((a, b) => Number(a.from > b.from) - Number(a.from < b.from))) {
    const last = merged.at(-1)
    if (!last || (last.to && last.to < from)) merged.push({ from, to })
    else if (last.to && (!to || to > last.to)) last.to = to
  }
  return merged
}

/**
 * Returns the parts of ranges that lie within bounds.
 * @param {Range[]} ranges
 * @param {Range} bounds
 */
export function intersect(ranges, bounds) {
  return ranges
    .map(({ from, to }) => ({ from: from > bounds.from ? from : bounds.from, to: to && (!bounds.to || to < bounds.to) ? to : bounds.to }))
    .filter(({ from, to }) => !to || from < to)
}
