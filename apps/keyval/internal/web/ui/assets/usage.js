// @ts-check
// The sizes and write rates of the prefixes in a folder, and their quotas, as keyval usage and keyval quota list show them.
import { messageOf, readState, sleep } from './api.js'
import { addressOf } from './browse.js'
import { escape, fromWire, shortName } from './bytes.js'
import { el, show } from './dom.js'
import { readableIn } from './permissions.js'
import { count, number, size } from './text.js'

/** @typedef {import('./bytes.js').Bytes} Bytes */
/**
 * @typedef {{prefix: string, encoding?: string, is_key?: boolean, keys: number, bytes: number, writes_per_second: number, growth_per_second: number}} Part
 * @typedef {{total?: Part, leases?: {count: number, bytes: number}, parts: Part[], more?: boolean, window_seconds: number, estimated?: boolean}} Report
 * @typedef {{prefix: string, encoding?: string, keys: number, bytes: number, max_keys?: number, max_bytes?: number}} Quota
 */

const refreshInterval = 3000 // ms
const typingDelay = 200 // ms
const shownQuotas = 20
const nearlyFull = 0.9 // as for keyval doctor

/**
 * Shows the usage of a prefix and its quotas in a panel, and keeps them up to date.
 * @param {HTMLElement} panel
 * @param {Bytes} prefix
 * @returns {() => void} stops the updates
 */
export function showUsage(panel, prefix) {
  const stop = new AbortController()
  const { signal } = stop
  /** @param {string} path @param {string} what @returns {Promise<any>} the response, or a note */
  const load = (path, what) => readState(path, { signal }).catch((err) => `Cannot show the ${what}: ${messageOf(err)}.`)
  const run = async () => {
    for (await sleep(prefix ? typingDelay : 0, signal); !signal.aborted; await sleep(refreshInterval, signal)) {
      const [report, quotas, status] = await Promise.all([load(`/usage?prefix=${escape(prefix)}`, 'usage'), load('/quotas', 'quotas'), load('/status', 'status')])
      if (signal.aborted) return
      show(panel,
        section('usage', prefix ? ['Usage of ', el('code', null, shortName(prefix))] : 'Usage', typeof report === 'string' ? el('p.muted', null, report) : usageTable(report, prefix)),
        section('quotas', 'Quotas', typeof quotas === 'string' ? el('p.muted', null, quotas) : quotaTable(quotas.quotas, prefix, status.usage)))
    }
  }
  if (readableIn(prefix).length > 0) void run()
  else show(panel)
  return () => stop.abort()
}

/** @param {string} id @param {import('./dom.js').Children} title @param {import('./dom.js').Children} body */
const section = (id, title, body) => el('section.panel', { 'aria-labelledby': id }, el('header', null, el('h2', { id }, title)), body)

/** @param {string} label @param {string[]} columns @param {import('./dom.js').Children[]} rows */
const table = (label, columns, ...rows) => el('div.scroll', { tabindex: '0', role: 'region', 'aria-label': label }, el('table', null,
  el('thead', null, el('tr', null, columns.map((c) => el('th', { scope: 'col' }, c)))), el('tbody', null, ...rows)))

/** @param {string} key @param {import('./dom.js').Child} title @param {import('./dom.js').Children[]} cells */
const row = (key, title, cells) => el('tr', { 'data-key': key }, el('th.long', { scope: 'row' }, title), cells.map((cell) => el('td', null, cell)))

/**
 * @param {Report} report
 * @param {Bytes} folder
 */
function usageTable(report, folder) {
  const { total, leases } = report
  const about = report.estimated ? '~' : ''
  const aboutGrowth = report.window_seconds > 0 && report.window_seconds < 60 ? '~' : about // extrapolated to a minute
  /** @param {Part} p */
  const figures = (p) => {
    const growth = Math.round(60 * p.growth_per_second)
    const rates = [growth === 0 ? '0' : `${aboutGrowth}${growth > 0 ? '+' : '−'}${size(Math.abs(growth))}`, about + p.writes_per_second.toFixed(1)]
    return [size(p.bytes), ...report.window_seconds > 0 ? rates : ['–', '–'], number(p.keys)]
  }
  const parts = report.parts.map((p) => {
    const prefix = fromWire(p.prefix, p.encoding)
    return row(escape(prefix), el('a', { href: p.is_key ? addressOf(folder, prefix) : addressOf(prefix) }, shortName(prefix)), figures(p))
  })
  return [
    table('Table of usage', ['Prefix', 'Size', 'Growth/min', 'Writes/s', 'Keys'], parts,
      leases && row('/leases', el('a', { href: '#/leases' }, count(leases.count, 'lease')), [size(leases.bytes), '–', '–', '–']),
      total && row('/total', 'Total', figures({ ...total, bytes: total.bytes + (leases?.bytes ?? 0) }))),
    el('p.muted', null, !total && 'Only prefixes that you can read completely are shown. ', report.more && 'These are the largest and the busiest. ',
      `Rates cover the last minute${aboutGrowth ? ', and ~ marks estimates' : ''}.`),
  ]
}

/** @param {Quota} q */
const fullness = (q) => Math.max(q.bytes / (q.max_bytes || Infinity), q.keys / (q.max_keys || Infinity))

/**
 * Lists the cluster's quota, and then the fullest of those that limit keys in a folder.
 * @param {Quota[]} all
 * @param {Bytes} folder
 * @param {import('./health.js').Usage} [cluster]
 */
function quotaTable(all, folder, cluster) {
  const here = all.map((q) => ({ ...q, prefix: fromWire(q.prefix, q.encoding) }))
    .filter((q) => q.prefix.startsWith(folder) || folder.startsWith(q.prefix)).sort((a, b) => fullness(b) - fullness(a))
  /** @param {Quota} q */
  const figures = (q) => [
    el('span', { class: `badge ${fullness(q) >= 1 ? 'bad' : fullness(q) >= nearlyFull ? 'warn' : ''}` }, `${Math.floor(100 * fullness(q))} %`),
    [el('span', null, size(q.bytes)), !!q.max_bytes && ' ', !!q.max_bytes && el('span', null, `of ${size(q.max_bytes)}`)],
    q.prefix ? number(q.keys) + (q.max_keys ? ` of ${number(q.max_keys)}` : '') : '–',
  ]
  const rows = [
    ...cluster?.quota_bytes ? [row('/cluster', 'The whole cluster', figures({ prefix: '', keys: 0, bytes: cluster.state_bytes, max_bytes: cluster.quota_bytes }))] : [],
    ...here.slice(0, shownQuotas).map((q) => row(escape(q.prefix), el('a', { href: addressOf(q.prefix) }, shortName(q.prefix)), figures(q))),
  ]
  return [
    rows.length > 0 && table('Table of quotas', ['Prefix', 'Used', 'Size', 'Keys'], rows),
    here.length > shownQuotas && el('p.muted', null, `These are the fullest of ${number(here.length)} quotas.`),
    here.length === 0 && el('p.muted', null, 'To limit a prefix, run ', el('code', null, 'keyval quota set PREFIX SIZE'), '.'),
  ]
}
