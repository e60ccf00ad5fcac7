// @ts-check
// The login form. A login is a cookie that scripts cannot read, plus its key, which api.js stores.
import { call, loginRequired, messageOf, Problem, storeLoginKey } from './api.js'
import { el, show } from './dom.js'
import { userName } from './permissions.js'
import { sentence } from './text.js'

const loginSeconds = 12 * 3600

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
      // The part of a token before the dot identifies the cluster's CA. The node does not need it.
      const credentials = name.value ? { name: name.value, password: password.value } : { token: password.value.trim().replace(/^.*\./, '') }
      await call('/login', { method: 'POST', body: { ...credentials, ttl: loginSeconds }, discard: true })
      done()
    } catch (err) {
      const wrong = err instanceof Problem && err.status === 401
      show(problem, el('p.notice.bad', null, wrong ? (name.value ? 'Incorrect name or password.' : 'Invalid token.') : `${sentence(messageOf(err))}.`))
      password.select()
    } finally {
      button.disabled = false
    }
  }
  show(main, el('form.panel.login', { onsubmit, 'data-key': 'login' },
    el('h1', null, 'Log in'), el('label.field', null, el('span', null, 'Name'), name), el('label.field', null, el('span', null, 'Password or token'), password),
    el('p.muted', null, 'To log in with a token, leave the name empty.'), problem, button))
  name.focus()
}

/**
 * @param {HTMLElement} place
 * @param {boolean} unchecked whether the node cannot check the login. It may work again later, so the user decides whether to replace it.
 */
export function showUser(place, unchecked) {
  if (unchecked) return show(place, el('button.plain', { type: 'button', onclick: () => dispatchEvent(new Event(loginRequired)) }, 'Log in'))
  if (!userName()) return show(place)
  const logOut = async () => {
    await call('/login', { method: 'DELETE' }).catch(() => undefined) // the login may have expired, or be a client certificate
    storeLoginKey('')
    location.reload()
  }
  show(place, el('span.muted', null, userName()), el('button.plain', { type: 'button', onclick: logOut }, 'Log out'))
}
