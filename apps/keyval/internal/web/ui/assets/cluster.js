// @ts-check
// The cluster view: findings, members and recent elections.
import { call } from './api.js'
import { el, show } from './dom.js'
import { awaitsReplay, hasLeader } from './health.js'
import { absences, outageSpans } from './incidents.js'
import { confirmBackup } from './maintenance.js'
import { memberCard } from './member.js'
import { day, stamp } from './period.js'
import { hasRight } from './permissions.js'
import { count, duration, number, sentence, sortedById, time } from './text.js'

/** @import {Finding, Health, Member, Overview, Report} from './health.js' */
/** @import {Absence, Timeline} from './incidents.js' */

const refreshInterval = 30_000 // ms between reads of the timeline
const retryInterval = 5000 // the same, while it lacks an absence or the last election
const shownElections = 8

/** @param {HTMLElement} main */
export function open(main) {
  const closed = new AbortController()
  /** @type {Absence[]} */
  let absent = []
  /** @type {Timeline | undefined} */
  let timeline
  let readAt = 0
  show(main, el('h1.sr-only', null, 'Cluster'), el('p.muted', null, 'Loading…'))
  /**
   * Reads the outages, and when the missing members were last seen. Only a leader reports the latter, but the timeline has it too.
   * @param {Overview} o
   */
  const readTimeline = async (o) => {
    absent = absent.filter((a) => o.members.some((m) => m.id === a.node && !m.status))
    const led = witness(o)?.status?.leaderships?.filter((l) => l.leader).slice(0, shownElections) ?? []
    const complete = o.members.every((m) => m.status || absent.some((a) => a.node === m.id)) && (led.length === 0 || electionOf(timeline, led[0].term))
    if (Date.now() - readAt < (complete ? refreshInterval : retryInterval)) return
    readAt = Date.now()
    const since = Math.min(Date.parse(o.at), ...led.map((l) => Date.parse(l.since))) - day
    const read = await call(`/timeline?since=${stamp(since)}&points=1`, { signal: closed.signal }).catch(() => undefined) // the view then lacks these times
    if (!read) return
    timeline = read
    absent = absences(read).filter((a) => a.open)
  }
  return {
    close: () => closed.abort(),
    /** @param {Health} health */
    health(health) {
      if (health.last && !health.failure) void readTimeline(health.last)
      draw(main, health, absent, timeline)
    },
  }
}

/** The codes of the findings that all follow from members being down. */
const availability = new Set(['no-leader', 'no-answer', 'no-majority-to-spare'])

/**
 * @param {HTMLElement} main
 * @param {Health} health
 * @param {Absence[]} absent
 * @param {Timeline | undefined} timeline
 */
function draw(main, { verdict, last, before, failure, removed }, absent, timeline) {
  const all = failure ? [] : last?.findings ?? []
  // The verdict is about the first finding. Those that repeat it only add their remedy.
  const covered = all.filter((f) => (availability.has(all[0].code) ? availability.has(f.code) : !f.node && sentence(f.message) === verdict.title))
  show(main,
    el('div.stack', { 'data-key': 'cluster' },
      el('section', { class: `verdict ${verdict.grade}` },
        el('h1', null, verdict.title),
        verdict.text && el('p', null, verdict.text),
        remedies(covered),
        last && verdict.tryOthers && otherMembers(last),
      ),
      findings(all.filter((f) => !covered.includes(f))),
      last && !removed && el('div', { class: failure ? 'stack outdated' : 'stack' }, summary(last, before), members(last, absent), archives(last), leaderships(last, timeline)),
    ),
  )
}

const runbooks = 'docs/recovery.md'

/** Matches a command in a remedy, with its flags and placeholders. */
const command = /(keyval (?:members (?:remove|undrain|drain|lead) [^\s,;]+|(?:archive|cert|lease|log|quota) [a-z]+|backup|bench|doctor|events|export|members|recover|rejoin|secure|settings|status|usage)\b(?: (?:-[a-z-]+|[A-Z]+\b|\w+=\w+))*)/

/** @param {string} remedy */
const withCommands = (remedy) => remedy.split(command).map((part, i) => (i % 2 === 1 ? el('code', null, part) : part))

/** @param {Finding[]} all those that the verdict covers */
function remedies(all) {
  const line = (/** @type {string} */ remedy) => el('p', null, el('strong', null, 'What to do: '), withCommands(`${remedy}.`))
  const noLeader = all.find((f) => f.code === 'no-leader')
  const down = all.filter((f) => f.code === 'no-answer')
  if (!noLeader) return (down.length > 0 ? down : all).map((f) => line(f.remedy))
  const { message, remedy } = noLeader
  return [
    el('p', null, `${sentence(message.replace(/^no leader: /, ''))}.`),
    line(down.length === 0 || remedy.includes(runbooks) ? remedy : `${remedy}. The steps are in ${runbooks} in the manual`),
  ]
}

