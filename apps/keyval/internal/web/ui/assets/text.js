// @ts-check
// Formats numbers and times for display.

const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB']

/** @param {number} bytes */
export function size(bytes) {
  let unit = 0
  while (bytes >= 1024 && unit < units.length - 1) {
    bytes /= 1024
    unit++
  }
  return `${unit > 0 && bytes < 10 ? Number(bytes.toFixed(1)) : Math.round(bytes)} ${units[unit]}`
}

const grouped = new Intl.NumberFormat('en')

/** @param {number} n */
export const number = (n) => grouped.format(n)

/**
 * @param {number} n
 * @param {string} one
 * @param {string} [many]
 */
export const count = (n, one, many = `${one}s`) => `${number(n)} ${n === 1 ? one : many}`

/** @param {number} ms */
export function latency(ms) {
  if (ms < 1) return `${Math.round(ms * 1000)} µs`
  return `${ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`
}

/**
 * Writes a duration as the node does in the texts of events.
 * @param {number} seconds
 */
export function duration(seconds) {
  if (seconds >= 0.005 && seconds < 0.095) return `${Math.round(100 * seconds) / 100} s`
  if (seconds < 9.95) return `${(Math.round(10 * seconds) / 10).toFixed(1)} s`
  const whole = Math.round(seconds)
  if (whole >= 172_800) return `${Math.round(seconds / 86_400)} days`
  const [n, large, small] = whole < 3600 ? [whole, 'min', 's'] : [Math.round(whole / 60), 'h', 'min']
  return [n >= 60 && `${Math.floor(n / 60)} ${large}`, n % 60 > 0 && `${n % 60} ${small}`].filter(Boolean).join(' ')
}

/** Names the zone of all times on the page, such as UTC+05:30. */
export function timeZone() {
  const parts = new Intl.DateTimeFormat('en', { timeZoneName: 'longOffset' }).formatToParts()
  return (parts.find((p) => p.type === 'timeZoneName')?.value ?? '').replace('GMT', 'UTC').replace('+00:00', '')
}

/**
 * Sorts members by id, with node2 before node10.
 * @template {{id: string}} T
 * @param {T[]} members
 */
export const sortedById = (members) => members.toSorted((a, b) => a.id.localeCompare(b.id, 'en', { numeric: true }))

/** @param {string | number | Date} at */
export function time(at) {
  const date = new Date(at)
  const day = date.toDateString() === new Date().toDateString() ? '' : `${date.toLocaleDateString('en-CA')} `
  return day + date.toLocaleTimeString('en-GB')
}

/**
 * Capitalizes the first letter.
 * @param {string} text
 */
export const sentence = (text) => text.charAt(0).toUpperCase() + text.slice(1)
