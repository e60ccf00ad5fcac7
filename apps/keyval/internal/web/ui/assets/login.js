// @ts-check
// The login form. A login is a cookie that scripts cannot read, plus its key, which api.js stores.
import { call, loginRequired, messageOf, Problem, storeLoginKey } from './api.js'
import { hasUnsavedInput, openDialog } from './dialog.js'
import { el, show } from './dom.js'
import { userName } from './permissions.js'
import { sentence } from './text.js'

const loginSeconds = 12 * 3600

/**
 * Returns the token in a text, if it looks like one. The part before the dot identifies the cluster's CA, and the node does not need it.
 * @param {string} text
 */
const tokenIn = (text) => /(?:^|\.)(kv_[0-9a-z]+_\w{16,})$/.exec(text.trim())?.[1]

/**
 * Logs in with a token or a password. A password may look like a token, so it is tried next.
 * @param {string} name
 * @param {string} secret
 */
function logIn(name, secret) {
  const post = (/** @type {object} */ credentials) => call('/login', { method: 'POST', body: { ...credentials, ttl: loginSeconds }, discard: true })
  const token = tokenIn(secret)
  if (!name) return post({ token: token ?? secret.trim() })
  if (!token) return post({ name, password: secret })
  return post({ token }).catch((err) => {
    if (!(err instanceof Problem) || err.status !== 401) throw err
    return post({ name, password: secret })
  })
}

/**
 * @param {HTMLElement} main
 * @param {() => void} done
 */
export function showLoginForm(main, done) {
  const problem = el('div', { role: 'alert' })
  const name = /** @type {HTMLInputElement} */ (el('input', { autocomplete: 'username', autocapitalize: 'none', spellcheck: 'false' }))
  const password = /** @type {HTMLInputElement} */ (el('input', { type: 'password', autocomplete: 'current-password', required: true }))
  const button = /** @type {HTMLButtonElement} */ (el('button.primary', { type: 'submit' }, 'Log in'))
  const onsubmit = async (/** @type {Event} */ event) => {
    event.preventDefault()
    button.disabled = true
    show(problem)
    try {
      await logIn(name.value, password.value)
      done()
    } catch (err) {
      const wrong = err instanceof Problem && err.status === 401
      show(problem, el('p.notice.bad', null, wrong ? (name.value && !tokenIn(password.value) ? 'Incorrect name or password.' : 'Invalid token.') : `${sentence(messageOf(err))}.`))
      password.select()
    } finally {
      button.disabled = false
    }
  }
  show(main, el('form.panel.login', { onsubmit, 'data-key': 'login' },
    el('h1', null, 'Log in'), hasUnsavedInput() && el('p.notice', null, 'Your login has ended. Log in again to save your changes. They are discarded if another user logs in.'),
    el('label.field', null, el('span', null, 'Name'), name), el('label.field', null, el('span', null, 'Password or token'), password),
    el('p.muted', null, 'A token needs no name. The first one is in ', el('code', null, 'security/root.token'), ', in the data directory of the node that created the cluster.'),
    problem, button))
  name.focus()
}

async function logOut() {
  await call('/login', { method: 'DELETE' }).catch((err) => {
    const nothingToRevoke = err instanceof Problem && (err.status === 401 || err.code === 'no_login') // it has expired, or is a client certificate
    if (!nothingToRevoke) throw err
  })
  storeLoginKey('')
  dispatchEvent(new Event(loginRequired))
}

/**
 * @param {HTMLElement} place
 * @param {boolean} unchecked whether the node cannot check the login. It may work again later, so the user decides whether to replace it.
 */
export function showUser(place, unchecked) {
  if (unchecked) return show(place, el('button.plain', { type: 'button', onclick: () => dispatchEvent(new Event(loginRequired)) }, 'Log in'))
  if (!userName()) return show(place)
  const onclick = () => logOut().catch((err) => openDialog('You are not logged out', ({ fail }) => {
    fail(`${sentence(messageOf(err))}.`)
    return { action: 'Try again', body: [el('p', null, 'Your login stays valid until the cluster has revoked it.')], submit: logOut }
  }))
  show(place, el('span.muted', null, userName()), el('button.plain', { type: 'button', onclick }, 'Log out'))
}