/**
 * Links to the pages of the other members. One that does not respond to this node may still respond to the
 * browser, unless it refuses connections.
 * @param {Overview} o
 */
export function otherMembers(o) {
  const stopped = (/** @type {Member} */ m) => o.members.some((r) => r.id === m.id && /refused/.test(r.error ?? ''))
  const others = sortedById(o.cluster.members).filter((m) => m.id !== o.node_id && m.http_addr && !stopped(m))
  if (others.length === 0) return null
  return el('p.row', null, 'Try another member: ', others.map((m) => el('a.button', { href: pageOf(o, m) }, m.id)))
}

/**
 * @param {Overview} o
 * @param {Member} m
 */
const pageOf = (o, m) => `${o.cluster.https ? 'https' : 'http'}://${m.http_addr}/ui/${location.hash}`

const grades = { critical: ['bad', 'Critical'], warning: ['warn', 'Warning'], note: ['', 'Note'] }

/** @param {Finding[]} all */
function findings(all) {
  if (all.length === 0) return null
  return el('section', { 'aria-label': 'Findings' },
    el('ul.findings', null, all.map((f) => {
      const [grade, name] = grades[f.severity]
      return el('li', { class: `notice ${grade}`, 'data-key': `${f.code} ${f.node ?? ''} ${f.message}` },
        el('p.row', null, el('span', { class: `badge ${grade}` }, name), f.node && el('strong', null, f.node), el('span', null, f.node ? f.message : sentence(f.message))),
        el('p.remedy', null, el('span.muted', null, 'What to do: '), withCommands(f.remedy)),
      )
    })),
  )
}

/**
 * @param {Overview} o
 * @param {Overview | undefined} before
 */
function summary(o, before) {
  const newest = (/** @type {Overview | undefined} */ of) => Math.max(0, ...(of?.members ?? []).map((m) => m.status?.revision ?? 0))
  const seconds = before ? (Date.parse(o.at) - Date.parse(before.at)) / 1000 : 0
  const rate = seconds > 0 ? Math.max(0, newest(o) - newest(before)) / seconds : 0
  const leader = o.members.find((m) => m.status?.node.state === 'leader')
  const term = Math.max(o.cluster.term, ...o.members.map((m) => m.status?.term ?? 0))
  const known = leader ?? o.members.find((m) => m.status && !awaitsReplay(m.status))
  const facts = [
    ['Leader', leader?.id ?? 'none'],
    ['Term', number(term)],
    ['Revision', known ? newest(o) : 'unknown'],
    ['Writes per second', rate > 0 && rate < 10 ? rate.toFixed(1) : number(Math.round(rate))],
    ['Keys', known?.status ? number(known.status.keys) : 'unknown'],
  ]
  return el('div.panel.row.summary', null,
    el('dl.facts.grow', null, facts.map(([name, value]) => el('div', null, el('dt', null, name), el('dd', null, value)))),
    (hasRight('backup') || hasRight('archive')) && hasLeader(o) && el('button', { type: 'button', onclick: confirmBackup }, 'Download a backup'),
  )
}

/** @param {Overview} o @param {Absence[]} absent */
function members(o, absent) {
  const newest = Math.max(0, ...o.members.map((m) => m.status?.commit_index ?? 0))
  return el('section', { 'aria-labelledby': 'members' },
    el('h2', { id: 'members' }, count(o.members.length, 'member')),
    el('ul.members', null, sortedById(o.cluster.members).map((m) => memberCard(o, m, newest, absent.find((a) => a.node === m.id)?.from))),
  )
}

/**
 * Lists the continuous backups, as the most current member knows them. Their problems are among the findings.
 * @param {Overview} o
 */
function archives(o) {
  const all = o.members.flatMap((m) => m.status ?? []).toSorted((a, b) => b.applied_index - a.applied_index)[0]?.archives
    ?.filter((a) => Date.parse(a.started) > 0)
  if (!all?.length) return null
  const ago = (/** @type {string} */ at) => `${duration(Math.max(0, Date.parse(o.at) - Date.parse(at)) / 1000)} ago`
  return el('section.panel', { 'aria-labelledby': 'archives' },
    el('header', null, el('h2', { id: 'archives' }, 'Continuous backup'), el('span.muted', null, 'reported once a minute')),
    el('div.scroll', { tabindex: '0', role: 'region', 'aria-label': 'Table of archives' }, el('table', null,
      el('thead', null, el('tr', null, ['Archive', 'Restorable from', 'To', 'Last gap ended', 'Verified'].map((name) => el('th', { scope: 'col' }, name)))),
      el('tbody', null, all.map((a) => el('tr', { 'data-key': a.name },
        el('th', { scope: 'row' }, a.name),
        a.verify_error ? verifiedCells(a.verify_error) : [
          el('td', null, a.from ? time(a.from) : 'nothing yet'),
          el('td', null, a.to && `${time(a.to)} (${ago(a.to)})`),
          el('td', null, a.last_gap && a.from && Date.parse(a.last_gap) > Date.parse(a.from) ? time(a.last_gap) : a.error ? 'unknown' : 'no gap'),
        ],
        el('td', null, a.verify_error && 'failed ', a.verified ? ago(a.verified) : 'never'),
      ))),
    )),
  )
}

