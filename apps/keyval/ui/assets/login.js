// @ts-check
// Who uses the page. A login is a cookie that no script can read, and its key, which api.js keeps.
import { call, Problem, storeLoginKey, words } from './api.js'
import { el, show } from './dom.js'
import { sentence } from './text.js'

const workingDay = 12 * 3600

/** @type {{name?: string, enforced: boolean, rights?: string[]} | undefined} who uses the page, once that is known */
let self

/**
 * Whether a button is of use to whoever looks at it.
 * @param {'members' | 'backup'} right that it needs
 */
export const may = (right) => !self?.enforced || (self.rights ?? []).includes(right)

/**
 * @param {HTMLElement} main
 * @param {() => void} done
 */
export function askForLogin(main, done) {
  const problem = el('div', { role: 'alert' })
  const name = /** @type {HTMLInputElement} */ (el('input', { autocomplete: 'username', autocapitalize: 'none', spellcheck: 'false' }))
  const password = /** @type {HTMLInputElement} */ (el('input', { type: 'password', autocomplete: 'current-password', required: true }))
  const button = /** @type {HTMLButtonElement} */ (el('button.primary', { type: 'submit' }, 'Log in'))
  const onsubmit = async (/** @type {Event} */ event) => {
    event.preventDefault()
    button.disabled = true
    show(problem)
    try {
      // What stands before a point in a token names the cluster's authority, for whoever has yet to check that.
      const shown = name.value ? { name: name.value, password: password.value } : { token: password.value.trim().replace(/^.*\./, '') }
      await call('/login', { method: 'POST', body: { ...shown, ttl: workingDay }, unread: true })
      done()
    } catch (err) {
      const wrong = err instanceof Problem && err.status === 401
      show(problem, el('p.notice.bad', null, wrong ? (name.value ? 'The name or the password is wrong.' : 'There is no such token.') : `${sentence(words(err))}.`))
      password.select()
    } finally {
      button.disabled = false
    }
  }
  show(main, el('form.panel.login', { onsubmit, 'data-key': 'login' },
    el('h1', null, 'Log in'), el('label.field', null, el('span', null, 'Name'), name), el('label.field', null, el('span', null, 'Password or token'), password),
    el('p.muted', null, 'With a token, leave the name empty.'), problem, button))
  name.focus()
}

/** @param {HTMLElement} place */
export async function showSelf(place) {
  self = await call('/login').catch(() => undefined)
  if (!self?.name) return show(place)
  const leave = async () => {
    await call('/login', { method: 'DELETE' }).catch(() => undefined) // it may have ended by itself, or be a certificate
    storeLoginKey('')
    location.reload()
  }
  show(place, el('span.muted', null, self.name), el('button.plain', { type: 'button', onclick: leave }, 'Log out'))
}
