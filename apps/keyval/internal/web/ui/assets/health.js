// @ts-check
// Polls the cluster's health for the browser tab's title, the warning banner and the cluster view.
import { call, messageOf, Problem } from './api.js'
import { sentence, time } from './text.js'

/**
 * @typedef {{severity: 'critical' | 'warning' | 'note', code: string, node?: string, message: string, remedy: string}} Finding
 * @typedef {{id: string, role: string, http_addr: string, raft_addr: string, joining?: boolean, drained?: boolean,
 *   last_contact_ms: number | null, log_store: string}} Member
 * @typedef {{count: number, p50_ms: number, p99_ms: number}} Latency
 * @typedef {{log_store: string, on: boolean, reason?: string, differences: number, waiting: number, sync?: string,
 *   latency: Record<string, {primary: Latency, shadow: Latency}>}} Shadow
 * @typedef {{state_bytes: number, quota_bytes: number, history_bytes: number, log_bytes: number, snapshot_bytes: number,
 *   free_bytes?: number}} Usage
 * @typedef {{leader: string, term: number, since: string}} Leadership
 * @typedef {{name: string, started: string, from?: string, to?: string, last_gap?: string, error?: string, verified?: string, verify_error?: string}} Archive
 * @typedef {{node: {id: string, state: string}, leader: {id: string} | null, term: number, commit_index: number, applied_index: number,
 *   revision: number, keys: number, log_store: string, version: string, uptime_seconds: number, leaderships?: Leadership[],
 *   caught_up: boolean, shadow?: Shadow, usage?: Usage, archives?: Archive[]}} Status
 * @typedef {{severity: 'ok' | 'warning' | 'critical', title: string, detail?: string, isolated?: boolean}} Summary
 * @typedef {{id: string, health?: Summary, error?: string, status?: Status, appends?: Latency}} Report a member's own report
 * @typedef {{node_id: string, at: string, cluster: {cluster_id: string, term: number, leader: string, members: Member[], https?: boolean},
 *   members: Report[], findings: Finding[], health: Summary}} Overview
 */

/**
 * @typedef {{grade: 'good' | 'warn' | 'bad', title: string, text?: string, tryOthers?: boolean}} Verdict
 * @typedef {{verdict: Verdict, last?: Overview, before?: Overview, failure?: unknown, removed?: boolean}} Health last and before
 *   are the two most recent overviews, and failure is set if the last poll failed, or the page's node was removed
 */

const pollInterval = 2000
const hiddenPollInterval = 10_000 // the title of a background tab is still visible

// A removed node exits, often before it can tell a page why. So the tab that removes a member tells all tabs.
const removals = 'keyval-removals'

/** @param {string} id a member that was just removed */
export function noteRemoval(id) {
  const channel = new BroadcastChannel(removals)
  channel.postMessage(id)
  channel.close()
}

/** @param {Overview} o */
const isMember = (o) => o.cluster.members.some((m) => m.id === o.node_id)

/**
 * Reports whether an overview is from a node that still runs after its removal, and so knows nothing of the cluster.
 * @param {Overview} o
 * @param {{id: string, at: number}} removal at is by performance.now
 */
function isLeaving(o, { id, at }) {
  const uptime = o.members.find((m) => m.id === id)?.status?.uptime_seconds ?? Infinity
  return o.node_id === id && (!isMember(o) || 1000 * (uptime + 1) > performance.now() - at)
}

/**
 * @param {Overview} last
 * @returns {Health}
 */
const removedHealth = (last) => ({
  verdict: { grade: 'warn', title: `${last.node_id} was removed from the cluster`, text: 'That node served this page, which is therefore no longer updated.', tryOthers: true },
  last, failure: new Error(`${last.node_id} was removed`), removed: true,
})

/**
 * Calls update with the cluster's health after each poll, until the signal aborts.
 * @param {(health: Health) => void} update
 * @param {AbortSignal} signal
 */
