// @ts-check
// Loads the keys that changed in a span of time.
import { sleep } from './api.js'
import { groupChanges, joinScans, scanChanges } from './history.js'
import { stamp } from './period.js'
import { readableIn } from './permissions.js'

/** @import {Bytes} from './bytes.js' */
/** @import {Group, Scan} from './history.js' */
/** @import {Span} from './period.js' */
/** @typedef {{scan?: Scan, groups: Group[], failure?: unknown, scanning?: boolean}} Found */

const typingDelay = 200 // ms
const rescanAfter = 60_000 // ms; until then, only new changes are read

/**
 * Keeps finding the keys that changed in a span, until the signal aborts.
 * @param {Bytes} prefix
 * @param {() => Span & {live?: boolean}} span
 * @param {AbortSignal} signal
 * @param {(found: Found) => void} update
 */
export async function followChanges(prefix, span, signal, update) {
  /** @type {Found} */
  let found = { groups: [] }
  let scannedAt = 0
  const progress = (/** @type {Scan} */ scan) => signal.aborted || update({ scan, groups: groupChanges(scan, prefix), scanning: true })
  await sleep(prefix ? typingDelay : 0, signal)
  while (!signal.aborted) {
    const { from, to, live } = span()
    try {
      const known = Date.now() - scannedAt < rescanAfter && !found.failure ? found.scan : undefined
      const bounds = { since: stamp(from), until: live ? undefined : stamp(to), after: known?.revision }
      const read = await scanChanges(readableIn(prefix), prefix, bounds, signal, found.scan ? undefined : progress)
      const scan = known ? joinScans(read, known) : read
      if (!known) scannedAt = Date.now()
      found = { scan, groups: groupChanges(scan, prefix) }
    } catch (failure) {
      found = { ...found, failure }
    }
    if (signal.aborted) return
    update(found)
    await sleep(2000 + 200 * (found.scan?.requests ?? 0), signal) // long scans are repeated less often
    while (document.hidden && !signal.aborted) await sleep(1000, signal)
  }
}
