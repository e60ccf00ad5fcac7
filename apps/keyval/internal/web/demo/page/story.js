// @ts-check
// Describes events in words.

/** @import {Moment, Node, Picture, Message} from './recording.js' */
/** @typedef {{text: string, tone: string}} Line */

/** @param {number} first @param {number} last */
export const range = (first, last) => (first === last ? `entry ${last}` : `entries ${first} to ${last}`)

/** Whether a message is only a heartbeat.
 * @param {Message} m */
export const isQuiet = (m) => m.kind === 'heartbeat' || (m.kind === 'append' && !m.last)

/** @param {Node} was @param {Node} is @param {boolean} early whether its election timeout was still running @returns {Line | null} */
function roleLine(was, is, early) {
  if (was.up && !is.up) return { text: `${is.id} stops. Its disk is preserved.`, tone: 'bad' }
  if (!was.up && is.up) return { text: `${is.id} starts and reads its disk.`, tone: 'good' }
  if (was.role === is.role) return null
  if (is.role === 'leader') return { text: `${is.id} wins the election for term ${is.term}.`, tone: 'accent' }
  if (is.role === 'candidate' && early) return { text: `${is.id} becomes a candidate without waiting for its timeout.`, tone: 'warn' }
  if (is.role === 'candidate') return { text: `${is.id} times out and becomes a candidate.`, tone: 'warn' }
  if (was.role === 'leader') return { text: `${is.id} steps down.`, tone: 'warn' }
  return null
}

/** @param {Node | undefined} was @param {Node} is @param {boolean} early @returns {Line[]} */
function nodeLines(was, is, early) {
  if (!was) return []
  const role = roleLine(was, is, early)
  const lines = role ? [role] : []
  if (is.vote && is.up && was.up && (is.vote !== was.vote || is.term !== was.term)) {
    lines.push({ text: `${is.id} votes for ${is.vote === is.id ? 'itself' : is.vote} in term ${is.term}.`, tone: 'warn' })
  }
  if (is.role === 'leader' && is.commit > was.commit) {
    lines.push({ text: `${is.id} commits ${range(was.commit + 1, is.commit)}, stored on a majority.`, tone: 'good' })
  }
  if (is.snapshot > was.snapshot) lines.push({ text: `${is.id} has a snapshot up to entry ${is.snapshot}.`, tone: '' })
  if (is.slow_disk !== was.slow_disk) lines.push({ text: `The disk of ${is.id} is ${is.slow_disk ? 'slow' : 'fast again'}.`, tone: is.slow_disk ? 'bad' : 'good' })
  return lines
}

/** @param {Picture} before @param {any} change @returns {Line[]} */
function logLines(before, change) {
  const lost = (before.logs.find((l) => l.node === change.node)?.entries ?? []).filter((e) => e.index >= change.from)
  if (!lost.length) return []
  return [{ text: `${change.node} drops uncommitted ${range(lost[0].index, lost[lost.length - 1].index)} to match the leader's log.`, tone: 'bad' }]
}

/** @param {Picture} before @param {{from: string, to: string}[]} cuts @returns {Line[]} */
function cutLines(before, cuts) {
  const has = (/** @type {{from: string, to: string}[]} */ list, /** @type {{from: string, to: string}} */ c) => list.some((o) => o.from === c.from && o.to === c.to)
  const cut = cuts.filter((c) => !has(before.cuts, c))
  const restored = before.cuts.filter((c) => !has(cuts, c))
  return [
    ...cut.map((c) => ({ text: `The link from ${c.from} to ${c.to} is cut.`, tone: 'bad' })),
    ...(restored.length > 2 ? [{ text: 'The links are restored.', tone: 'good' }] : restored.map((c) => ({ text: `The link from ${c.from} to ${c.to} is restored.`, tone: 'good' }))),
  ]
}

/** Describes a client's request.
 * @param {import('./recording.js').Request} r */
export const describeRequest = (r) => (r.read ? `read ${r.key}` : r.delete ? `delete ${r.key}` : `write ${r.key} = ${r.value || 'an empty value'}`)

/** @param {import('./recording.js').Request} r @returns {Line[]} */
function requestLines(r) {
  if (r.state === 'waiting') return [{ text: `A client asks ${r.node} to ${describeRequest(r)}.`, tone: '' }]
  return [{ text: `Response${r.node && ` from ${r.node}`}: ${r.text}.`, tone: { done: 'good', refused: 'bad' }[r.state] ?? 'warn' }]
}

/** Whether a node has changed well before its election timeout, which the recording knows only roughly.
 * @param {Moment} m */
const isEarly = (m) => m.at - m.data.heard < 0.98 * m.before.setup.patience

/** Returns the lines that a moment adds to the list of events, if any.
 * @param {Moment} m @returns {Line[]} */
export function linesOf(m) {
  switch (m.kind) {
    case 'setup': return [{ text: `A cluster of ${m.data.nodes.length} nodes starts.`, tone: '' }]
    case 'node': return nodeLines(m.before.nodes.find((n) => n.id === m.data.id), m.data, isEarly(m))
    case 'log': return logLines(m.before, m.data)
    case 'cuts': return cutLines(m.before, m.data ?? [])
    case 'request': return requestLines(m.data)
    case 'message':
      if (m.data.kind === 'vote' && m.data.answer && !m.data.granted) return [{ text: `${m.data.from} refuses to vote for ${m.data.to}.`, tone: 'warn' }]
  }
  return []
}

/** Describes a message.
 * @param {Message} m */
function describeMessage(m) {
  const answer = m.granted ? 'yes' : 'no'
  /** @type {Record<string, string>} */
  const requests = {
    heartbeat: 'a heartbeat', vote: 'a vote request', prevote: 'a pre-vote request', transfer: 'a request to take over', request: 'a client’s request',
    poll: 'a proposal to replace the unreachable leader',
    append: m.last ? `${range(m.first ?? m.last, m.last)}` : 'the commit index', snapshot: `a snapshot up to entry ${m.last}`,
  }
  return `${m.from} to ${m.to}: ${m.answer ? `${answer}, in response to ${requests[m.kind]}` : requests[m.kind]}${m.lost ? ' (lost)' : ''}.`
}

/** Describes a step.
 * @param {Moment} m */
export function describe(m) {
  if (m.kind === 'message') return describeMessage(m.data)
  const lines = linesOf(m).map((l) => l.text)
  if (lines.length || m.kind !== 'log') return lines.join(' ')
  const entries = m.data.entries ?? []
  return entries.length ? `${m.data.node} writes ${range(entries[0].index, entries[entries.length - 1].index)} to its disk.` : `${m.data.node} drops the entries that its snapshot covers.`
}

/** Whether Back and Next stop at this moment.
 * @param {Moment} m */
export function isStep(m) {
  if (m.kind === 'message') return !isQuiet(m.data)
  return m.kind === 'log' || linesOf(m).length > 0
}
