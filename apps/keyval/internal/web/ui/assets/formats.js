// @ts-check
// Display formats for values.
import { dump, toText, visible } from './bytes.js'
import { indent } from './json.js'

/** @typedef {import('./bytes.js').Bytes} Bytes */

/**
 * Returns the formats that can display a value, best first.
 * @param {Bytes} value
 * @returns {[string, (bytes: Bytes) => string][]}
 */
export function formats(value) {
  /** @type {[string, (bytes: Bytes) => string][]} */
  const all = [['Bytes', dump]]
  const text = toText(value)
  if (text === null) return all
  const plain = !/[\0-\x08\x0e-\x1f]/.test(text)
  all.splice(plain ? 0 : 1, 0, ['Text', () => visible(text)])
  const json = indent(text)
  if (json !== null) all.unshift(['JSON', () => visible(json)])
  return all
}

/**
 * Displays two values in the best format that fits both, and in which they differ if their bytes do.
 * @param {Bytes} a
 * @param {Bytes} b
 * @returns {[string, string]}
 */
export function readable(a, b) {
  const others = formats(b)
  for (const [kind, read] of formats(a)) {
    const other = others.find(([k]) => k === kind)
    if (!other) continue
    const [x, y] = [read(a), other[1](b)]
    if (a === b || x !== y) return [x, y]
  }
  return [dump(a), dump(b)]
}
