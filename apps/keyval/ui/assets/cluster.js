// @ts-check
// The cluster view: findings, members and recent elections.
import { el, show } from './dom.js'
import { confirmBackup } from './maintenance.js'
import { memberCard } from './member.js'
import { hasRight } from './permissions.js'
import { count, duration, number, sentence, time } from './text.js'

/** @import {Finding, Health, Member, Overview, Report} from './health.js' */

/** @param {HTMLElement} main */
export function open(main) {
  show(main, el('h1.sr-only', null, 'Cluster'), el('p.muted', null, 'Loading…'))
  return { close() {}, health: (/** @type {Health} */ health) => draw(main, health) }
}

/**
 * @param {HTMLElement} main
 * @param {Health} health
 */
function draw(main, { verdict, last, before, failure }) {
  show(main,
    el('div.stack', { 'data-key': 'cluster' },
      el('section', { class: `verdict ${verdict.grade}` },
        el('h1', null, verdict.title),
        verdict.text && el('p', null, verdict.text),
        last && verdict.tryOthers && otherMembers(last),
      ),
      last && !failure && findings(last.findings),
      last && el('div', { class: failure ? 'stack outdated' : 'stack' }, summary(last, before), members(last), leaderships(last)),
    ),
  )
}

/**
 * Links to the pages of the other members.
 * @param {Overview} o
 */
export function otherMembers(o) {
  const others = o.cluster.members.filter((m) => m.id !== o.node_id && m.http_addr)
  if (others.length === 0) return null
  return el('p.row', null, 'Try another member: ', others.map((m) => el('a.button', { href: pageOf(o, m) }, m.id)))
}

/**
 * @param {Overview} o
 * @param {Member} m
 */
const pageOf = (o, m) => `${o.cluster.https ? 'https' : 'http'}://${m.http_addr}/ui/`

const grades = { critical: ['bad', 'Critical'], warning: ['warn', 'Warning'], note: ['', 'Note'] }

/** @param {Finding[]} all */
function findings(all) {
  if (all.length === 0) return null
  return el('section', { 'aria-label': 'Findings' },
    el('ul.findings', null, all.map((f) => {
      const [grade, name] = grades[f.severity]
      return el('li', { class: `notice ${grade}`, 'data-key': `${f.code} ${f.node ?? ''} ${f.message}` },
        el('p.row', null, el('span', { class: `badge ${grade}` }, name), f.node && el('strong', null, f.node), el('span', null, f.node ? f.message : sentence(f.message))),
        el('p.remedy', null, el('span.muted', null, 'What to do: '), f.remedy),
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
  const known = leader ?? o.members.find((m) => m.status)
  const facts = [
    ['Leader', leader?.id ?? 'none'],
    ['Term', number(term)],
    ['Revision', number(newest(o))],
    ['Writes per second', rate > 0 && rate < 10 ? rate.toFixed(1) : number(Math.round(rate))],
    ['Keys', known?.status ? number(known.status.keys) : 'unknown'],
  ]
  return el('div.panel.row.summary', null,
    el('dl.facts.grow', null, facts.map(([name, value]) => el('div', null, el('dt', null, name), el('dd', null, value)))),
    hasRight('backup') && el('button', { type: 'button', onclick: confirmBackup }, 'Download a backup'),
  )
}

/** @param {Overview} o */
function members(o) {
  const newest = Math.max(0, ...o.members.map((m) => m.status?.commit_index ?? 0))
  return el('section', { 'aria-labelledby': 'members' },
    el('h2', { id: 'members' }, count(o.members.length, 'member')),
    el('ul.members', null, o.cluster.members.toSorted((a, b) => a.id.localeCompare(b.id, 'en', { numeric: true })).map((m) => memberCard(o, m, newest))),
  )
}

/**
 * Lists recent elections, as seen by the member with the longest uptime.
 * @param {Overview} o
 */
function leaderships(o) {
  const by = o.members.reduce((/** @type {Report | undefined} */ a, m) => ((m.status?.uptime_seconds ?? -1) > (a?.status?.uptime_seconds ?? -1) ? m : a), undefined)
  const all = by?.status?.leaderships ?? []
  const rows = all.flatMap((l, i) => {
    if (!l.leader) return []
    const gap = all[i + 1]
    const waited = gap && !gap.leader ? duration((Date.parse(l.since) - Date.parse(gap.since)) / 1000) : ''
    const until = i > 0 ? Date.parse(all[i - 1].since) : Date.parse(o.at)
    return [el('tr', { 'data-key': `${l.term} ${l.leader}` },
      el('th', { scope: 'row' }, l.leader), el('td.number', null, number(l.term)), el('td', null, time(l.since)),
      el('td', null, duration((until - Date.parse(l.since)) / 1000), i === 0 && ' so far'),
      el('td', null, waited),
    )]
  })
  if (rows.length === 0 || !by) return null
  return el('section.panel', { 'aria-labelledby': 'elections' },
    el('header', null, el('h2', { id: 'elections' }, 'Recent elections'), el('span.muted', null, `as seen by ${by.id}`)),
    el('div.scroll', { tabindex: '0', role: 'region', 'aria-label': 'Table of elections' }, el('table', null,
      el('thead', null, el('tr', null, ['Leader', 'Term', 'Elected', 'Duration', 'Time without a leader'].map((name) => el('th', { scope: 'col', class: name === 'Term' && 'number' }, name)))),
      el('tbody', null, rows.slice(0, 8)),
    )),
  )
}
