// @ts-check
// Tells whether the history keeps a value that is replaced or deleted, so that the page promises no undo that would
// fail. The rule is that of fsm.ChangeSize, which the command line uses.
import { call, readState } from './api.js'
import { el, show } from './dom.js'
import { count, size } from './text.js'

/** @import {Bytes} from './bytes.js' */
/** @import {Item} from './store.js' */

// What the cluster counts in addition to keys and values.
const versionBytes = 16
const historyOverhead = 64
const journalOverhead = 96 + 1024 // with the longest author and message
const journalClasses = 16 // each is sure of an equal part

/**
 * Returns a paragraph that says, once the cluster's limits are known, for how long a change can be reverted.
 * @param {Item} item the version that the change replaces
 * @param {Bytes | null} value the new value; null for a deletion
 * @param {AbortSignal} signal
 */
export function undoNote(item, value, signal) {
  const place = el('div', { role: 'status' }, el('p.muted', null, 'Checking whether this can be reverted…'))
  const warning = (/** @type {string} */ text) => el('p.notice.warn', null, text)
  const describe = async () => {
    const [settings, { usage }] = await Promise.all([readState('/settings', { signal }), call('/status', { signal })])
    const before = versionBytes + item.key.length + item.value.length
    const after = value === null ? 0 : versionBytes + item.key.length + value.length
    if (!item.lease && journalOverhead + before + after <= settings.journal_bytes / journalClasses) {
      return el('p', null, 'The current value stays in the history, so you can revert this.')
    }
    const limit = usage?.history_held ? usage.history_limit_bytes : settings.history_bytes
    const spare = limit - historyOverhead - before
    if (spare < 0) return el('p.notice.bad', null, `This cannot be undone: the current value exceeds the ${size(limit)} that the history keeps.`)
    return warning(`The current value may stay only in the recent history: for ${count(settings.history_revisions, 'more revision')}, or until ${size(spare)} more has been replaced.`)
  }
  void describe().catch(() => warning('It is unknown whether this can be undone, because the limits of the history cannot be read.')).then((note) => show(place, note))
  return place
}
