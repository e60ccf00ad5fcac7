// @ts-check
// Draws members, events, changed keys and metrics as tracks on one time axis. Positions are percentages, so the
// tracks fit any width without being drawn again.
import { el, svg } from './dom.js'
import { absences, outageSpans, spanOf } from './incidents.js'
import { clamp, overlaps, second, ticks } from './period.js'
import { count, duration, latency, number, size, sortedById } from './text.js'

/** @import {Children} from './dom.js' */
/** @import {Group} from './history.js' */
/** @import {Absence, Drains, Event, Member, Point, Timeline} from './incidents.js' */
/** @import {Span} from './period.js' */
/**
 * What to draw. The readouts summarize focus. If member is not empty, the metrics are only that member's. Unused means
 * that no key was ever written.
 * @typedef {{timeline: Timeline, period: Span, focus: Span, member: string, groups: Group[], drained: Drains, unused: boolean,
 *   choose: (member: string) => void}} Scene
 * @typedef {Point & Span} Step
 */

const colors = 6 // of members, as in the style sheet

/** @param {Span} period @param {number} at */
export const percent = ({ from, to }, at) => Number((100 * (at - from) / (to - from)).toFixed(2))

/**
 * Draws a span over the full height.
 * @param {string} className
 * @param {Span} period
 * @param {Span} span
 */
export function band(className, period, span) {
  if (!overlaps(period, span)) return null
  const [left, right] = [span.from, span.to].map((at) => clamp(percent(period, at), 0, 100))
  return svg('rect', { class: className, x: `${left}%`, width: `${Math.max(right - left, 0.15).toFixed(2)}%`, height: '100%' })
}

/**
 * @param {Point[] | null} points
 * @param {Timeline} timeline
 * @returns {Step[]}
 */
const steps = (points, timeline) => (points ?? []).map((p) => ({ ...p, from: Date.parse(p.at), to: Date.parse(p.at) + timeline.step_seconds * second }))

/** @param {Step[]} all @param {Span} span */
const within = (all, { from, to }) => all.filter((s) => s.from <= to && from < s.to)

/** @param {Step[]} all @param {(step: Step) => number | undefined} value */
const highest = (all, value) => all.reduce((most, s) => Math.max(most, value(s) ?? 0), 0)

/** @param {Step[]} all @param {(step: Step) => number} value */
const total = (all, value) => all.reduce((sum, s) => sum + value(s), 0)

/**
 * Rounds the top of a scale up.
 * @param {number} most
 * @param {number} [base] 1024 for bytes
 */
function scaleFor(most, base = 1000) {
  if (most <= 0) return 1
  const unit = base ** Math.floor(Math.log(most) / Math.log(base))
  const power = 10 ** Math.floor(Math.log10(most / unit))
  return unit * Math.min(base, power * ([1, 2, 3, 4, 5, 6, 8].find((n) => n * power * unit >= most) ?? 10))
}

/**
 * Draws values as steps, and leaves a gap where one is missing.
 * @param {string} className "area" fills the shape
 * @param {Span} period
 * @param {Step[]} all
 * @param {(step: Step) => number | undefined} height from 0 to 1
 */
function curve(className, period, all, height) {
  const filled = className.startsWith('area')
  let path = ''
  let end = 0
  for (const step of all) {
    const value = height(step)
    if (value === undefined) continue
    const [x, y] = [percent(period, step.from), (100 - 98 * value).toFixed(1)]
    if (step.from !== end) path += filled ? `${path && 'V100'}M${x} 100` : `M${x} ${y}`
    path += `V${y}H${percent(period, step.to)}`
    end = step.to
  }
  return svg('path', { class: className, d: filled && path ? `${path}V100` : path })
}

/**
 * @param {string} className
 * @param {Children} label
 * @param {Children} plot
 * @param {Children} readout
 */
const track = (className, label, plot, readout, key = '') => el('div', { class: `track ${className}`, 'data-key': key || null },
  el('div.label', null, label), svg('svg', { class: 'plot', 'aria-hidden': 'true' }, plot), el('div.readout', null, readout))

