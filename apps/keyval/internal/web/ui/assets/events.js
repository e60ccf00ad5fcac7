// @ts-check
// Polls for changes of keys.
import { call, Problem, sleep } from './api.js'

/** @typedef {{events: any[], revision: number, next: string}} Events */
/** @typedef {{type: 'events' | 'reset', response: Events} | {type: 'disconnect', reason: string}} Message */

// Over HTTP/1.1, all tabs of a browser share six connections to a node. Requests that wait for changes
// would take them all, and block every other request. So only a multiplexed connection waits.
const [loaded] = /** @type {PerformanceNavigationTiming[]} */ (performance.getEntriesByType('navigation'))
const multiplexed = /^h[23]/.test(loaded?.nextHopProtocol ?? '')

const retryInterval = 1000 // ms
const idleInterval = 300 // between polls that neither wait nor find anything, so the delay of a change
const busyInterval = 100

/**
 * Returns the changes after a position. If there are none, it returns only after a while.
 * @param {string} keys the query that selects the keys
 * @param {number | string} since '' means now
 * @param {AbortSignal} signal
 * @param {boolean} [wait] false returns at once
 * @returns {Promise<Events>}
 */
export async function poll(keys, since, signal, wait = true) {
  const path = `/watch?${keys}${since === '' ? '' : `&since=${since}`}`
  if (wait && multiplexed) return call(`${path}&wait=25s`, { signal, timeout: 45_000 })
  const response = await call(`${path}&wait=1ms`, { signal })
  if (wait && response.events.length === 0) await sleep(idleInterval, signal)
  return response
}

/**
 * Delivers changes in order until the signal aborts. After a failure, it delivers a disconnect and resumes where it
 * was. The first response after missed changes is a reset. It throws a Problem if the node refuses the watch for good.
 * @param {string} keys the query that selects the keys
 * @param {AbortSignal} signal
 * @param {(message: Message) => void} deliver
 */
export async function follow(keys, signal, deliver) {
  let since = ''
  let missed = false
  let connected = false
  while (!signal.aborted) {
    try {
      const response = await poll(keys, since, signal, connected)
      if (signal.aborted) return
      deliver({ type: missed ? 'reset' : 'events', response })
      since = response.next
      missed = false
      connected = true
      await sleep(busyInterval, signal)
    } catch (err) {
      if (signal.aborted) return
      if (!(err instanceof Problem)) throw err
      connected = false
      if (err.status === 410 && since) {
        since = ''
        missed = true
        continue
      }
      if (err.status >= 400 && err.status < 500 && err.status !== 429) throw err
      deliver({ type: 'disconnect', reason: err.message })
      await sleep(retryInterval, signal)
    }
  }
}
