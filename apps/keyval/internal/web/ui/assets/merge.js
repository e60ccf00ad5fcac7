// @ts-check
// Three-way merge of text.
import { difference } from './diff.js'

/** @typedef {{from: number, to: number, lines: string[]}} Hunk lines from..to of the old text, and their replacement */

/**
 * @param {string} old
 * @param {string} text
 */
function hunks(old, text) {
  /** @type {Hunk[]} */
  const all = []
  let at = 0
  /** @type {Hunk | null} */
  let hunk = null
  for (const [kind, line] of difference(old, text)) {
    if (kind === ' ') {
      at++
      hunk = null
      continue
    }
    if (!hunk) all.push(hunk = { from: at, to: at, lines: [] })
    if (kind === '-') hunk.to = ++at
    else hunk.lines.push(line)
  }
  return all
}

/**
 * Applies the changes from old to theirs to mine. Where both changed the same or adjacent lines, mine wins.
 * @param {string} old
 * @param {string} mine
 * @param {string} theirs
 * @returns {{text: string, conflict: boolean}}
 */
export function merge(old, mine, theirs) {
  const own = hunks(old, mine)
  const overlaps = (/** @type {Hunk} */ a) => own.some((b) => a.from <= b.to && b.from <= a.to)
  const others = hunks(old, theirs)
  const compatible = others.filter((h) => !overlaps(h))
  const lines = old.split('\n')
  for (const h of [...own, ...compatible].sort((a, b) => b.from - a.from)) lines.splice(h.from, h.to - h.from, ...h.lines)
  return { text: lines.join('\n'), conflict: compatible.length < others.length && mine !== theirs }
}