/**
 * @param {string} className
 * @param {string} title
 * @param {string} top the value at the top of the scale
 * @param {Element[]} curves
 * @param {Children} readout
 */
const chart = (className, title, top, curves, readout) => track(`chart ${className}`, [el('span', null, title), el('span.scale', { 'aria-hidden': 'true' }, `0–${top}`)],
  svg('svg', { viewBox: '0 0 100 100', preserveAspectRatio: 'none' }, curves), readout)

/** @param {string} className @param {string} text */
const legend = (className, text) => el('span', { class: `legend ${className}` }, text)

/** @param {number} rate */
const perSecond = (rate) => `${rate < 10 ? Number(rate.toPrecision(2)) : number(Math.round(rate))}/s`

/**
 * Reports whether the number of writes is unknown, because the records of the leader are missing.
 * @param {Step} step
 */
const isUnknown = (step) => Boolean(step.incomplete) && step.writes === 0

/** @param {Scene} scene @param {Step[]} all */
function writes({ period, focus, timeline }, all) {
  // The step that has just begun would exaggerate a single write.
  const rate = (/** @type {Step} */ s, /** @type {number} */ n) => n / Math.max(s.seconds, Math.min(timeline.step_seconds, 2))
  const top = scaleFor(Math.max(1, highest(all, (s) => rate(s, s.writes + s.refused + s.failed))))
  // A few lost writes among thousands must stay visible.
  const share = (/** @type {Step} */ s, /** @type {number} */ n) => (n > 0 ? Math.max(rate(s, n) / top, 0.06) : 0)
  const done = (/** @type {Step} */ s) => Math.min(rate(s, s.writes) / top, 1 - share(s, s.refused) - share(s, s.failed))
  const known = (/** @type {Step} */ s) => (isUnknown(s) ? undefined : done(s))
  const seen = within(all, focus)
  const counted = seen.filter((s) => !isUnknown(s))
  const written = total(counted, (s) => s.writes)
  return chart('tall', 'Writes', perSecond(top), [
    curve('area failed', period, all, (s) => (s.failed > 0 ? done(s) + share(s, s.refused) + share(s, s.failed) : undefined)),
    curve('area refused', period, all, (s) => (s.refused > 0 ? done(s) + share(s, s.refused) : undefined)),
    curve('area written', period, all, known),
    curve('line written', period, all, known),
  ], seen.length === 0 ? 'no data' : [
    legend('written', written === 0 && seen.some(isUnknown) ? 'no data' : `${perSecond(written / Math.max(1, total(counted, (s) => s.seconds)))} written`),
    legend('refused', `${number(total(seen, (s) => s.refused))} rejected attempts`),
    legend('failed', `${number(total(seen, (s) => s.failed))} failed attempts`),
  ])
}

/** @param {Scene} scene @param {Step[]} all */
function latencies({ period, focus }, all) {
  const top = scaleFor(highest(all, (s) => s.p99_ms))
  const inFocus = within(all, focus)
  const seen = inFocus.filter((s) => s.p99_ms)
  const none = inFocus.length === 0 || inFocus.some(isUnknown) ? 'no data' : 'no writes'
  const kinds = /** @type {const} */ ([['p99', 'p99_ms'], ['p50', 'p50_ms']])
  return chart('tall', 'Latency', latency(top), kinds.map(([kind, field]) => curve(`line ${kind}`, period, all, (s) => s[field] && s[field] / top)),
    seen.length === 0 ? none : kinds.map(([kind, field]) => legend(kind, `${kind} ${seen.length > 1 ? 'up to ' : ''}${latency(highest(seen, (s) => s[field]))}`)))
}

