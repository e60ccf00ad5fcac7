// @ts-check
// The timeline view: incidents in words, charts and events on one time axis, and the keys that changed in a selected time.
import { messageOf } from './api.js'
import { brush, momentLength } from './brush.js'
import { shortName } from './bytes.js'
import { changeList, isNarrow } from './changes.js'
import { backdrop, band, markerLegend, percent, tracks } from './charts.js'
import { otherMembers } from './cluster.js'
import { el, show, svg } from './dom.js'
import { eventList, eventText, incidentList, recentIncidents, spanOf } from './incidents.js'
import { between, day, hour, minute, overlaps, parsePlace, periodOf, second, spanText, timelineAddress, validLength } from './period.js'
import { writableIn } from './permissions.js'
import { count, duration, sortedById, time } from './text.js'
import { loader, readTimeline } from './timelinedata.js'

/** @import {Health} from './health.js' */
/** @import {Place, Span} from './period.js' */
/** @import {State} from './timelinedata.js' */

const lengths = /** @type {const} */ ([['15 min', 15 * minute], ['1 hour', hour], ['6 hours', 6 * hour], ['1 day', day], ['1 week', 7 * day]])
const eventsPerPage = 12
/** The default period is the shortest of these that holds all records, so that they fill the charts of a new cluster. */
const defaultLengths = [minute, 2 * minute, 5 * minute, 15 * minute, 30 * minute]

/** @param {HTMLElement} main */
export function open(main) {
  const closed = new AbortController()
  /** @type {State} */
  const state = { place: parsePlace('', hour), skew: 0, now: Date.now(), events: eventsPerPage }
  const period = () => periodOf(state.place, state.now)
  let recordsBegin = -Infinity
  let fitted = true // whether the user has left the period to the page
  const defaultLength = () => defaultLengths.find((length) => Date.now() + state.skew - length < recordsBegin) ?? hour
  const address = (/** @type {Partial<Place>} */ change) => {
    const next = { ...state.place, ...change }
    return timelineAddress(fitted && !change.length && !next.selection && !next.end ? { ...next, length: undefined } : next)
  }
  const visit = (/** @type {Partial<Place>} */ change) => { location.hash = address(change) }

  const [top, controls, rows, caption, events] = ['div.stack', 'header', 'div', 'div.caption', 'div'].map((tag) => el(tag))
  const [behind, inFront] = [0, 1].map(() => svg('svg', { class: 'layer', 'aria-hidden': 'true' }))
  const area = el('div.layer.brush', { tabindex: '0', role: 'slider', 'aria-label': 'Selected time', 'aria-describedby': 'keys-help', 'aria-valuemin': 0, 'aria-valuemax': 100 })
  const tooltip = el('div.layer.tooltip', { 'aria-hidden': 'true' })
  const plots = el('div.tracks', null, behind, rows, inFront, tooltip, area)
  const selected = el('div.row.selected')
  const keysPanel = el('section.panel.changes', { 'aria-labelledby': 'changes' })
  const charts = el('section.panel', { 'aria-label': 'Charts' }, controls, plots, caption)
  const eventsPanel = el('section.panel', { 'aria-labelledby': 'events' }, el('header', null, el('h2', { id: 'events' }, 'Events')), events)
  show(main, el('div.stack.timeline', null, top, charts, selected, el('div.details', null, keysPanel, eventsPanel)))

  const drawCharts = () => {
    const { timeline, hover, place } = state
    const [shown, selection] = [period(), state.draft ?? place.selection]
    plots.hidden = !timeline
    show(caption, ...captionView(state, shown))
    if (!timeline) return
    const focus = state.draft ?? (hover ? { from: hover, to: hover } : selection ?? shown)
    const scene = {
      timeline, period: shown, focus, member: place.member, groups: state.inPeriod?.groups ?? [], drained: drainedIn(state), unused: isUnused(state),
      choose: (/** @type {string} */ member) => visit({ member }),
    }
    show(behind, backdrop(scene))
    show(rows, tracks(scene))
    show(inFront, selection && band('selection', shown, selection), hover && svg('line', { class: 'cursor', x1: `${percent(shown, hover)}%`, x2: `${percent(shown, hover)}%`, y2: '100%' }))
    show(tooltip, !!hover && tooltipView(state, hover, rows))
    tooltip.style.setProperty('--at', `${percent(shown, hover ?? shown.from)}%`)
    tooltip.classList.toggle('left', percent(shown, hover ?? shown.from) > 50)
    area.setAttribute('aria-valuenow', String(Math.max(0, Math.min(100, Math.round(percent(shown, selection?.from ?? shown.to))))))
    area.setAttribute('aria-valuetext', selection ? spanText(selection) : 'nothing selected')
  }
  /** @param {Span} span */
  const examine = ({ from, to }) => address(zoomedTo(between(recordsBegin < to ? Math.max(from, recordsBegin) : from, to)))
  const draw = () => {
    const { place, timeline } = state
    const span = place.selection ?? period()
    show(top, ...summaryView(state, examine, () => (isNarrow() ? selected : charts).scrollIntoView()))
    show(controls, ...controlsView(state, visit))
    drawCharts()
    show(selected, ...selectionView(place, span, visit), el('button.to-events', { type: 'button', onclick: () => eventsPanel.scrollIntoView() }, 'Events'))
    keys.show(place.prefix, span, place.selection ? state.inSelection : state.inPeriod)
    show(events, ...timeline ? eventList(timeline, span, state.events, () => { state.events *= 4; draw() }) : [el('p.empty', null, state.failure ? 'Not available.' : 'Loading…')])
  }

  const load = loader(state, draw, closed.signal)
  // Nothing is loaded until the node's time is known.
  const ready = readTimeline(state, 'local=true&points=1&limit=1', closed.signal)
    .then(({ members }) => { recordsBegin = Date.parse(members[0].begins ?? '') || -Infinity }, () => {})
  const widen = () => {
    const { from, to } = state.place.selection ?? period()
    visit(zoomedTo(between(from - Math.max(3 * (to - from), 5 * minute), to)))
  }
  const keys = changeList(keysPanel, { address: (prefix) => address({ prefix }), widen, reload: () => load(true) }, closed.signal)
  brush(area, {
    period,
    selection: () => state.draft ?? state.place.selection,
    marks: () => marks(state).map((m) => m.from),
    hover: (at) => { state.hover = at; drawCharts() },
    draft: (span) => { state.draft = span; state.hover = undefined; drawCharts() },
    select: (selection) => {
      const { live, to } = period()
      const next = address({ selection, end: live ? undefined : to })
      if (next !== location.hash) location.hash = next
      else state.draft = undefined
    },
  })

  draw()
  return {
    /** @param {string} rest the part of the address after #/timeline */
    async go(rest) {
      await ready
      if (closed.signal.aborted) return
      const place = parsePlace(rest, defaultLength())
      fitted = !/[?&](range|from|end)=/.test(rest)
      Object.assign(state, { place, draft: undefined, events: eventsPerPage })
      load()
      draw()
    },
    /** @param {Health} health */
    health(health) {
      state.health = health
      if (fitted && state.timeline && state.place.length < defaultLength()) state.place = { ...state.place, length: defaultLength() }
      if (state.timeline) load()
      draw()
    },
    close: () => closed.abort(),
  }
}

