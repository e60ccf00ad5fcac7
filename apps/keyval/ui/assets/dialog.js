// @ts-check
import { words } from './api.js'
import { el, show } from './dom.js'
import { sentence } from './text.js'

/**
 * Opens a dialog with a form, and closes it once it is done.
 * @param {string} title
 * @param {(form: {close: () => void, fail: (...why: import('./dom.js').Children[]) => void}) => {body: import('./dom.js').Children[], action: string, danger?: boolean,
 *   submit: (closed: AbortSignal) => Promise<boolean | void>, wide?: boolean, typed?: () => string}} build submit returns false where the dialog is to stay;
 *   typed returns what would be lost by closing it
 */
export function openDialog(title, build) {
  const dialog = /** @type {HTMLDialogElement} */ (document.createElement('dialog'))
  const problem = el('div.problem', { role: 'alert' })
  const close = () => dialog.close()
  const fail = (/** @type {import('./dom.js').Children[]} */ ...why) => show(problem, el('div.notice.bad', null, ...why))
  const { body, action, danger, submit, wide, typed } = build({ close, fail })
  const button = /** @type {HTMLButtonElement} */ (el('button.primary', { type: 'submit', class: danger ? 'primary danger' : 'primary' }, action))
  const closed = new AbortController()
  const onsubmit = async (/** @type {Event} */ event) => {
    event.preventDefault()
    button.disabled = true
    show(problem)
    try {
      if ((await submit(closed.signal)) !== false) close()
    } catch (err) {
      fail(sentence(words(err)))
    } finally {
      button.disabled = false
    }
  }
  if (wide) dialog.className = 'wide'
  dialog.setAttribute('aria-labelledby', 'asked')
  dialog.append(el('form', { onsubmit }, el('h2', { id: 'asked' }, title), problem, ...body,
    el('div.actions', null, el('button', { type: 'button', onclick: close }, 'Cancel'), button)))
  dialog.addEventListener('close', () => {
    closed.abort()
    dialog.remove()
  })
  let known = typed?.()
  dialog.addEventListener('cancel', (event) => { // of the key Escape
    if (typed?.() === known) return
    event.preventDefault()
    known = typed?.()
    fail(el('strong', null, 'Your changes are not saved.'), el('p', null, 'Press Escape again to discard them.'))
  })
  document.body.append(dialog)
  dialog.showModal()
}
