// @ts-check
// Tells what happened in words: incidents, which it derives from outages and events, and the events themselves.
import { fromText, oneLine } from './bytes.js'
import { el } from './dom.js'
import { between, minute, overlaps, second, spanText } from './period.js'
import { isUnrestricted } from './permissions.js'
import { count, duration, sentence, time } from './text.js'

/** @import {Span} from './period.js' */
/**
 * The response to GET /timeline, and its parts.
 * @typedef {{at: string, until?: string, kind: string, severity: 'critical' | 'warning' | 'note', node?: string, message: string,
 *   seen_by: string[], user?: string, subject?: string, reason?: string, new?: string, count?: number, term?: number}} Event
 * @typedef {{since: string, until?: string, at_most?: boolean, nodes: string[] | null, refused: number, failed: number, message: string}} Outage
 * @typedef {{at: string, seconds: number, writes: number, incomplete?: boolean, refused: number, failed: number, p50_ms?: number, p99_ms?: number,
 *   lag_entries: number, disk_bytes: number, memory_bytes: number}} Point
 * @typedef {{id: string, error?: string, warning?: string, begins?: string, points: Point[] | null}} Member
 * @typedef {{node_id: string, at: string, since: string, until: string, step_seconds: number, outages: Outage[], events: Event[], omitted_events?: number,
 *   points: Point[] | null, members: Member[], hidden?: string[]}} Timeline
 */
/**
 * @typedef {Span & {open: boolean, node: string, cause: Event, planned?: boolean}} Absence a time in which a member was down; open if it
 *   has not ended, and planned if the member was stopped on request
 * @typedef {{now: string[], events: Event[]}} Drains the members that are drained now, and the events that tell when that changed
 * @typedef {Span & {open: boolean, subject: string, grade: 'bad' | 'warn' | 'note', crash?: boolean, title: string, text: string}} Incident
 */

/** @param {Event} event @returns {Span} */
export const spanOf = ({ at, until }) => ({ from: Date.parse(at), to: Date.parse(until ?? at) })

/** @param {Timeline} timeline */
export const outageSpans = ({ outages, at }) => outages.map((o) => ({ ...o, from: Date.parse(o.since), to: Date.parse(o.until ?? at), open: !o.until }))

const leaves = new Set(['member_silent', 'node_crashed', 'node_stopped', 'sync_failed'])
const returns = new Set(['member_back', 'node_started', 'member_joined', 'member_removed', 'leader_elected'])

/**
 * Reports whether a member was drained at a time.
 * @param {Drains} drains
 * @param {string} node
 * @param {number} at
 */
function wasDrained({ now, events }, node, at) {
  const begins = (/** @type {Event} */ e) => e.kind === 'member_changed' && e.subject === 'drained' && e.new === 'on'
  const ends = (/** @type {Event} */ e) => e.kind === 'member_changed' && e.subject === 'drained' && e.new === 'off'
  const changes = events.filter((e) => e.node === node && (begins(e) || ends(e) || e.kind === 'member_removed')).sort((a, b) => Date.parse(a.at) - Date.parse(b.at))
  if (changes.length === 0) return now.includes(node)
  const last = changes.findLast((e) => Date.parse(e.at) <= at)
  return last ? begins(last) : ends(changes[0])
}

/**
 * Returns the times in which members were down or could not be reached.
 * @param {Timeline} timeline
 * @param {Drains} [drained] drained members are expected to stop, which their own records can confirm only while they are up
 * @returns {Absence[]}
 */
export function absences(timeline, drained = { now: [], events: [] }) {
  const { events, members, at } = timeline
  const outages = outageSpans(timeline)
  // A member that was cut off blames all others. The outage names the members that were really away,
  // and so does the loss of a leader that kept leading.
  const cutOff = [...outages, ...events.filter((e) => e.kind === 'leader_lost' && e.until).map((e) => ({ ...spanOf(e), nodes: e.seen_by }))]
  const mistaken = (/** @type {Event} */ e) => e.kind === 'member_silent' &&
    cutOff.some((o) => overlaps(widened(o, second), spanOf(e)) && !o.nodes?.includes(e.node ?? '') && e.seen_by.every((id) => o.nodes?.includes(id)))
  // A node that exits before it has joined, for example because it was refused, is not missed.
  const beforeJoin = (/** @type {Event} */ e) => (e.kind === 'node_stopped' || e.kind === 'node_crashed') &&
    events.slice(events.indexOf(e)).find((later) => later.node === e.node && (later.kind === 'member_joined' || later.kind === 'member_removed'))?.kind === 'member_joined'
  /** @type {Absence[]} */
  const all = []
  for (const event of events.filter((e) => !mistaken(e) && !beforeJoin(e))) {
    const { node = '', kind } = event
    const { from, to } = spanOf(event)
    const last = all.findLast((a) => a.node === node)
    if (returns.has(kind) && last?.open) Object.assign(last, { to: from, open: false })
    if (!leaves.has(kind) && kind !== 'node_paused') continue
    if (!last || (!last.open && from > last.to)) all.push({ node, from, to, open: !event.until, cause: event })
    else if (last.cause.kind === 'member_silent') last.cause = event // the member's own record is more exact
  }
  // If a member answers, it is back, even though the record of its return is missing.
  const missing = (/** @type {string} */ id) => members.some((m) => m.id === id && m.error)
  // Silence begins at the last contact, which may be just before the drain.
  const expected = (/** @type {Absence} */ a) => a.cause.kind === 'member_silent' && wasDrained(drained, a.node, a.from + second) &&
    (!a.open || wasDrained(drained, a.node, Infinity))
  return all.filter((a) => !a.open || missing(a.node))
    .map((a) => ({ ...a, to: a.open ? Date.parse(at) : a.to, planned: a.cause.severity === 'note' || expected(a) }))
}