/**
 * Shows what a failed verification could restore. The archiver's own range is no guide then: it only lists the objects.
 * @param {string} failure ends with the ranges, if the verification got that far; see Summary in package archive
 */
function verifiedCells(failure) {
  const ranges = [...failure.split('; it could restore ')[1]?.matchAll(/(\d\S+) to (\d[^\s,]+)/g) ?? []]
  if (ranges.length === 0) return [el('td', { colspan: 3 }, failure.includes('; nothing can be restored') ? 'nothing, when it was verified' : 'unknown, because the verification failed')]
  return [
    ...[1, 2].map((end) => el('td', null, ranges.map((range) => el('div', null, time(range[end]))))),
    el('td', null, ranges.length > 1 ? time(ranges[ranges.length - 1][1]) : 'unknown'),
  ]
}

/**
 * Returns the member with the longest uptime, which has seen the most elections.
 * @param {Overview} o
 */
const witness = (o) => o.members.reduce((/** @type {Report | undefined} */ a, m) => ((m.status?.uptime_seconds ?? -1) > (a?.status?.uptime_seconds ?? -1) ? m : a), undefined)

/** @param {Timeline | undefined} timeline @param {number} term */
const electionOf = (timeline, term) => timeline?.events.find((e) => e.kind === 'leader_elected' && e.term === term)

/**
 * Returns when a term's leader was first seen. A member that joined or started later learned of it only then, so the
 * time is exact only if the leader has recorded it, or a member that knew an earlier term.
 * @param {Overview} o
 * @param {Timeline | undefined} timeline
 * @param {import('./health.js').Leadership} leadership
 */
function electedAt(o, timeline, { leader, term }) {
  const recorded = electionOf(timeline, term)
  const accounts = o.members.flatMap(({ id, status }) => {
    const known = status?.leaderships?.filter((l) => l.leader) ?? []
    return known.filter((l) => l.term === term).map((l) => ({ at: l.since, exact: id === leader || known.some((other) => other.term < term) }))
  })
  if (recorded) accounts.push({ at: recorded.at, exact: recorded.seen_by.includes(leader) })
  return { at: Math.min(...accounts.map((a) => Date.parse(a.at))), exact: accounts.some((a) => a.exact) }
}

/**
 * Lists recent elections. A member notices the loss of a leader only after a timeout, so the outages come from the timeline.
 * @param {Overview} o
 * @param {Timeline | undefined} timeline
 */
function leaderships(o, timeline) {
  const by = witness(o)
  const all = by?.status?.leaderships ?? []
  const outages = timeline ? outageSpans(timeline) : []
  // A leader that was only paused has kept its term.
  const gaps = outages.filter((each) => !timeline?.events.some((e) => e.kind === 'node_paused' && e.until && e.until === each.until))
  const rows = all.flatMap((l, i) => {
    // A member that loses the leader and finds it again records its term twice.
    const sameTerm = (/** @type {typeof l} */ other) => other.leader && other.term === l.term
    if (all.findLastIndex(sameTerm) !== i) return []
    const newest = all.findIndex(sameTerm)
    const election = electionOf(timeline, l.term)
    const gap = election && outages.find((each) => each.until === election.at)
    const waited = gap ? (gap.at_most ? 'at most ' : '') + duration((gap.to - gap.from) / 1000) : ''
    const lost = gaps.find((each) => each.from > Date.parse(all[newest].since))?.from ?? Infinity
    const until = newest > 0 ? Math.min(lost, Date.parse(all[newest - 1].since)) : Date.parse(o.at)
    const { at, exact } = electedAt(o, timeline, l)
    return [el('tr', { 'data-key': `${l.term} ${l.leader}` },
      el('th', { scope: 'row' }, l.leader), el('td.number', null, number(l.term)), el('td', null, !exact && 'before ', time(at)),
      el('td', null, !exact && 'at least ', duration((until - at) / 1000), newest === 0 && ' so far'),
      el('td', null, waited),
    )]
  })
  if (rows.length === 0 || !by) return null
  return el('section.panel', { 'aria-labelledby': 'elections' },
    el('header', null, el('h2', { id: 'elections' }, 'Recent elections'), el('span.muted', null, `as seen by ${by.id}`)),
    el('div.scroll', { tabindex: '0', role: 'region', 'aria-label': 'Table of elections' }, el('table', null,
      el('thead', null, el('tr', null, ['Leader', 'Term', 'Elected', 'Duration', 'Time without a leader'].map((name) => el('th', { scope: 'col', class: name === 'Term' && 'number' }, name)))),
      el('tbody', null, rows.slice(0, shownElections)),
    )),
  )
}