export function monitor(update, signal) {
  /** @type {Omit<Health, 'verdict'>} */
  const state = {}
  let failingSince = new Date()
  let timer = 0
  let polling = false
  /** @type {{id: string, at: number} | undefined} that of the page's node */
  let removal

  const report = () => update(state.last && removal ? removedHealth(state.last)
    : { ...state, verdict: state.last && !state.failure ? verdictOf(state.last.health) : describeFailure(state.last, state.failure, failingSince) })

  const poll = async () => {
    clearTimeout(timer)
    if (polling || signal.aborted) return
    polling = true
    try {
      const now = /** @type {Overview} */ (await call('/overview', { signal, timeout: 8000 }))
      if (state.last?.node_id === now.node_id && isMember(state.last) && !isMember(now) && now.cluster.members.length > 0) removal ??= { id: now.node_id, at: performance.now() }
      if (!removal || !isLeaving(now, removal)) {
        if (state.last?.at !== now.at) state.before = state.last
        state.last = now
        state.failure = removal = undefined
      }
    } catch (err) {
      if (!state.failure) failingSince = new Date()
      state.failure = err
    }
    polling = false
    if (signal.aborted) return
    timer = setTimeout(poll, document.hidden ? hiddenPollInterval : pollInterval)
    report()
  }

  const channel = new BroadcastChannel(removals)
  signal.addEventListener('abort', () => channel.close())
  channel.onmessage = ({ data: id }) => {
    if (id !== state.last?.node_id) return
    removal = { id, at: performance.now() }
    report()
  }

  document.addEventListener('visibilitychange', poll, { signal })
  void poll()
}

/**
 * @param {Overview | undefined} last
 * @param {unknown} failure
 * @param {Date} since
 * @returns {Verdict}
 */
function describeFailure(last, failure, since) {
  const reason = `${sentence(messageOf(failure))}.`
  if (isLoginUnchecked(failure)) {
    return { grade: 'bad', title: 'This node cannot check your login', text: `${reason} Log in with an older token, or wait until the node has a leader.`, tryOthers: true }
  }
  if (!last) return { grade: 'bad', title: 'Cluster status unavailable', text: reason }
  const stale = 'The details below are out of date.'
  if (failure instanceof Problem && failure.status === 429) {
    return { grade: 'warn', title: `${last.node_id} is throttling clients`, text: `${reason} ${stale}`, tryOthers: true }
  }
  if (failure instanceof Problem && failure.status > 0) {
    return { grade: 'bad', title: `${last.node_id} cannot report the cluster's status`, text: `${reason} ${stale}`, tryOthers: true }
  }
  return { grade: 'bad', title: `${last.node_id} has not responded since ${time(since)}`, text: `It may be down, cut off, or removed from the cluster. ${stale}`, tryOthers: true }
}

/**
 * Reports whether a poll failed because the node cannot check the login. A stale node serves the overview
 * for every login that it knows.
 * @param {unknown} failure
 */
export const isLoginUnchecked = (failure) => failure instanceof Problem && failure.code === 'too_stale'

/** @type {Record<Summary['severity'], Verdict['grade']>} */
const grades = { ok: 'good', warning: 'warn', critical: 'bad' }

/**
 * Converts the server's summary of the cluster or a member for display.
 * @param {Summary} summary
 * @returns {Verdict}
 */
export function verdictOf({ severity, title, detail, isolated }) {
  return { grade: grades[severity], title, text: detail, tryOthers: isolated }
}

/**
 * Reports whether a member has restarted and waits for a leader. Its state then omits the writes that are only in its log.
 * @param {Status} s
 */
export const awaitsReplay = (s) => !s.caught_up && !s.leader

/**
 * Reports whether the cluster has a leader, which every write and maintenance action needs.
 * @param {Overview} o
 */
export const hasLeader = (o) => !o.findings.some((f) => f.code === 'no-leader')
