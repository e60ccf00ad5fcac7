// @ts-check
// The card of one member in the cluster view.
import { el } from './dom.js'
import { awaitsReplay, hasLeader, verdictOf } from './health.js'
import { confirmDrain, confirmRemove, confirmTransfer } from './maintenance.js'
import { hasRight } from './permissions.js'
import { count, duration, latency, number, sentence, size, time } from './text.js'

/** @typedef {import('./health.js').Overview} Overview */
/** @typedef {import('./health.js').Member} Member */
/** @typedef {import('./health.js').Report} Report */

/**
 * @param {Overview} o
 * @param {Member} member
 * @param {number} newest the cluster's highest commit index
 * @param {number} [lastSeen] when the member became unreachable
 */
export function memberCard(o, member, newest, lastSeen) {
  const report = o.members.find((m) => m.id === member.id) ?? { id: member.id }
  const { grade, title: state } = verdictOf(report.health ?? { severity: 'warning', title: 'Unknown' })
  return el('li', { class: `panel member ${grade}`, 'data-key': member.id },
    el('header', null,
      el('h3', null, member.id),
      roles(member, report).map((r) => el('span', { class: r === 'Leader' ? 'badge accent' : 'badge' }, r)),
      el('span', { class: `badge state ${grade}` }, state),
    ),
    report.error && el('p.body', null, `${o.node_id === member.id ? 'Status unavailable' : `${o.node_id} cannot get its status`}: ${report.error}.`),
    el('dl.body', null, [...facts(o, member, report, newest, lastSeen)].map(([name, ...values]) => [el('dt', null, name), el('dd', null, values.map((v) => v && el('div', null, v)))]).flat()),
    el('footer.row', null, actions(o, member, report)),
  )
}

/**
 * @param {Overview} o
 * @param {Member} member
 * @param {Report} report
 */
function actions(o, member, report) {
  if (!hasRight('members') || !hasLeader(o)) return []
  const voters = o.cluster.members.filter((m) => m.role !== 'nonvoter' && m.id !== member.id)
  const up = voters.filter((v) => o.members.some((m) => m.id === v.id && m.status)).length
  return [
    report.status?.node.state === 'follower' && member.role !== 'nonvoter' && !member.drained && el('button', { type: 'button', onclick: () => confirmTransfer(member.id) }, 'Make leader'),
    o.members.length > 1 && el('button', { type: 'button', 'data-key': 'drain', onclick: () => confirmDrain(member.id, !member.drained) }, member.drained ? 'Undrain' : 'Drain'),
    o.members.length > 1 && el('button.danger', { type: 'button', 'aria-label': `Remove ${member.id}`, onclick: () => confirmRemove(member.id, voters.length, up) }, 'Remove'),
  ]
}

/**
 * @param {Member} member
 * @param {Report} report
 */
function roles(member, report) {
  const state = report.status?.node.state
  let role = state ? sentence(state) : 'Voter'
  if (member.role === 'nonvoter') role = member.joining ? 'Joining' : 'Non-voter'
  return member.drained ? [role, 'Drained'] : [role]
}

/**
 * @param {Overview} o
 * @param {Member} member
 * @param {Report} report
 * @param {number} newest
 * @param {number} [lastSeen]
 * @returns {Generator<(string | false)[]>}
 */
function* facts(o, member, report, newest, lastSeen) {
  const lastContact = member.last_contact_ms
  const byLeader = o.cluster.members.some((m) => m.last_contact_ms !== null) // only the leader tracks contact
  const s = report.status
  const isLeader = s?.node.state === 'leader'
  if (s) {
    const lag = newest - s.applied_index
    yield ['Lag', awaitsReplay(s) ? 'unknown' : lag > 0 ? `${count(lag, 'entry', 'entries')} behind` : 'none', isLeader ? `entry ${s.commit_index} is committed` : lastContact !== null && `last contact with the leader ${ago(lastContact)}`]
    yield ['Log store', s.log_store, report.appends ? writes(report.appends) : false, ...shadow(s)]
  } else {
    yield ['Last seen', lastContact !== null ? `${ago(lastContact)} by the leader` : lastSeen ? time(lastSeen) : byLeader ? 'not since the last election' : 'unknown']
    yield ['Log store', member.log_store || 'unknown']
  }
  const u = s?.usage
  if (s && u) {
    if (awaitsReplay(s)) yield ['State', 'unknown until it catches up with a leader']
    else yield ['State', `${size(u.state_bytes)}${u.quota_bytes > 0 ? ` of ${size(u.quota_bytes)}` : ''}`, `${count(s.keys, 'key')}, history ${size(u.history_bytes)}`]
    yield ['Disk', `log ${size(u.log_bytes)}, snapshots ${size(u.snapshot_bytes)}`, u.free_bytes !== undefined && `${size(u.free_bytes)} free`]
  }
  yield ['Address', member.http_addr || 'unknown']
  if (s) yield ['Uptime', `${duration(s.uptime_seconds)}, term ${number(s.term)}`, `version ${s.version}`]
}

/** @param {import('./health.js').Latency} l */
const writes = (l) => `writes: p50 ${latency(l.p50_ms)}, p99 ${latency(l.p99_ms)}`

/** @param {number} ms */
const ago = (ms) => (ms < 1000 ? `${ms} ms ago` : `${duration(ms / 1000)} ago`)

/**
 * Describes the shadow log store, which is being evaluated next to the primary one.
 * @param {import('./health.js').Status} s
 */
function shadow(s) {
  const store = s.shadow
  if (!store) return []
  if (!store.on) return [`shadow ${store.log_store} is disabled: ${store.reason ?? ''}`]
  const appends = store.latency.append?.shadow
  return [
    `shadow ${store.log_store}${appends && appends.count > 0 ? `: ${writes(appends)}` : ''}`,
    store.sync !== undefined && `it ${store.sync}`,
    store.differences > 0 && `${count(store.differences, 'result')} differed from the primary`,
  ]
}
