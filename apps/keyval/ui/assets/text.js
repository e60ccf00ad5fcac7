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

/** @param {number} seconds */
export function duration(seconds) {
  if (seconds < 10) return `${seconds.toFixed(1)} s`
  if (seconds < 120) return `${Math.round(seconds)} s`
  if (seconds < 7200) return `${Math.round(seconds / 60)} min`
  if (seconds < 172_800) return `${Math.round(seconds / 3600)} h`
  return `${Math.round(seconds / 86_400)} days`
}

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