/** @param {Span} span @param {number} margin */
const widened = ({ from, to }, margin) => ({ from: from - margin, to: to + margin })

/** @param {Span} span */
const lengthOf = ({ from, to }) => duration((to - from) / second)

/** @param {string} text */
const statement = (text) => text.replace(/[^.]$/, '$&.')

/** @param {Event[]} events */
function lostWrites(events) {
  const sum = (/** @type {string} */ kind) => events.filter((e) => e.kind === kind).reduce((n, e) => n + (e.count ?? 0), 0)
  const [refused, failed] = [sum('writes_refused'), sum('writes_failed')]
  return [refused > 0 && `${count(refused, 'write attempt was', 'write attempts were')} rejected`, failed > 0 && `${count(failed, 'write attempt')} failed`].filter(Boolean).join(', and ')
}

/** An absence that exceeds an outage by no more than this is no incident of its own. */
const explainedBy = 10 * second
/** An outage up to this length is the normal replacement of a leader, which clients outlast by retrying. */
const failover = 5 * second

/**
 * Returns the outages, and the unplanned absences and lost writes that no outage explains.
 * @param {Timeline} timeline
 * @param {Drains} drained
 * @returns {Incident[]}
 */
function incidents(timeline, drained) {
  const outages = outageSpans(timeline)
  const losses = timeline.events.filter((e) => e.kind === 'writes_refused' || e.kind === 'writes_failed')
  const during = (/** @type {Span} */ span) => losses.filter((e) => overlaps(spanOf(e), widened(span, 2 * second)))
  // The members that do not answer may have a leader of their own.
  const where = 2 * timeline.members.filter((m) => m.error).length > timeline.members.length ? ` on ${timeline.node_id}` : ''
  const absent = absences(timeline, drained)
  const crashed = (/** @type {Absence} */ a) => a.cause.kind === 'node_crashed' || a.cause.kind === 'sync_failed'
  /** @type {Incident[]} */
  const all = outages.map((o) => {
    const away = absent.filter((a) => overlaps(a, o))
    const incident = { from: o.from, to: o.to, open: o.open, subject: 'outage', crash: away.some(crashed), text: o.message }
    // An outage that began well before the stops has another cause.
    const stopped = timeline.members.every((m) => away.some((a) => a.node === m.id && a.planned && a.from <= o.from + explainedBy))
    if (stopped && !o.open && !incident.crash) return { ...incident, grade: 'note', title: `The cluster was stopped on request for ${lengthOf(o)}` }
    const brief = !o.open && o.to - o.from <= failover
    const removed = timeline.events.find((e) => e.kind === 'leader_lost' && e.reason === 'removed' && o.nodes?.includes(e.node ?? '') && overlaps(spanOf(e), widened(o, second)))
    if (removed && !o.open && o.nodes?.length === 1) return { ...incident, grade: brief ? 'note' : 'warn', title: `The leader ${removed.node} was removed, and writes paused for ${lengthOf(o)}` }
    const title = o.open ? `Writes have been unavailable${where} for` : brief && timeline.members.length > 1 && (o.nodes?.length ?? 0) <= 1 ? 'A failover took' : 'Writes were unavailable for'
    return { ...incident, grade: brief ? 'warn' : 'bad', title: `${title} ${o.at_most ? 'at most ' : ''}${lengthOf(o)}` }
  })
  for (const a of absent.filter((each) => !each.planned)) {
    if (outages.some((o) => o.nodes?.includes(a.node) && o.from - explainedBy <= a.from && a.to <= o.to + explainedBy)) continue
    const state = a.cause.kind === 'member_silent' ? 'unreachable' : a.cause.kind === 'node_paused' ? 'paused' : 'down'
    const lost = lostWrites(during(a))
    const known = timeline.members.every((m) => !m.error || m.id === a.node)
    const effect = outages.some((o) => overlaps(o, a)) ? ''
      : known ? `The cluster kept a leader. ${lost || 'The other members rejected no writes'}.`
        : `Not all members answer${lost ? `. At least ${lost}` : ', so the effect is unknown'}.`
    const title = `${a.node} ${a.open ? 'has been' : 'was'} ${state} for ${lengthOf(a)}`
    all.push({ from: a.from, to: a.to, open: a.open, subject: `member ${a.node}`, grade: 'warn', crash: crashed(a), title, text: `${statement(a.cause.message)} ${effect}` })
  }
  const explained = new Set(all.flatMap(during))
  for (const burst of bursts(losses.filter((e) => !explained.has(e)))) {
    const text = burst.events.slice(0, 3).map((e) => statement(e.message)).join(' ') + (burst.events.length > 3 ? ' The events list the others.' : '')
    all.push({ ...burst, open: false, subject: 'writes', grade: 'warn', title: lostWrites(burst.events), text })
  }
  return all
}

