// @ts-check
// Reverts keys to an earlier state. The dialog shows a dry run, and reverts only if the keys are still as it saw them.
import { call, messageOf, Problem } from './api.js'
import { escape, fromText, fromWire, name, oneLine, shortName } from './bytes.js'
import { openDialog } from './dialog.js'
import { valueDiff } from './diff.js'
import { announce, el, show } from './dom.js'
import { messageField } from './edit.js'
import { stamp } from './period.js'
import { itemOf } from './store.js'
import { count, number, sentence, time } from './text.js'

/** @import {Bytes} from './bytes.js' */
/** @import {Item} from './store.js' */
/**
 * @typedef {{revision: number, to: number, to_last?: number, written: number, deleted: number, skipped: number}} Outcome
 * @typedef {{key: Bytes, before?: Item, after?: Item, unknown: boolean}} Difference
 * @typedef {Outcome & {target: Target, differences: Difference[], incomplete?: Problem}} Plan incomplete is why the revert must be partial
 * @typedef {{to: string} | {to_revision: number}} Target
 * @typedef {{text: string, after: number, before: number}} Result all changes between the revisions after and before were reverted
 */

export const shownKeys = 20

/**
 * Reverts a key to its state before a change.
 * @param {import('./history.js').Change} change
 * @param {(result: Result) => void} done
 */
export function revertChange(change, done) {
  const when = change.at ? `the change at ${time(change.at)}` : `revision ${change.revision}`
  confirmRevert(`Revert ${shortName(change.key)}?`, `The key returns to its state before ${when}.`,
    `key=${escape(change.key)}`, { to_revision: change.revision - 1 }, done, (signal) => laterChanges(change, signal))
}

const shownChanges = 5

/**
 * Warns of the changes that a key has had since a change, because reverting that one undoes them too.
 * @param {import('./history.js').Change} change
 * @param {AbortSignal} signal
 */
async function laterChanges({ key, revision }, signal) {
  const page = await call(`/history?key=${escape(key)}&since_revision=${revision}&limit=${shownChanges}&keys_only=true&consistency=linearizable`, { signal })
  /** @type {{revision: number, time?: string, author?: string, message?: string}[]} */
  const later = page.changes ?? []
  if (later.length === 0) return null
  return el('div.notice.warn', { role: 'alert' },
    el('strong', null, `This key has changed again. Reverting it also undoes ${later.length > 1 ? 'these later changes' : 'this later change'}:`),
    el('ul', null, later.map((c) => el('li', null,
      oneLine(fromText([`revision ${c.revision}`, c.time && `at ${time(c.time)}`, c.author && `by ${c.author}`, c.message && `“${c.message}”`].filter(Boolean).join(' '))))),
    page.cursor && later.length === shownChanges && el('li', null, 'and any between these and the reverted one')))
}

/**
 * Reverts the keys with a prefix to their state at a time, or where the history begins if that is later.
 * @param {Bytes} prefix
 * @param {number} at
 * @param {import('./history.js').Moment | undefined} begin
 * @param {(result: Result) => void} done
 */
export function revertPrefix(prefix, at, begin, done) {
  const early = begin?.time && at <= Date.parse(begin.time)
  const when = early ? `${time(begin.time ?? at)}, where the history begins` : time(at)
  confirmRevert(`Revert all keys with the prefix ${name(prefix)}?`, `The keys return to their state at ${when}. All later changes are reverted in one transaction.`,
    `prefix=${escape(prefix)}`, early ? { to_revision: begin.revision } : { to: stamp(at) }, done)
}

/**
 * @param {string} title
 * @param {string} text
 * @param {string} keys the query that selects the keys
 * @param {Target} target
 * @param {(result: Result) => void} done
 * @param {(signal: AbortSignal) => Promise<HTMLElement | null>} [warning] runs after each dry run
 */
