// @ts-check
// Reverts the keys of one revision together, and leaves all other keys alone.
import { call, messageOf, Problem } from './api.js'
import { escape, name, toBase64 } from './bytes.js'
import { openDialog } from './dialog.js'
import { announce, el, show } from './dom.js'
import { messageField } from './edit.js'
import { canReadAll, readableIn } from './permissions.js'
import { query } from './ranges.js'
import { differenceOf, planView, shownKeys } from './revert.js'
import { count, sentence } from './text.js'

/** @import {Bytes} from './bytes.js' */
/** @import {Difference, Result} from './revert.js' */

/**
 * @param {number} revision
 * @param {Bytes} prefix limits the keys
 * @param {(result: Result, keys: Set<Bytes>) => void} done
 */
export function revertRevision(revision, prefix, done) {
  const preview = el('div.stack.preview', null, el('p.muted', null, 'Checking what would change…'))
  const message = messageField()
  const scope = `${prefix ? ` under ${name(prefix)}` : ''}${canReadAll(prefix) ? '' : ' and that you can read'}`
  /** @type {Difference[]} */
  let keys = []
  let direct = false // the cluster reverts the revision itself, so the page sends no transaction
  openDialog(`Revert revision ${revision}?`, ({ allow, closed }) => {
    const check = async () => {
      allow(false)
      try {
        const all = await changesOf(revision, prefix, closed)
        keys = all.filter((d) => !d.before?.lease && !d.after?.lease)
        const plan = await dryRun(keys, revision, closed)
        direct = plan.direct
        if (plan.later.length > 0) {
          show(preview, el('div.notice.bad', { role: 'alert' }, el('strong', null, 'These keys have changed again, so nothing can be reverted:'),
            el('ul', null, plan.later.slice(0, shownKeys))))
        } else {
          show(preview, ...planView({ ...plan, skipped: all.length - keys.length, differences: all.slice(0, shownKeys) }))
        }
        allow(keys.length > 0 && plan.later.length === 0)
      } catch (err) {
        show(preview, el('p.notice.bad', { role: 'alert' }, `${sentence(messageOf(err))}.`))
      }
    }
    const submit = async () => {
      const [path, body] = direct ? [revertPath(keys), { change: revision }] : ['/txn', transaction(keys, revision)]
      const response = await call(path, { method: 'POST', body, message: message.text() || `revert r${revision}`, timeout: 60_000 }).catch((err) => {
        if (!(err instanceof Problem) || err.code !== 'changed') throw err
        return { succeeded: false }
      })
      if (response.succeeded === false) {
        await check()
        return false
      }
      const text = `Reverted ${count(direct ? response.written + response.deleted : keys.length, 'key')} of revision ${revision} in revision ${response.revision}.`
      announce(text)
      done({ text, after: revision - 1, before: response.revision }, new Set(keys.map((d) => d.key)))
      return true
    }
    void check()
    const text = `The keys that this revision changed${scope} return to their earlier state, in one transaction. Later changes of other keys stay.`
    return { wide: true, action: 'Revert', body: [el('p', null, text), preview, message.field], submit }
  })
}

/**
 * Reads the differences that a revision made.
 * @param {number} revision
 * @param {Bytes} prefix
 * @param {AbortSignal} signal
 * @returns {Promise<Difference[]>}
 */
async function changesOf(revision, prefix, signal) {
  const tooOld = new Error(`this revision has left the recent history: run keyval revert -change r${revision}${prefix && ' with your prefix as -prefix'}, which can look further back`)
  const all = []
  for (const range of readableIn(prefix)) {
    for (let cursor = '', more = true; more;) {
      const page = await call(`/diff?${query(range)}&since_revision=${revision - 1}&until_revision=${revision}&consistency=linearizable${cursor}`, { signal })
        .catch((err) => { throw err instanceof Problem && err.code === 'compacted' ? tooOld : err })
      const items = /** @type {Difference[]} */ (page.items.map(differenceOf))
      if (page.incomplete || items.some((d) => d.unknown)) throw tooOld
      all.push(...items)
      more = Boolean(page.cursor)
      cursor = `&cursor=${encodeURIComponent(page.cursor)}`
    }
  }
  return all
}

const maxBytes = 2.9 * 1024 * 1024 // what a request of 4 MiB holds in base64
const directFormat = 12 // the first in which the cluster reverts a revision itself

/** @param {Difference[]} keys sorted, and not empty */
const revertPath = (keys) => `/revert?${query({ from: keys[0].key, to: `${keys[keys.length - 1].key}\0` })}`

/**
 * Returns what a revert of the keys would do, or the later changes that prevent it. It takes a transaction
 * in an older format, and for a user who cannot write all keys between them.
 * @param {Difference[]} keys
 * @param {number} revision
 * @param {AbortSignal} signal
 */
async function dryRun(keys, revision, signal) {
  const laterOf = async (/** @type {Bytes[]} */ names) => (await Promise.all(names.map((key) => laterChange(key, revision, signal)))).filter(Boolean)
  if (keys.length > 0 && (await call('/status', { signal })).min_command_version >= directFormat) {
    try {
      /** @type {{written: number, deleted: number}} */
      const { written, deleted } = await call(revertPath(keys), { method: 'POST', body: { change: revision, dry_run: true }, signal, readOnly: true })
      return { direct: true, written, deleted, later: [] }
    } catch (err) {
      const later = err instanceof Problem && err.code === 'changed' ? await laterOf(err.keys.slice(0, shownKeys)) : []
      if (later.length > 0) return { direct: true, written: 0, deleted: 0, later }
      if (!(err instanceof Problem) || err.status !== 403) throw err
    }
  }
  const bytes = keys.reduce((sum, d) => sum + 2 * d.key.length + (d.before?.value.length ?? 0), 0)
  if (keys.length > (await call('/settings', { signal })).max_operations || bytes > maxBytes) {
    throw new Error('this revision changed more than one transaction can: enter a prefix, and use Revert all, which also reverts later changes')
  }
  const deleted = keys.filter((d) => !d.before).length
  return { direct: false, written: keys.length - deleted, deleted, later: await laterOf(keys.map((d) => d.key)) }
}

/**
 * Describes the newest change of a key after a revision, if there is one.
 * @param {Bytes} key
 * @param {number} revision
 * @param {AbortSignal} signal
 */
async function laterChange(key, revision, signal) {
  const page = await call(`/history?key=${escape(key)}&since_revision=${revision - 1}&limit=1&keys_only=true&consistency=linearizable`, { signal })
  if (page.restores) throw new Error(`the cluster was restored or recovered at revision ${page.restores[0].revision}, so revision ${revision} cannot be reverted alone`)
  const change = page.changes[0]
  return change?.revision > revision && el('li', null, el('code', null, name(key)), ` in revision ${change.revision}`)
}

/**
 * @param {Difference[]} keys
 * @param {number} revision
 */
function transaction(keys, revision) {
  const named = (/** @type {Difference} */ d) => ({ key: toBase64(d.key), encoding: 'base64' })
  return {
    compare: keys.map((d) => ({ ...named(d), target: 'mod_revision', op: '=', value: d.after ? revision : 0 })),
    success: keys.map((d) => (d.before ? { op: 'put', ...named(d), value: toBase64(d.before.value) } : { op: 'delete', ...named(d) })),
  }
}