/** @type {{title: string, field: 'lag_entries' | 'disk_bytes' | 'memory_bytes', least: number, base: number, scale: (n: number) => string, format: (n: number) => string}[]} */
const gauges = [
  { title: 'Lag', field: 'lag_entries', least: 10, base: 1000, scale: number, format: (n) => count(n, 'entry', 'entries') },
  { title: 'Disk', field: 'disk_bytes', least: 1024, base: 1024, scale: size, format: size },
  { title: 'Memory', field: 'memory_bytes', least: 1024, base: 1024, scale: size, format: size },
]

/**
 * Draws a line for each member. The readout is that of the highest.
 * @param {Scene} scene
 * @param {{id: string, color: string, steps: Step[]}[]} members
 * @param {typeof gauges[0]} gauge
 */
function memberChart({ period, focus }, members, { title, field, least, base, scale, format }) {
  const top = scaleFor(Math.max(least, highest(members.flatMap((m) => m.steps), (s) => s[field])), base)
  const [worst] = members.map((m) => ({ ...m, seen: within(m.steps, focus) })).filter((m) => m.seen.length > 0)
    .map((m) => ({ ...m, most: highest(m.seen, (s) => s[field]) })).sort((a, b) => b.most - a.most)
  return chart('', title, scale(top), members.map((m) => curve(`line ${m.color}`, period, m.steps, (s) => s[field] / top)),
    worst ? [legend(worst.color, `${worst.seen.length > 1 && worst.most > 0 ? 'up to ' : ''}${format(worst.most)}`), el('span', { class: field !== 'lag_entries' && 'sr-only' }, ` on ${worst.id}`)] : 'no data')
}

/** Severities differ in shape as well as in color. */
const shapes = { note: 'M-3.5 0a3.5 3.5 0 1 0 7 0a3.5 3.5 0 1 0-7 0', warning: 'M0-6 6 5H-6z', critical: 'M0-6.5 6.5 0 0 6.5-6.5 0z', key: 'M-2-6h4V6h-4z' }

/**
 * Draws one marker for all times that share a position.
 * @param {keyof typeof shapes} kind
 * @param {Span} period
 * @param {number[]} times
 */
function markers(kind, period, times) {
  const positions = new Set(times.map((at) => percent(period, at)).filter((x) => x >= 0).map((x) => Math.min(x, 100).toFixed(1)))
  return [...positions].map((x) => svg('svg', { class: `marker ${kind}`, x: `${x}%`, y: '50%' }, svg('path', { d: shapes[kind] })))
}

/** @param {Span} period @param {Event[]} events */
const eventMarkers = (period, events) => /** @type {const} */ (['note', 'warning', 'critical'])
  .flatMap((severity) => markers(severity, period, events.filter((e) => e.severity === severity).map((e) => Date.parse(e.at))))

/** Explains the markers and the bands. */
export function markerLegend() {
  const entry = (/** @type {Element} */ sample, /** @type {string} */ text) => el('li', null, svg('svg', { viewBox: '-8 -8 16 16', 'aria-hidden': 'true' }, sample), text)
  const marker = (/** @type {keyof typeof shapes} */ kind) => svg('path', { class: `marker ${kind}`, d: shapes[kind] })
  const bar = (/** @type {string} */ kind) => svg('path', { class: kind, d: 'M-8-4h16v8h-16z' })
  return el('ul.markers', { 'aria-label': 'Legend' }, entry(marker('key'), 'Key changed'), entry(marker('note'), 'Event'), entry(marker('warning'), 'Warning'),
    entry(marker('critical'), 'Critical'), entry(bar('absent'), 'Down, or no leader'), entry(bar('planned'), 'Planned stop'))
}

/**
 * Says that a state goes on, or how long it lasted. The list of incidents has the length of one that goes on.
 * @param {(Span & {open: boolean})[]} spans
 * @param {Span} focus
 * @param {string} present
 * @param {string} past
 * @param {string} [className] marks only the present state
 */
function lasted(spans, focus, present, past, className = 'trouble') {
  const seen = spans.filter((s) => overlaps(s, focus))
  const length = duration(seen.reduce((sum, s) => sum + s.to - s.from, 0) / second)
  return seen.length > 0 && (seen.some((s) => s.open) ? el('span', { class: className }, present) : el('span', null, `${past} for ${length}`))
}

