// @ts-check
// Creates, edits and deletes keys. Concurrent changes are shown instead of overwritten.
import { fromHex, fromText, name, shortName, toHex, toText } from './bytes.js'
import { valueDiff } from './diff.js'
import { openDialog } from './dialog.js'
import { announce, el } from './dom.js'
import { syntaxError } from './json.js'
import { merge } from './merge.js'
import { replace } from './store.js'
import { undoNote } from './undo.js'

/** @typedef {import('./store.js').Item} Item */
/** @typedef {import('./bytes.js').Bytes} Bytes */
/** @typedef {import('./dialog.js').Question} Question */

/**
 * Converts a value for editing in a text area, which normalizes line endings.
 * @param {Bytes} value
 * @returns {{kind: string, typed: string, read: (typed: string) => Bytes | null}}
 */
function asTyped(value) {
  const text = toText(value)
  if (text !== null && !/[\r\0]/.test(text)) return { kind: 'Value', typed: text, read: fromText }
  if (text !== null && !/\0|\r(?!\n)|(?:^|[^\r])\n/.test(text)) {
    return { kind: 'Value (CRLF line endings)', typed: text.replaceAll('\r\n', '\n'), read: (typed) => fromText(typed.replaceAll('\n', '\r\n')) }
  }
  return { kind: 'Value (binary, in hexadecimal)', typed: toHex(value), read: fromHex }
}

const maxMessage = 512 // bytes

/** Returns a field for the message of a write. Its text function throws if the message is too long. */
export function messageField() {
  const input = /** @type {HTMLInputElement} */ (el('input', { name: 'message', autocomplete: 'off', placeholder: 'The reason for this change, shown in the history' }))
  const text = () => {
    const bytes = fromText(input.value.trim()).length
    if (bytes > maxMessage) throw new Error(`The message has ${bytes} bytes. Shorten it to ${maxMessage}.`)
    return input.value.trim()
  }
  return { field: el('label.field', null, el('span', null, 'Message (optional)'), input), input, text }
}

/**
 * @param {{item?: Item, prefix?: Bytes, done: (key: Bytes) => void}} options an item to edit, or a prefix for a new key
 */