/**
 * Returns the change of place that selects a span, and lets it fill most of the charts.
 * @param {Span} selection
 * @returns {Partial<Place>}
 */
function zoomedTo(selection) {
  const length = validLength(1.25 * (selection.to - selection.from))
  return { selection, length, end: Math.round((selection.from + selection.to + length) / 2 / second) * second }
}

/** @param {State} state */
const drainedIn = ({ drained = [], timeline, lastDay }) => ({
  now: drained,
  events: [lastDay, timeline].flatMap((t) => t?.events ?? []), // a drain may precede the period
})

/**
 * Reports whether no client has written a key or tried to.
 * @param {State} state
 */
const isUnused = ({ health, timeline }) => Boolean(health?.last?.members.every((m) => m.status?.revision === 0)) && !timeline?.points?.some((p) => p.writes + p.refused + p.failed > 0)

/**
 * Repeats the readouts of the charts next to the pointer, with the events there.
 * @param {State} state
 * @param {number} at
 * @param {HTMLElement} rows the tracks
 */
function tooltipView(state, at, rows) {
  const reach = momentLength(periodOf(state.place, state.now)) / 2
  const near = marks(state).filter((m) => overlaps(m, { from: at - reach, to: at + reach }))
  const readout = (/** @type {Element} */ chart) => [...chart.querySelector('.readout')?.childNodes ?? []].map((part) => part.textContent).join(', ').replace(',  on', ' on')
  return el('div.panel', null, el('strong', null, time(at)),
    near.slice(0, 3).map((m) => el('p', null, m.text())), near.length > 3 && el('p', null, `and ${near.length - 3} more`),
    [...rows.querySelectorAll('.chart')].map((chart) => el('p.muted', null, `${chart.querySelector('.label span')?.textContent}: ${readout(chart)}`)))
}

/**
 * Returns the events and the changes of quiet keys in the period.
 * @param {State} state
 */
function marks({ timeline, inPeriod }) {
  const changes = inPeriod?.groups.filter((g) => !g.busy).flatMap((g) => g.changes) ?? []
  return [
    ...changes.flatMap(({ at, key, after }) => (at ? { from: at, to: at, text: () => `${shortName(key)} was ${after ? 'written' : 'deleted'}` } : [])),
    ...timeline?.events.map((e) => ({ ...spanOf(e), text: () => eventText(e) })) ?? [],
  ]
}

/**
 * Shows the present health, and the incidents of the period and of the last day.
 * @param {State} state
 * @param {(span: Span) => string} address
 * @param {() => void} followed
 */
