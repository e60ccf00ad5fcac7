// @ts-check
import { messageOf } from './api.js'
import { el, show } from './dom.js'
import { sentence } from './text.js'

/** @import {Children} from './dom.js' */
/**
 * A question that only its own buttons answer, so that a second Enter or click does not. While it applies, submitting
 * the form repeats it. Accepting it calls accepted, and submits the form; declining it closes the dialog.
 * @typedef {{content: () => Children[], accept: string, decline?: string, applies?: () => boolean, accepted?: () => void}} Question
 */

/** @type {Set<{unsaved: () => boolean, pending: () => boolean, close: () => void, suspend: () => void, resume: () => void}>} those that are open or suspended */
const dialogs = new Set()

/** Reports whether a dialog has input that is not saved. */
export const hasUnsavedInput = () => [...dialogs].some((d) => d.unsaved())

/** Closes the dialogs, except those with unsaved input or a pending action. */
export function closeDialogs() {
  for (const d of dialogs) if (!d.unsaved() && !d.pending()) d.close()
}

/** Closes the dialogs, but only hides those with unsaved input. */
export function suspendDialogs() {
  for (const d of dialogs) {
    if (d.unsaved()) d.suspend()
    else d.close()
  }
}

/** Shows the suspended dialogs again. */
export function resumeDialogs() {
  for (const d of dialogs) d.resume()
}

/** Closes all dialogs, and discards their input. */
export function discardDialogs() {
  for (const d of dialogs) d.close()
}

/**
 * Opens a dialog with a form, and closes it after a successful submit. Until then the dialog is locked, because closing
 * it would not stop the request.
 * @param {string} title
 * @param {(form: {close: () => void, fail: (...content: Children[]) => void, ask: (question: Question) => void, allow: (allowed: boolean) => void, closed: AbortSignal}) =>
 *   {body: Children[], action: string, danger?: boolean, cancelable?: boolean,
 *   submit: (closed: AbortSignal) => Promise<boolean | void>, wide?: boolean, typed?: () => string}} build submit returns false to keep the dialog open;
 *   typed returns the input that closing it would discard; allow enables or disables the action; cancelable means that closing it stops submit
 */
export function openDialog(title, build) {
  const dialog = /** @type {HTMLDialogElement} */ (document.createElement('dialog'))
  const problem = el('div.problem', { role: 'alert' })
  const closed = new AbortController()
  const close = () => {
    dialog.close()
    dialog.remove()
    closed.abort()
  }
  const fail = (/** @type {Children[]} */ ...content) => {
    show(problem, el('div.notice.bad', null, ...content))
    dialog.scrollTop = 0
  }
  const button = /** @type {HTMLButtonElement} */ (el('button.primary', { type: 'submit' }))
  const cancel = /** @type {HTMLButtonElement} */ (el('button', { type: 'button', onclick: close }, 'Cancel'))
  const progress = el('span.muted.progress', { role: 'status' })
  let allowed = true
  let pending = false
  const allow = (/** @type {boolean} */ now) => {
    allowed = now
    button.disabled = pending || !allowed
  }
  /** @type {Question | undefined} */
  let unanswered
  const ask = (/** @type {Question} */ question) => {
    unanswered = question
    const accept = () => {
      if (button.disabled) return
      unanswered = undefined
      question.accepted?.()
      button.click()
    }
    fail(...question.content(), el('p.row', null, el('button', { type: 'button', onclick: accept }, question.accept),
      question.decline && el('button', { type: 'button', onclick: close }, question.decline)))
  }
  const { body, action, danger, cancelable, submit, wide, typed } = build({ close, fail, ask, allow, closed: closed.signal })
  button.append(action)
  button.classList.toggle('danger', Boolean(danger))
  const setPending = (/** @type {boolean} */ now) => {
    pending = now
    allow(allowed)
    cancel.disabled = pending && !cancelable
    dialog.setAttribute('closedby', cancel.disabled ? 'none' : 'closerequest')
    for (const field of dialog.querySelectorAll('input, textarea')) field.toggleAttribute('readonly', pending)
    show(progress, pending && 'Working…')
  }
  const onsubmit = async (/** @type {Event} */ event) => {
    event.preventDefault()
    if (pending) return
    if (unanswered && (unanswered.applies?.() ?? true)) return ask(unanswered)
    setPending(true)
    show(problem)
    try {
      if ((await submit(closed.signal)) !== false) close()
    } catch (err) {
      fail(sentence(messageOf(err)))
    } finally {
      setPending(false)
    }
  }
  if (wide) dialog.className = 'wide'
  dialog.setAttribute('aria-labelledby', 'dialog-title')
  dialog.append(el('form', { onsubmit }, el('h2', { id: 'dialog-title' }, title), problem, ...body,
    el('div.actions', null, progress, cancel, button)))
  const untouched = typed?.()
  const handle = {
    unsaved: () => typed?.() !== untouched,
    pending: () => pending,
    close,
    suspend() {
      dialog.remove()
      dialog.removeAttribute('open') // unlike close, this fires no event
    },
    resume() {
      if (dialog.isConnected) return
      present()
      fail(el('strong', null, 'Your changes are not saved yet.'))
    },
  }
  const present = () => {
    document.body.append(dialog)
    dialog.showModal()
  }
  dialogs.add(handle)
  addEventListener('beforeunload', (event) => { if (handle.unsaved()) event.preventDefault() }, { signal: closed.signal })
  closed.signal.addEventListener('abort', () => dialogs.delete(handle))
  dialog.addEventListener('close', close)
  // Not all browsers know closedby, and they allow only one cancel event in a row to be prevented.
  addEventListener('keydown', (event) => { if (event.key === 'Escape' && cancel.disabled) event.preventDefault() }, { signal: closed.signal })
  let lastTyped = untouched
  dialog.addEventListener('cancel', (event) => { // the user pressed Escape
    if (typed?.() === lastTyped) return
    event.preventDefault()
    lastTyped = typed?.()
    fail(el('strong', null, 'Your changes are not saved.'), el('p', null, 'Press Escape again to discard them.'))
  })
  present()
}