/**
 * @param {Scene} scene
 * @param {Member & {color: string, steps: Step[]}} member
 * @param {Absence[]} absent
 */
function memberLane({ timeline, period, focus, member: chosen, choose }, { id, color, error, steps: running }, absent) {
  const text = (/** @type {string} */ title) => el('span.id', { title }, el('bdi', null, id))
  const label = timeline.hidden?.includes('figures') ? text(id)
    : el('button', { class: `plain legend ${color}`, type: 'button', 'aria-pressed': String(id === chosen), onclick: () => choose(id === chosen ? '' : id) },
      text(`Show only the metrics of ${id}`))
  return track('lane', label, [
    svg('svg', { viewBox: '0 0 100 100', preserveAspectRatio: 'none' }, curve(`line running ${color}`, period, running, () => 0.51)),
    ...absent.map((span) => band(span.planned ? 'absent planned' : 'absent', period, span)),
    ...eventMarkers(period, timeline.events.filter((e) => e.node === id)),
  ], lasted(absent.filter((a) => !a.planned), focus, 'down', 'was down') || lasted(absent, focus, 'stopped', 'was stopped', '') || (error ? 'no records' : ''), `member ${id}`)
}

/** @param {Scene} scene */
function clusterLanes({ timeline, period, focus, groups, unused }) {
  const outages = outageSpans(timeline)
  const others = timeline.events.filter((e) => !timeline.members.some((m) => m.id === e.node))
  const times = groups.filter((g) => !g.busy).flatMap((g) => g.changes.flatMap((c) => c.at ?? []))
  const changes = times.filter((at) => overlaps({ from: at, to: at }, focus)).length
  const events = timeline.events.filter((e) => overlaps(spanOf(e), focus)).length
  return [
    !unused && track('lane', 'Keys', markers('key', period, times), changes > 0 && count(changes, 'change')),
    track('lane', 'Cluster', [...outages.map((span) => band('absent', period, span)), ...eventMarkers(period, others)],
      lasted(outages, focus, 'no leader', 'had no leader') || (events > 0 && count(events, 'event'))),
  ]
}

/**
 * Returns the grid and the outages, which lie behind the tracks.
 * @param {Scene} scene
 */
export const backdrop = ({ timeline, period }) => [
  ...ticks(period).map(({ at }) => svg('line', { class: 'grid', x1: `${percent(period, at)}%`, x2: `${percent(period, at)}%`, y2: '100%' })),
  ...outageSpans(timeline).map((span) => band('outage', period, span)),
]

/** @param {Scene} scene */
export function tracks(scene) {
  const { timeline, period } = scene
  const members = sortedById(timeline.members).map((m, i) => ({ ...m, color: `member${i % colors}`, steps: steps(m.points, timeline) }))
  const chosen = members.find((m) => m.id === scene.member)
  const combined = chosen?.steps ?? steps(timeline.points, timeline)
  const absent = absences(timeline, scene.drained)
  // A leader records the lag of the slowest member, so that line has no member's color.
  const slowest = { id: chosen ? 'it or its followers' : 'the slowest member', color: 'p99', steps: combined }
  const [lag, ...resources] = gauges.map((gauge, i) => memberChart(scene, i === 0 ? [slowest] : chosen ? [chosen] : members, gauge))
  const labels = ticks(period).filter(({ at }) => Math.abs(percent(period, at) - 48) < 46) // so that they fit on a phone
    .map(({ at, label, minor }) => svg('text', { x: `${percent(period, at)}%`, y: 16, class: minor && 'minor' }, label))
  return [
    ...clusterLanes(scene),
    ...members.map((m) => memberLane(scene, m, absent.filter((a) => a.node === m.id))),
    ...timeline.hidden?.includes('figures') ? [] : scene.unused ? resources : [writes(scene, combined), latencies(scene, combined), ...members.length > 1 ? [lag] : [], ...resources],
    track('axis', '', labels, ''),
  ]
}
