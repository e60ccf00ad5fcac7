// @ts-check
// The current user's permissions. The node enforces them; the page uses them to offer only what will succeed.
import { call, readState } from './api.js'
import { escape, fromText, fromWire, name } from './bytes.js'
import { el } from './dom.js'
import { contains, intersect, prefixEnd, union, withPrefix } from './ranges.js'

/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./ranges.js').Range} Range */
/** @typedef {Range & {access: 'read' | 'write' | 'readwrite'}} Permission */
/** @typedef {{name: string, rights?: string[], permissions?: Permission[]}} User rights and permissions are absent if unrestricted */

/** @type {User} */
let user = { name: '' }
let confirmed = false // whether user is that of the current login

/**
 * Loads the user's permissions, and reports whether they have changed. After a failure, it keeps the old ones.
 * @param {AbortSignal} signal
 */
export async function loadUser(signal) {
  const old = JSON.stringify(user)
  try {
    const self = await call('/login', { signal, timeout: 5000 })
    /** @type {string[]} */
    const roles = self.roles ?? []
    confirmed = true
    if (!self.enforced || roles.includes('root')) {
      user = { name: self.name ?? '' }
    } else {
      user = { name: self.name ?? '', rights: self.rights ?? [], permissions: self.name === user.name ? user.permissions : undefined }
      const loaded = await Promise.all(roles.map((role) => readState(`/roles/${escape(fromText(role))}`, { signal, timeout: 5000 })))
      user.permissions = loaded.flatMap((role) => role.permissions.map(permissionOf))
    }
  } catch {
    // The views and the health banner report the failure.
  }
  return JSON.stringify(user) !== old
}

/**
 * @param {any} wire
 * @returns {Permission}
 */
function permissionOf(wire) {
  const field = (/** @type {string} */ key) => fromWire(wire[key], wire.encoding)
  if ('key' in wire) return { access: wire.access, from: field('key'), to: `${field('key')}\0` }
  if ('prefix' in wire) return { access: wire.access, ...withPrefix(field('prefix')) }
  return { access: wire.access, from: field('from'), to: field('to') }
}

export const userName = () => user.name

/** Reports whether the node has told who the user is, since the login last changed. */
export const isUserKnown = () => confirmed

export function forgetUser() {
  user = { name: '' }
  confirmed = false
}

/** Reports whether the user is root, or authentication is disabled. */
export const isUnrestricted = () => !user.rights

/** @param {'members' | 'backup' | 'archive'} right */
export const hasRight = (right) => user.rights?.includes(right) ?? true

/** @param {'read' | 'write'} access */
const allowed = (access) => union(user.permissions?.filter((p) => p.access.includes(access)) ?? [withPrefix('')])

/**
 * Returns the ranges under a prefix that the user may read.
 * @param {Bytes} prefix
 */
export const readableIn = (prefix) => intersect(allowed('read'), withPrefix(prefix))

/**
 * Returns the ranges under a prefix that the page can write. Its writes are conditional, so they need read access too.
 * @param {Bytes} prefix
 */
export const writableIn = (prefix) => readableIn(prefix).flatMap((range) => intersect(allowed('write'), range))

/** @param {Bytes} prefix */
export const canReadAll = (prefix) => readableIn(prefix).some(({ from, to }) => from === prefix && to === prefixEnd(prefix))

/** @param {Bytes} prefix */
export const canWriteAll = (prefix) => writableIn(prefix).some(({ from, to }) => from === prefix && to === prefixEnd(prefix))

/** @param {Bytes} key */
export const canRead = (key) => allowed('read').some((range) => contains(range, key))

/** @param {Bytes} key */
export const canWrite = (key) => writableIn('').some((range) => contains(range, key))

const accessNames = { read: 'read-only', write: 'write-only', readwrite: 'read and write' }

/**
 * Lists the user's permissions on keys. It returns null for a user who may read and write all keys.
 * @param {(prefix: Bytes) => string} addressOf returns the link for a readable key or prefix
 */
export function permissionList(addressOf) {
  if (!user.permissions || writableIn('').some(({ from, to }) => !from && !to)) return null
  if (user.permissions.length === 0) return el('p.permissions.muted', null, 'You have no permissions on keys. Ask an administrator for a role.')
  return el('div.permissions', null, el('p.muted', null, 'Your permissions'), el('ul', null, user.permissions.map(({ access, from, to }) => {
    const isKey = to === `${from}\0`
    const isPrefix = to === prefixEnd(from)
    const label = isKey ? name(from) : isPrefix ? (from ? `${name(from)}…` : 'all keys') : `${name(from) || 'start'} to ${name(to) || 'end'}`
    const linked = access !== 'write' && (isKey || isPrefix)
    return el('li', null, linked ? el('a.mono', { href: addressOf(from) }, label) : el('code', null, label), el('span.muted', null, ` ${accessNames[access]}`))
  })))
}