/**
 * Returns the incidents of a period, and those of the last day outside it.
 * @param {Timeline | undefined} period
 * @param {Timeline | undefined} lastDay
 * @param {Drains} drained
 */
export function recentIncidents(period, lastDay, drained) {
  const [inPeriod, inDay] = [period, lastDay].map((timeline) => (timeline ? incidents(timeline, drained) : []))
  if (!period) return inDay
  const same = (/** @type {Incident} */ a, /** @type {Incident} */ b) => a.subject === b.subject && overlaps(a, b)
  // An incident that crosses an edge of the period is in both. Only the day has all its events, but the period is
  // read more often, and has the current length of an outage.
  const outside = inDay.filter((i) => i.from < Date.parse(period.since) || i.to > Date.parse(period.until) && period.until !== period.at)
    .map((i) => (i.open && i.subject === 'outage' && inPeriod.find((p) => same(p, i))) || i)
  return [...outside, ...inPeriod.filter((i) => !outside.some((o) => same(o, i)))]
}

/**
 * Merges events that are less than a minute apart.
 * @param {Event[]} events oldest first
 */
function bursts(events) {
  /** @type {(Span & {events: Event[]})[]} */
  const all = []
  for (const event of events) {
    const [span, last] = [spanOf(event), all.at(-1)]
    if (!last || span.from > last.to + minute) all.push({ ...span, events: [event] })
    else Object.assign(last, { to: Math.max(last.to, span.to), events: [...last.events, event] })
  }
  return all
}

/**
 * Returns the span to examine for an incident. A cause precedes its effect, so it starts earlier.
 * @param {Span} incident
 */
const surroundings = ({ from, to }) => between(from - 5 * minute, to + 10 * second)

const shownIncidents = 3
const maxIncidents = 50

/**
 * Lists incidents: those that go on, then long outages, crashes, the others, and requested stops, each newest first.
 * @param {Incident[]} all
 * @param {(span: Span) => string} address of the timeline with a span selected
 * @param {() => void} followed is called when the user follows such a link
 */
export function incidentList(all, address, followed) {
  if (all.length === 0) return null
  const rank = (/** @type {Incident} */ i) => Number(i.open) * 4 + { bad: 3, warn: i.crash ? 2 : 1, note: 0 }[i.grade]
  const items = all.toSorted((a, b) => rank(b) - rank(a) || b.from - a.from).slice(0, maxIncidents).map((i) => el('li', { class: `notice incident ${i.grade}`, 'data-key': `${i.subject} ${i.from}` },
    el('div.grow', null,
      el('p.row', null, el('strong', null, i.title), el('span.number', null, i.open ? `since ${time(i.from)}` : spanText(i))),
      el('p', null, i.text)),
    el('a.button', { href: address(surroundings(i)), onclick: followed }, 'What changed?')))
  return el('section.incidents', { 'aria-label': 'Incidents' }, el('ul', null, items.slice(0, shownIncidents)),
    items.length > shownIncidents && el('details', null, el('summary', null, count(all.length - shownIncidents, 'more incident')), el('ul', null, items.slice(shownIncidents))))
}

/** @param {Event} event */
export function eventText({ message, user }) {
  return oneLine(fromText(user ? `${message}, by ${user}` : message))
}

/**
 * Lists the events of a span, newest first.
 * @param {Timeline} timeline
 * @param {Span} span
 * @param {number} limit
 * @param {() => void} showMore
 */
export function eventList({ events, omitted_events: omitted = 0, hidden }, span, limit, showMore) {
  const all = events.filter((e) => overlaps(spanOf(e), span)).reverse()
  return [
    all.length === 0 && el('p.empty', null, 'No events in this time.'),
    el('ol.events', { 'data-key': 'events' }, all.slice(0, limit).map((e) => el('li', { class: e.severity },
      el('time.muted.number', { datetime: e.at }, time(e.at)),
      el('span', null, e.severity !== 'note' && el('span.sr-only', null, `${sentence(e.severity)}: `), eventText(e))))),
    all.length > limit && el('p.more', null, el('button', { type: 'button', onclick: showMore }, 'Show more events')),
    (omitted > 0 || hidden?.includes('access')) && el('footer.muted', null,
      omitted > 0 && el('p', null, `${count(omitted, 'older event is', 'older events are')} not shown. Zoom in to see them.`),
      hidden?.includes('access') && el('p', null, isUnrestricted() ? 'Events about users and roles are hidden until this node is up to date.'
        : 'Events about users and roles require the root role.')),
  ]
}
