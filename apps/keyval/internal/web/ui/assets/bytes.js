// @ts-check
// Keys and values are arbitrary bytes. The page holds them in strings with one character per byte, so
// that comparing, slicing and joining the strings works on the bytes.

/** @typedef {string} Bytes */

const encoder = new TextEncoder()
const strict = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

/**
 * @param {Uint8Array} array
 * @returns {Bytes}
 */
function fromArray(array) {
  let bytes = ''
  for (let i = 0; i < array.length; i += 8192) bytes += String.fromCharCode(...array.subarray(i, i + 8192))
  return bytes
}

/** @param {Bytes} bytes */
const toArray = (bytes) => Uint8Array.from(bytes, (c) => c.charCodeAt(0))

/**
 * @param {string} text
 * @returns {Bytes}
 */
export const fromText = (text) => fromArray(encoder.encode(text))

/**
 * @param {Bytes} bytes
 * @returns {string | null} null if it is not UTF-8
 */
export function toText(bytes) {
  try {
    return strict.decode(toArray(bytes))
  } catch {
    return null
  }
}

/**
 * Decodes a field of a response. Its encoding is "base64" if it is not text.
 * @param {string} field
 * @param {string} [encoding]
 * @returns {Bytes}
 */
export const fromWire = (field, encoding) => (encoding === 'base64' ? atob(field) : fromText(field))

/** @param {Bytes} bytes */
export const toBase64 = (bytes) => btoa(bytes)

/**
 * Percent-encodes bytes for a URL.
 * @param {Bytes} bytes
 */
export const escape = (bytes) => bytes.replace(/[^A-Za-z0-9_~-]/g, (c) => `%${c.charCodeAt(0).toString(16).padStart(2, '0').toUpperCase()}`)

/**
 * @param {string} escaped
 * @returns {Bytes}
 */
export const unescape = (escaped) =>
  escaped.replace(/%([0-9a-f]{2})|[^%]+|%/gi, (all, hex) => (hex ? String.fromCharCode(parseInt(hex, 16)) : fromText(all)))

/**
 * Returns at most limit bytes, without splitting a UTF-8 character.
 * @param {Bytes} bytes
 * @param {number} limit
 * @returns {Bytes}
 */
export function truncate(bytes, limit) {
  const cut = bytes.slice(0, limit)
  return /[\x80-\xbf]/.test(bytes.charAt(limit)) ? cut.replace(/[\xc0-\xff][\x80-\xbf]{0,2}$/, '') : cut
}

/** @param {string} c */
const codePoint = (c) => `\\u{${(c.codePointAt(0) ?? 0).toString(16)}}`

/**
 * Formats a key so that invisible characters and spaces cannot make two keys look alike.
 * @param {Bytes} bytes
 */
export const name = (bytes) => oneLine(bytes.replaceAll('\\', '\\\\')).replace(/^ | $|(?<= ) /g, codePoint)

/** Like name, without the middle of a long key. @param {Bytes} bytes */
export const shortName = (bytes) => name(bytes).replace(/^(.{120}).{20,}(.{60})$/u, '$1…$2')

/**
 * Escapes invisible and bidirectional control characters, except line feeds and tabs.
 * @param {string} text
 */
export const visible = (text) => text.replace(/(?![ \n\t])[\p{C}\p{Z}\p{Default_Ignorable_Code_Point}\u2800]/gu, codePoint)

/**
 * Like visible, for any bytes and on one line.
 * @param {Bytes} bytes
 */
export function oneLine(bytes) {
  const text = toText(bytes)
  if (text === null) return bytes.replace(/[^ -~]/g, (c) => `\\x${c.charCodeAt(0).toString(16).padStart(2, '0')}`)
  return visible(text).replace(/[\n\t]/g, codePoint)
}

/**
 * Formats bytes like hexdump -C.
 * @param {Bytes} bytes
 */
export function dump(bytes) {
  const lines = []
  for (let at = 0; at < bytes.length; at += 16) {
    const row = bytes.slice(at, at + 16)
    const hex = Array.from(row, (c) => c.charCodeAt(0).toString(16).padStart(2, '0'))
    lines.push(`${at.toString(16).padStart(8, '0')}  ${hex.slice(0, 8).join(' ').padEnd(23)}  ${hex.slice(8).join(' ').padEnd(23)}  ${row.replace(/[^ -~]/g, '.')}`)
  }
  return lines.join('\n')
}

/** @param {Bytes} bytes */
export const toHex = (bytes) => Array.from(bytes, (c, i) => c.charCodeAt(0).toString(16).padStart(2, '0') + (i % 16 === 15 ? '\n' : ' ')).join('').trim()

/**
 * @param {string} hex
 * @returns {Bytes | null} null if it is not hexadecimal
 */
export function fromHex(hex) {
  const digits = hex.replace(/\s/g, '')
  if (!/^([0-9a-f]{2})*$/i.test(digits)) return null
  return digits.replace(/../g, (d) => String.fromCharCode(parseInt(d, 16)))
}
