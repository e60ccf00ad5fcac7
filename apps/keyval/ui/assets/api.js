// @ts-check
// The calls of the public HTTP API. They are relative, for a proxy may serve the node below another path.

/** The event of the window that one has to log in. */
export const stranger = 'keyval-stranger'

/** What an error answer of the API says, or why there was no answer. */
export class Problem extends Error {
  /**
   * @param {{status?: number, code?: string, detail?: string, outcome?: string, oldest_revision?: number}} told
   * @param {string} [otherwise]
   */
  constructor(told, otherwise = '') {
    super(told.detail || otherwise)
    this.status = told.status ?? 0 // 0: there was no answer
    this.code = told.code ?? ''
    this.unknown = told.outcome === 'unknown'
    this.oldest = told.oldest_revision ?? 0
  }
}

/** @param {unknown} err */
export const words = (err) => (err instanceof Error ? err.message : String(err))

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
  const told = await read(response)
  if (response.status === 401 && path !== '/login') dispatchEvent(new Event(stranger))
  throw new Problem({ ...told, status: response.status }, response.statusText)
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
    throw new Problem({ status: response.status }, `what answers is no node: it says ${response.status} ${response.statusText}`)
  }
}

/**
 * @param {string} path with its query
 * @param {{method?: string, body?: unknown, timeout?: number, signal?: AbortSignal, unread?: boolean}} [how]
 *   unread leaves alone what a good answer has, such as a secret
 * @returns {Promise<any>} what the answer has as JSON
 */
export async function call(path, { method = 'GET', body, timeout = 15_000, signal, unread } = {}) {
  const limits = [AbortSignal.timeout(timeout)]
  if (signal) limits.push(signal)
  try {
    const response = await send(path, { method, body: body === undefined ? undefined : JSON.stringify(body), signal: AbortSignal.any(limits) })
    return await (unread ? response.body?.cancel() : read(response))
  } catch (err) {
    if (err instanceof Problem || signal?.aborted) throw err
    const late = err instanceof DOMException && err.name === 'TimeoutError'
    const why = late ? `the node did not answer within ${timeout / 1000} seconds` : 'the node does not answer'
    throw new Problem(method === 'GET' ? {} : { outcome: 'unknown' }, method === 'GET' ? why : `${why}; the change may have been made all the same`)
  }
}

/**
 * Waits, unless the signal ends that.
 * @param {number} ms
 * @param {AbortSignal} signal
 */
export const pause = (ms, signal) => new Promise((resolve) => {
  const timer = setTimeout(resolve, ms)
  signal.addEventListener('abort', () => {
    clearTimeout(timer)
    resolve(undefined)
  }, { once: true })
})