function summaryView(state, address, followed) {
  const { health, timeline, lastDay } = state
  const all = recentIncidents(timeline, lastDay, drainedIn(state)).filter((i) => !i.open || !health?.removed) // a removed node misses the others
  const verdict = health?.verdict
  const troubled = verdict && verdict.grade !== 'good'
  return [
    el('div', { class: troubled ? `row verdict ${verdict.grade}` : 'row calm' },
      el('div.grow', null,
        el('h1', null, verdict?.title ?? 'Timeline'),
        troubled ? verdict.text && el('p', null, verdict.text) : lastDay && el('p.muted', null, all.length > 0 ? `${count(all.length, 'recent incident')}:` : calmText(lastDay)),
        troubled && verdict.tryOthers && health.last && otherMembers(health.last)),
      troubled && el('a.button', { href: '#/cluster' }, 'Details')),
    incidentList(all, address, followed),
    !troubled && isUnused(state) && writableIn('').length > 0 && el('p.notice.row', null,
      el('span.grow', null, 'There are no keys yet. Create one here, or run ', el('code', null, 'keyval put greeting hello'), '. This page then shows each change, and can revert it.'),
      el('a.button', { href: '#/keys' }, 'Open Keys')),
  ]
}

/** @param {import('./incidents.js').Timeline} lastDay */
function calmText({ members, since }) {
  const begins = Math.min(...members.flatMap((m) => (m.begins ? Date.parse(m.begins) : [])))
  return Number.isFinite(begins) && begins > Date.parse(since) ? `No incidents since the records began at ${time(begins)}.` : 'No incidents in the last 24 hours.'
}

/**
 * @param {State} state
 * @param {(change: Partial<Place>) => void} visit
 */
function controlsView({ place, now, failure }, visit) {
  const { to, live } = periodOf(place, now)
  const move = (/** @type {number} */ by) => visit({ end: to + by < now ? Math.round((to + by) / second) * second : undefined, selection: undefined })
  const resize = (/** @type {number} */ length) => visit({ length, end: undefined, ...!place.selection && !live && { end: to } })
  return [
    el('div.segments', { role: 'group', 'aria-label': 'Length of the period' }, lengths.map(([label, length]) =>
      el('button', { type: 'button', 'aria-pressed': String(length === place.length), onclick: () => resize(length) }, label))),
    el('span.grow'),
    live && !failure && el('span.badge.good', null, 'Live'),
    el('div.segments', { role: 'group', 'aria-label': 'Move the period', 'data-key': 'move' },
      el('button', { type: 'button', onclick: () => move(-place.length / 2) }, 'Earlier'),
      el('button', { type: 'button', disabled: live, onclick: () => move(place.length / 2) }, 'Later'),
      el('button', { type: 'button', disabled: live, onclick: () => move(Infinity) }, 'Now')),
  ]
}

/**
 * Explains the charts, and says what they lack.
 * @param {State} state
 * @param {Span} period
 */
function captionView(state, period) {
  const { timeline, failure, draft, now, place } = state
  const problem = !!failure && el('p.notice.warn', null, `${timeline ? `The charts end at ${time(now)}` : 'Cannot read the timeline'}: ${messageOf(failure)}.`)
  if (!timeline) return [problem || el('p.empty', null, 'Loading…')]
  const metrics = timeline.hidden?.includes('figures') ? 'Charts of writes, latency, lag, disk and memory require the metrics permission.'
    : timeline.members.some((m) => m.id === place.member) ? `The metrics are only those of ${place.member}. A leader records the lag of the slowest member.`
      : period.from < now - day - hour && 'Members keep metrics for a day.'
  return [
    markerLegend(),
    el('p.pointed', null, draft ? spanText(draft) : el('span.muted', null, 'Click or drag to select a time.',
      el('span.keys-help', { id: 'keys-help' }, ' Arrow keys move it, with Shift they extend it, and Page Up and Down jump between events.'))),
    problem,
    metrics && el('p.muted', null, metrics),
    ...sortedById(timeline.members).filter((m) => m.error || m.warning).map((m) =>
      el('p.muted', null, m.error ? `The records of ${m.id} are missing: ${m.error}.` : `${m.id} cannot save its records: ${m.warning}.`)),
  ]
}

/**
 * @param {Place} place
 * @param {Span} span
 * @param {(change: Partial<Place>) => void} visit
 */
function selectionView({ selection }, span, visit) {
  const length = span.to - span.from
  return [
    el('h2.number', null, spanText(span)),
    el('span.muted.grow', null, selection ? `${duration(length / second)} selected` : 'the whole period'),
    selection && el('button', { type: 'button', onclick: () => visit(zoomedTo(selection)) }, 'Zoom in'),
    selection && el('button', { type: 'button', onclick: () => visit({ selection: undefined }) }, 'Clear selection'),
  ]
}
