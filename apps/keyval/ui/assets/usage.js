// @ts-check
// The sizes and write rates of the prefixes in a folder, as keyval usage shows them.
import { call } from './api.js'
import { escape, fromWire, shortName } from './bytes.js'
import { el } from './dom.js'
import { number, size } from './text.js'

/** @typedef {import('./bytes.js').Bytes} Bytes */
/**
 * @typedef {{prefix: string, encoding?: string, is_key?: boolean, keys: number, bytes: number, writes_per_second: number, growth_per_second: number}} Part
 * @typedef {{total?: Part, parts: Part[], more?: boolean, window_seconds: number, estimated?: boolean}} Report
 */

/**
 * @param {Bytes} prefix
 * @param {AbortSignal} signal
 * @returns {Promise<Report>}
 */
export const loadUsage = (prefix, signal) => call(`/usage?prefix=${escape(prefix)}`, { signal })

/**
 * @param {Report} report
 * @param {(prefix: Bytes, isKey: boolean) => string} address
 */
export function usageTable(report, address) {
  const about = report.estimated ? '~' : ''
  const aboutGrowth = report.window_seconds > 0 && report.window_seconds < 60 ? '~' : about // extrapolated to a minute
  /** @param {Part} p */
  const figures = (p) => {
    const growth = Math.round(60 * p.growth_per_second)
    const rates = [growth === 0 ? '0' : `${aboutGrowth}${growth > 0 ? '+' : '−'}${size(Math.abs(growth))}`, about + p.writes_per_second.toFixed(1)]
    return [size(p.bytes), ...report.window_seconds > 0 ? rates : ['–', '–'], number(p.keys)].map((text) => el('td', null, text))
  }
  /** @param {Part} p */
  const row = (p) => {
    const prefix = fromWire(p.prefix, p.encoding)
    return el('tr', { 'data-key': escape(prefix) }, el('th.long', { scope: 'row' }, el('a', { href: address(prefix, Boolean(p.is_key)) }, shortName(prefix))), figures(p))
  }
  return [
    el('div.scroll', { tabindex: '0', role: 'region', 'aria-label': 'Table of usage' }, el('table', null,
      el('thead', null, el('tr', null, ['Prefix', 'Size', 'Growth/min', 'Writes/s', 'Keys'].map((c) => el('th', { scope: 'col' }, c)))),
      el('tbody', null, report.parts.map(row), report.total && el('tr', { 'data-key': '/total' }, el('th', { scope: 'row' }, 'Total'), figures(report.total))))),
    el('p.muted', null, `${report.more ? 'These are the largest and the busiest. ' : ''}Rates cover the last minute${aboutGrowth ? ', and ~ marks estimates' : ''}.`),
  ]
}