function confirmRevert(title, text, keys, target, done, warning) {
  const preview = el('div.stack.preview', null, el('p.muted', null, 'Checking what would change…'))
  const message = messageField()
  /** @type {Plan} */
  let plan
  openDialog(title, ({ ask, allow, closed }) => {
    const check = async () => {
      allow(false)
      try {
        plan = await dryRun(keys, target, closed)
        show(preview, plan.written + plan.deleted > 0 && await warning?.(closed), ...planView(plan))
        allow(plan.written + plan.deleted > 0)
      } catch (err) {
        show(preview, el('p.notice.bad', { role: 'alert' }, `${sentence(messageOf(err))}.`))
      }
    }
    const submit = async () => {
      try {
        const body = { ...plan.target, expected_revision: plan.revision, partial: Boolean(plan.incomplete) }
        const outcome = await call(`/revert?${keys}`, { method: 'POST', body, message: message.text(), timeout: 60_000 })
        const result = `Reverted ${count(outcome.written + outcome.deleted, 'key')} in revision ${outcome.revision}.${plan.incomplete ? ' Keys with an incomplete history were left out.' : ''}`
        announce(result)
        done({ text: result, after: plan.incomplete ? Infinity : plan.to_last || plan.to, before: outcome.revision })
        return true
      } catch (err) {
        if (!(err instanceof Problem) || err.status !== 409) throw err
        const changed = err.code === 'changed' && err.keyCount > 0
        ask({
          content: () => [el('strong', null, changed ? 'These keys have changed since the preview:' : `${sentence(err.message)}.`), keyList(err),
            el('p', null, 'Nothing was written. The preview below is now up to date.')],
          accept: 'Revert anyway',
        })
        await check()
        return false
      }
    }
    void check()
    return { wide: true, action: 'Revert', body: [el('p', null, text), preview, message.field], submit }
  })
}

/**
 * @param {string} keys
 * @param {Target} target
 * @param {AbortSignal} signal
 * @returns {Promise<Plan>}
 */
async function dryRun(keys, target, signal) {
  const run = (/** @type {boolean} */ partial) => call(`/revert?${keys}`, { method: 'POST', body: { ...target, dry_run: true, partial }, signal, readOnly: true })
  /** @type {Problem | undefined} */
  let incomplete
  const outcome = await run(false).catch((err) => {
    if (!(err instanceof Problem) || err.code !== 'history_incomplete') throw err
    incomplete = err
    return run(true)
  })
  // A time that may mean several revisions stays a time, so that what changed between them stays unknown.
  const exact = outcome.to_last && 'to' in target ? target : { to_revision: outcome.to }
  const since = 'to' in exact ? `since=${encodeURIComponent(exact.to)}` : `since_revision=${exact.to_revision}`
  const diff = await call(`/diff?${keys}&${since}&limit=${shownKeys}&consistency=linearizable`, { signal })
  return { ...outcome, target: exact, differences: (diff.items ?? []).map(differenceOf), incomplete }
}

/** @param {any} d @returns {Difference} */
export const differenceOf = (d) => ({
  key: fromWire(d.key, d.encoding), before: d.before && itemOf(d.before), after: d.after && itemOf(d.after), unknown: Boolean(d.unknown),
})

/** @param {Problem} problem */
function keyList({ keys, keyCount }) {
  return el('ul', null, keys.slice(0, shownKeys).map((key) => el('li', null, el('code', null, name(key)))),
    keyCount > Math.min(keys.length, shownKeys) && el('li', null, `and ${number(keyCount - Math.min(keys.length, shownKeys))} more`))
}

/** @param {Pick<Plan, 'written' | 'deleted' | 'skipped' | 'differences' | 'incomplete'>} plan */
export function planView({ written, deleted, skipped, differences, incomplete }) {
  const effects = [written > 0 && `writes ${count(written, 'key')}`, deleted > 0 && `deletes ${count(deleted, 'key')}`].filter(Boolean)
  const summary = effects.length > 0 ? `This ${effects.join(' and ')}.` : skipped > 0 || incomplete ? 'Nothing can be reverted.' : 'There is nothing to revert: the values are already the same.'
  const unlisted = written + deleted + skipped - differences.length
  return [
    el('p', { role: 'status' }, el('strong', null, summary), skipped > 0 && ` ${count(skipped, 'key is', 'keys are')} skipped.`),
    incomplete && el('div.notice.warn', null,
      el('p', null, 'The history of that time is incomplete. Keys whose earlier state is unknown are skipped, and some deleted keys may not return.'), keyList(incomplete)),
    differences.length > 0 && el('ul.stack', null, differences.map(differenceItem)),
    unlisted > 0 && el('p.muted', null, `${count(unlisted, 'more key is', 'more keys are')} not shown.`),
  ]
}

/** @param {Difference} difference */
function differenceItem({ key, before, after, unknown }) {
  const skipped = unknown ? 'skipped: earlier value unknown' : (before?.lease || after?.lease) && 'skipped: has a lease'
  const [grade, effect] = skipped ? ['warn', skipped] : !before ? ['bad', 'will be deleted'] : !after ? ['good', 'will be recreated'] : ['accent', 'will be changed']
  return el('li.change', { 'data-key': escape(key) },
    el('p.row', null, el('code', null, name(key)), el('span', { class: `badge ${grade}` }, effect)),
    !skipped && valueDiff(after?.value, before?.value, `Diff for ${name(key)}`))
}
