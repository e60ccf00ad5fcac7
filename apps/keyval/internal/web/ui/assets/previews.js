// @ts-check
// The value and the last change that the key list shows beside each name.
import { fromText, oneLine, toText, truncate } from './bytes.js'
import { el } from './dom.js'
import { changesUntil } from './history.js'
import { get, listValues } from './store.js'
import { size, time } from './text.js'

/** @import {Bytes} from './bytes.js' */
/** @import {Entry} from './store.js' */
/** @typedef {{revision: number, text: string, note: string, change?: import('./history.js').Change}} Preview */

const previewBytes = 100
/** How many keys of a list may take requests of their own. */
const singleReads = 20

/**
 * Returns the previews of a list's keys. Its cost is bounded, so some may be missing.
 * @param {Entry[]} entries sorted
 * @param {Bytes | null} folder if the entries are its listing, and the user may read all of it
 * @param {Map<Bytes, Preview>} known an earlier result; only keys that have changed since are read
 * @param {AbortSignal} signal
 */
export async function loadPreviews(entries, folder, known, signal) {
  /** @type {Map<Bytes, Preview>} */
  const all = new Map()
  for (const { key, revision } of entries) {
    const preview = known.get(key)
    if (preview?.revision === revision) all.set(key, preview)
  }
  const stale = entries.filter((e) => !e.folder && !all.has(e.key))
  const addValue = (/** @type {import('./store.js').Item | undefined} */ item) => {
    if (item && !all.has(item.key)) all.set(item.key, { revision: item.revision, ...describe(item.value) })
  }
  const addChanges = async (/** @type {Entry[]} */ some, /** @type {number} */ limit) => {
    // Without the history, a preview still has its revision.
    for (const change of await changesUntil(rangeOf(some), Math.max(...some.map((e) => e.revision)), limit, signal).catch(() => [])) {
      const preview = all.get(change.key)
      if (preview?.revision === change.revision) preview.change = change
    }
  }
  if (folder !== null && stale.length > 2) {
    for (const run of runsOfKeys(entries).filter((keys) => keys.some((e) => !all.has(e.key))).slice(0, singleReads)) {
      for (const item of await listValues(rangeOf(run), run.length, signal)) addValue(item)
    }
    await addChanges(stale, 500)
  }
  for (const entry of stale.filter((e) => !all.get(e.key)?.change).slice(0, singleReads)) {
    if (!all.has(entry.key)) addValue((await get(entry.key, signal)).item)
    await addChanges([entry], 1)
  }
  return all
}

/** @param {Entry[]} keys sorted */
const rangeOf = (keys) => ({ from: keys[0].key, to: `${keys[keys.length - 1].key}\0` })

/**
 * Splits a listing at its folders, whose values must not be read.
 * @param {Entry[]} entries
 */
function runsOfKeys(entries) {
  /** @type {Entry[][]} */
  const runs = [[]]
  for (const entry of entries) {
    if (entry.folder) runs.push([])
    else runs[runs.length - 1].push(entry)
  }
  return runs
}

/** @param {Bytes} value */
function describe(value) {
  const start = truncate(value, previewBytes)
  if (toText(start) === null || start.includes('\0')) return { text: '', note: `binary, ${size(value.length)}` }
  return { text: oneLine(start.replace(/\r?\n[ \t]*/g, fromText('↵'))), note: value === '' ? 'empty' : start === value ? '' : `… ${size(value.length)}` }
}

/**
 * @param {Entry} entry
 * @param {Preview} [preview]
 */
export function previewCells(entry, preview) {
  const { at, author, message } = preview?.change ?? {}
  const change = [at ? time(at) : `revision ${(preview ?? entry).revision}`, author && `by ${author}`, message && `“${message}”`]
  return [
    el('span.excerpt', null, preview?.text, el('span.muted', null, preview?.note ?? '…')),
    el('span.muted', null, oneLine(fromText(change.filter(Boolean).join(' ')))),
  ]
}