export function edit({ item, prefix = '', done }) {
  const form = asTyped(item?.value ?? '')
  const key = /** @type {HTMLInputElement} */ (el('input', { value: toText(prefix) ?? '', required: true, autocomplete: 'off', spellcheck: 'false' }))
  const value = /** @type {HTMLTextAreaElement} */ (el('textarea', { rows: 14, spellcheck: 'false' }))
  value.value = form.typed
  const message = messageField()
  const action = item ? 'Save' : 'Create'
  const targetKey = () => item?.key ?? fromText(key.value)
  let stored = item // the version that the user has agreed to replace
  /** @type {{name?: string, text?: string}} what the user has agreed to store, although it looks like a mistake */
  const accepted = {}
  key.setSelectionRange(key.value.length, key.value.length)

  /** @returns {Question | undefined} */
  const missingName = () => {
    const typed = key.value
    const lacksName = () => key.value === typed && (typed.endsWith('/') || (typed === key.defaultValue && value.value === ''))
    if (item || typed === accepted.name || !lacksName()) return undefined
    key.focus()
    return {
      content: () => [el('strong', null, 'Enter a name for the key.'), el('p', null, el('code', null, typed), ' is only the prefix. Nothing was written.')],
      accept: 'Use the prefix as the name', applies: lacksName, accepted: () => { accepted.name = typed },
    }
  }

  /** @returns {Question | undefined} */
  const invalidJSON = () => {
    const [text, target] = [value.value, targetKey()]
    const invalid = syntaxError(text, form.typed, target)
    if (!invalid || text === accepted.text) return undefined
    return {
      content: () => [el('strong', null, 'This is not valid JSON.'), el('p', null, `${invalid}. Nothing was written.`)],
      accept: `${action} anyway`, applies: () => value.value === text && targetKey() === target, accepted: () => { accepted.text = text },
    }
  }

  /**
   * Merges another's change into the text if it can, and shows what writing would then change.
   * @param {Bytes} target
   * @param {Item | undefined} before the version that the write expected
   * @param {Item | undefined} current
   * @returns {Question}
   */
  const conflict = (target, before, current) => {
    const question = { decline: 'Discard my changes', applies: () => targetKey() === target, accepted: () => { stored = current } }
    if (!current) return { ...question, content: () => [el('strong', null, 'This key was deleted while you were editing it.')], accept: 'Recreate it' }
    const [old, theirs] = [before && asTyped(before.value), asTyped(current.value)]
    const merged = form.read !== fromHex && old?.kind === form.kind && theirs.kind === form.kind && merge(old.typed, value.value, theirs.typed)
    if (merged) value.value = merged.text
    const state = !merged ? '' : merged.conflict ? 'Both changes affect the same lines.' : 'Your text now has both changes.'
    return {
      ...question,
      accept: merged && !merged.conflict ? 'Save both changes' : 'Overwrite',
      content: () => [el('strong', null, before ? 'This key was changed while you were editing it.' : 'This key already exists.'),
        el('p', null, `Nothing was written. ${state} Diff from the current revision, ${current.revision}:`),
        valueDiff(current.value, form.read(value.value) ?? '')],
    }
  }

  openDialog(item ? `Edit ${shortName(item.key)}` : 'New key', ({ ask }) => ({
    wide: true,
    action,
    body: [!item && el('label.field', null, el('span', null, 'Key'), key), el('label.field', null, el('span', null, form.kind), value), message.field],
    typed: () => JSON.stringify([key.value, value.value, message.input.value]),
    submit: async () => {
      const written = form.read(value.value)
      if (written === null) throw new Error('Invalid hexadecimal: each byte needs two digits from 0 to f.')
      const target = targetKey()
      const before = stored?.key === target ? stored : undefined
      if (written === before?.value) {
        if (message.text()) throw new Error('The value has not changed, so there is no change for your message.')
        announce('Nothing has changed')
        done(target)
        return true
      }
      const question = missingName() ?? invalidJSON()
      if (question) {
        ask(question)
        return false
      }
      const result = await replace(target, before?.revision ?? 0, written, message.text())
      if (!result.done) {
        ask(conflict(target, before, result.item))
        return false
      }
      announce('Saved')
      done(target)
      return true
    },
  }))
}

/**
 * Reverts a key to an earlier value.
 * @param {Bytes} key
 * @param {Item | undefined} current undefined if the key is deleted
 * @param {Item} old
 */
export function revertTo(key, current, old) {
  const message = messageField()
  openDialog(`Revert to revision ${old.revision}?`, ({ closed }) => ({
    action: 'Revert',
    body: [el('p', null, el('code', null, name(key)), ' will get the value of that revision.'), current && undoNote(current, old.value, closed),
      el('p', null, 'If the key has a lease now, it keeps that lease, and still expires with it.'), message.field],
    submit: () => ifUnchanged(replace(key, current?.revision ?? 0, old.value, message.text() || `revert to r${old.revision}`)),
  }))
}

/** @param {Item} item */
export function remove(item) {
  const message = messageField()
  openDialog('Delete this key?', ({ closed }) => ({
    action: 'Delete',
    danger: true,
    body: [el('p', null, el('code', null, name(item.key)), ' will be deleted.'), undoNote(item, null, closed), message.field],
    submit: () => ifUnchanged(replace(item.key, item.revision, null, message.text())),
  }))
}

/** @param {ReturnType<typeof replace>} replacing */
async function ifUnchanged(replacing) {
  const result = await replacing
  if (!result.done) throw new Error('Nothing was written, because the key has just changed. Close this dialog to see its new value.')
}
