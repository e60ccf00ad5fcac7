// @ts-check
// Calls to the public HTTP API. URLs are relative, because a proxy may serve the node under a path prefix.
import { escape, fromText, fromWire } from './bytes.js'

/** The window event that signals that authentication is required. */
export const loginRequired = 'keyval-login-required'

/** An error response of the API, or the reason that there was no response. */
export class Problem extends Error {
  /**
   * @param {{status?: number, code?: string, detail?: string, outcome?: string, oldest_revision?: number,
 *   keys?: string[], count?: number, encoding?: string}} details
   * @param {string} [fallback]
   */
  constructor(details, fallback = '') {
    // The page's user sees neither the steps of a transaction nor HTTP.
    super(details.detail?.replace(/^\w+\[0\]: /, '').replace('PATCH /settings', 'keyval settings') || fallback)
    this.status = details.status ?? 0 // 0 if there was no response
    this.code = details.code ?? ''
    this.unknown = details.outcome === 'unknown'
    this.oldest = details.oldest_revision ?? 0
    this.keys = (details.keys ?? []).map((key) => fromWire(key, details.encoding)) // the first of those that prevent a revert
    this.keyCount = details.count ?? this.keys.length
  }
}

/** @param {unknown} err */
export const messageOf = (err) => (err instanceof Error ? err.message : String(err))

/** @param {string} path */
export const urlOf = (path) => new URL(`..${path}`, location.href.replace(/[?#].*/, ''))

// The login cookie is valid only with its key, because browsers send cookies to every port of a host.
// localStorage is separate for each port. The name has the path, since a proxy may serve several nodes.
const keyHeader = 'Keyval-Login-Key'
const keyName = `keyval-login-key:${urlOf('/').pathname}`
let unstoredKey = '' // used if the browser denies storage

/** The key of the login cookie, or ''. It is read each time, since another tab may have logged in or out. */
export function loginKey() {
  try {
    return unstoredKey || (localStorage.getItem(keyName) ?? '')
  } catch {
    return ''
  }
}

/** @param {() => void} changed is called when another tab has logged in or out */
export const onLoginElsewhere = (changed) => addEventListener('storage', (event) => { if (event.key === keyName) changed() })

/** @param {string} key '' deletes it */
export function storeLoginKey(key) {
  unstoredKey = ''
  try {
    if (key) localStorage.setItem(keyName, key)
    else localStorage.removeItem(keyName)
  } catch {
    unstoredKey = key
  }
}

/**
 * Sends a request with the login, and returns a successful response unread. It throws a Problem for any other response.
 * @param {string} path with its query
 * @param {RequestInit & {headers?: Record<string, string>}} init
 */
export async function send(path, init) {
  const key = loginKey()
  const response = await fetch(urlOf(path), { ...init, cache: 'no-store', headers: { ...init.headers, ...(key && { [keyHeader]: key }) } })
  const issued = response.headers.get(keyHeader)
  if (issued) storeLoginKey(issued)
  if (response.ok) return response
  const details = await read(response)
  if (response.status === 401 && path !== '/login') dispatchEvent(new Event(loginRequired))
  throw new Problem({ ...details, status: response.status }, response.statusText)
}

/**
 * @param {Response} response
 * @returns {Promise<any>} its body as JSON
 */
async function read(response) {
  const text = await response.text()
  try {
    return JSON.parse(text)
  } catch {
    throw new Problem({ status: response.status }, `the response (${response.status} ${response.statusText}) did not come from a keyval node`)
  }
}

const noQuorumCodes = ['no_leader', 'not_leader', 'leader_unreachable', 'leader_address_unknown', 'read_timeout']

/**
 * Reports whether a request failed because the node has reached no leader with a quorum.
 * @param {unknown} err
 */
export const lacksQuorum = (err) => err instanceof Problem && noQuorumCodes.includes(err.code)

/**
 * Reads the latest state, or the node's own if there is no quorum. The health banner then says that it may be stale.
 * @param {string} path with its query
 * @param {{timeout?: number, signal?: AbortSignal}} options
 * @returns {Promise<any>} the parsed response
 */
export const readState = (path, options) => call(path, options).catch((err) => {
  if (!lacksQuorum(err)) throw err
  return call(`${path}${path.includes('?') ? '&' : '?'}consistency=stale`, options)
})

/**
 * @param {string} path with its query
 * @param {{method?: string, body?: unknown, timeout?: number, signal?: AbortSignal, discard?: boolean, message?: string, readOnly?: boolean}} [options]
 *   discard drops a successful response unread, for example one that contains a secret; message goes into the history of a write
 * @returns {Promise<any>} the parsed response
 */
export async function call(path, { method = 'GET', body, timeout = 15_000, signal, discard, message, readOnly = method === 'GET' } = {}) {
  const limits = [AbortSignal.timeout(timeout)]
  if (signal) limits.push(signal)
  try {
    const headers = message ? { 'Keyval-Message': escape(fromText(message)) } : undefined
    const response = await send(path, { method, headers, body: body === undefined ? undefined : JSON.stringify(body), signal: AbortSignal.any(limits) })
    return await (discard ? response.body?.cancel() : read(response))
  } catch (err) {
    if (err instanceof Problem || signal?.aborted) throw err
    const timedOut = err instanceof DOMException && err.name === 'TimeoutError'
    const reason = timedOut ? `the node did not respond within ${timeout / 1000} seconds` : 'the node is not responding'
    throw new Problem(readOnly ? {} : { outcome: 'unknown' }, readOnly ? reason : `${reason}; the change may still have been applied`)
  }
}

/**
 * Resolves after a delay, or when the signal aborts.
 * @param {number} ms
 * @param {AbortSignal} signal
 */
export const sleep = (ms, signal) => new Promise((resolve) => {
  const done = () => {
    clearTimeout(timer)
    signal.removeEventListener('abort', done)
    resolve(undefined)
  }
  const timer = setTimeout(done, signal.aborted ? 0 : ms)
  signal.addEventListener('abort', done)
})
