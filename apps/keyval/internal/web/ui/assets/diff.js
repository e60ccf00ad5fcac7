// @ts-check
import { el } from './dom.js'
import { readable } from './formats.js'
import { count } from './text.js'

/** @typedef {[kind: string, line: string]} Line kind is "-" for a removed line, "+" for an added one, and " " for an unchanged one */

/** If two texts differ by more lines than this, the whole differing section is shown as replaced. */
const maxEdits = 2000

/**
 * Compares two texts line by line.
 * @param {string} a
 * @param {string} b
 * @returns {Line[]}
 */
export function difference(a, b) {
  const x = a.split('\n')
  const y = b.split('\n')
  let first = 0
  while (first < x.length && first < y.length && x[first] === y[first]) first++
  let last = 0
  while (last < x.length - first && last < y.length - first && x[x.length - 1 - last] === y[y.length - 1 - last]) last++
  const same = (/** @type {string} */ line) => /** @type {Line} */ ([' ', line])
  return [
    ...x.slice(0, first).map(same),
    ...between(x.slice(first, x.length - last), y.slice(first, y.length - last)),
    ...x.slice(x.length - last).map(same),
  ]
}

/**
 * Finds a shortest edit script (Myers, "An O(ND) Difference Algorithm and Its Variations", 1986).
 * @param {string[]} x
 * @param {string[]} y
 * @returns {Line[]}
 */
function between(x, y) {
  const limit = Math.min(x.length + y.length, maxEdits)
  const middle = limit + 1
  const reach = new Int32Array(2 * middle + 1) // the furthest x reached on each diagonal i - j
  const before = [] // a copy of reach before each round, starting at diagonal -round - 1
  for (let round = 0; round <= limit; round++) {
    before.push(reach.slice(middle - round - 1, middle + round + 2))
    for (let k = -round; k <= round; k += 2) {
      let i = inserts(reach, middle + k, k, round) ? reach[middle + k + 1] : reach[middle + k - 1] + 1
      while (i < x.length && i - k < y.length && x[i] === y[i - k]) i++
      reach[middle + k] = i
      if (i >= x.length && i - k >= y.length) return script(x, y, before)
    }
  }
  return [...x.map((l) => /** @type {Line} */ (['-', l])), ...y.map((l) => /** @type {Line} */ (['+', l]))]
}

/**
 * Whether the best path to diagonal k ends with an insertion rather than a deletion.
 * @param {Int32Array} reach
 * @param {number} at the index of the diagonal in reach
 * @param {number} k
 * @param {number} round
 */
const inserts = (reach, at, k, round) => k === -round || (k !== round && reach[at - 1] < reach[at + 1])

/**
 * Follows the path back from its end.
 * @param {string[]} x
 * @param {string[]} y
 * @param {Int32Array[]} before
 */
function script(x, y, before) {
  /** @type {Line[]} */
  const lines = []
  let i = x.length
  let j = y.length
  for (let round = before.length - 1; round > 0; round--) {
    const k = i - j
    const at = k + round + 1
    const insertion = inserts(before[round], at, k, round)
    const from = before[round][insertion ? at + 1 : at - 1]
    while (i > (insertion ? from : from + 1)) lines.push([' ', x[--i]])
    lines.push(insertion ? ['+', y[from - k - 1]] : ['-', x[--i]])
    j = insertion ? from - k - 1 : from - k + 1
  }
  while (i > 0) lines.push([' ', x[--i]])
  return lines.reverse()
}

const contextLines = 3
const maxLines = 2000 // lines; many more take seconds to render
const kinds = /** @type {Record<string, [string, string]>} */ ({ '-': ['del', 'removed: '], '+': ['ins', 'added: '], ' ': ['span', ''] })

/**
 * Shows how two values differ, in the best format that fits both.
 * @param {import('./bytes.js').Bytes | undefined} a undefined if the key did not exist
 * @param {import('./bytes.js').Bytes | undefined} b
 * @param {string} [title] for screen readers
 */
export function valueDiff(a, b, title = 'Diff') {
  const [x, y] = readable(a ?? b ?? '', b ?? a ?? '')
  const whole = (/** @type {string} */ kind) => x.split('\n').map((line) => /** @type {Line} */ ([kind, line]))
  const lines = a === undefined ? whole('+') : b === undefined ? whole('-') : difference(x, y)
  if (lines.every(([kind]) => kind === ' ')) return el('p.muted', null, 'No changes.')
  const near = lines.map((_, i) => lines.slice(Math.max(0, i - contextLines), i + contextLines + 1).some(([kind]) => kind !== ' '))
  /** @type {HTMLElement[]} */
  const shown = []
  let i = 0
  for (; i < lines.length && shown.length < maxLines; i++) {
    const [kind, line] = lines[i]
    const [tag, label] = kinds[kind]
    if (near[i]) shown.push(el(tag, null, label && el('span.sr-only', null, label), `${kind} ${line}\n`))
    else if (i === 0 || near[i - 1]) shown.push(el('span.muted', null, '⋯\n'))
  }
  const rest = lines.slice(i).filter(([kind]) => kind !== ' ').length
  const [p, q] = [a, b].map((value) => value?.replace(/[\t\n\r ]/g, ''))
  return el('pre.diff', { tabindex: '0', role: 'region', 'aria-label': title }, p === q && el('span.muted', null, 'Only white space differs.\n'), shown,
    rest > 0 && el('span.muted', null, `⋯ ${count(rest, 'more line differs', 'more lines differ')}\n`))
}
