// @ts-check
import { messageOf } from './api.js'
import { el, show } from './dom.js'
import { sentence } from './text.js'

/**
 * Opens a dialog with a form, and closes it after a successful submit.
 * @param {string} title
 * @param {(form: {close: () => void, fail: (...content: import('./dom.js').Children[]) => void, allow: (allowed: boolean) => void, closed: AbortSignal}) =>
 *   {body: import('./dom.js').Children[], action: string, danger?: boolean,
 *   submit: (closed: AbortSignal) => Promise<boolean | void>, wide?: boolean, typed?: () => string}} build submit returns false to keep the dialog open;
 *   typed returns the input that closing it would discard; allow enables or disables the action
 */
export function openDialog(title, build) {
  const dialog = /** @type {HTMLDialogElement} */ (document.createElement('dialog'))
  const problem = el('div.problem', { role: 'alert' })
  const close = () => dialog.close()
  const fail = (/** @type {import('./dom.js').Children[]} */ ...content) => {
    show(problem, el('div.notice.bad', null, ...content))
    dialog.scrollTop = 0
  }
  const button = /** @type {HTMLButtonElement} */ (el('button.primary', { type: 'submit' }))
  const closed = new AbortController()
  let allowed = true
  const allow = (/** @type {boolean} */ now) => { button.disabled = !(allowed = now) }
  const { body, action, danger, submit, wide, typed } = build({ close, fail, allow, closed: closed.signal })
  button.append(action)
  button.classList.toggle('danger', Boolean(danger))
  const onsubmit = async (/** @type {Event} */ event) => {
    event.preventDefault()
    button.disabled = true
    show(problem)
    try {
      if ((await submit(closed.signal)) !== false) close()
    } catch (err) {
      fail(sentence(messageOf(err)))
    } finally {
      button.disabled = !allowed
    }
  }
  if (wide) dialog.className = 'wide'
  dialog.setAttribute('aria-labelledby', 'dialog-title')
  dialog.append(el('form', { onsubmit }, el('h2', { id: 'dialog-title' }, title), problem, ...body,
    el('div.actions', null, el('button', { type: 'button', onclick: close }, 'Cancel'), button)))
  dialog.addEventListener('close', () => {
    closed.abort()
    dialog.remove()
  })
  let lastTyped = typed?.()
  dialog.addEventListener('cancel', (event) => { // the user pressed Escape
    if (typed?.() === lastTyped) return
    event.preventDefault()
    lastTyped = typed?.()
    fail(el('strong', null, 'Your changes are not saved.'), el('p', null, 'Press Escape again to discard them.'))
  })
  document.body.append(dialog)
  dialog.showModal()
}
