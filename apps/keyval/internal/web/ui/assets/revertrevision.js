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
  openDialog(`Revert revision ${revision}?`, ({ allow, closed }) => {
    const check = async () => {
      allow(false)
      try {
        const all = await changesOf(revision, prefix, closed)
        keys = all.filter((d) => !d.before?.lease && !d.after?.lease)
        const deleted = keys.filter((d) => !d.before).length
        const later = (await Promise.all(keys.map((d) => laterChange(d, revision, closed)))).filter(Boolean)
        if (later.length > 0) {
          show(preview, el('div.notice.bad', { role: 'alert' }, el('strong', null, 'These keys have changed again, so nothing can be reverted:'),
            el('ul', null, later.slice(0, shownKeys))))
        } else {
          show(preview, ...planView({ written: keys.length - deleted, deleted, skipped: all.length - keys.length, differences: all.slice(0, shownKeys) }))
        }
        allow(keys.length > 0 && later.length === 0)
      } catch (err) {
        show(preview, el('p.notice.bad', { role: 'alert' }, `${sentence(messageOf(err))}.`))
      }
    }
    const submit = async () => {
      const response = await call('/txn', { method: 'POST', body: transaction(keys, revision), message: message.text() || `revert r${revision}` })
      if (!response.succeeded) {
        await check()
        return false
      }
      const text = `Reverted ${count(keys.length, 'key')} of revision ${revision} in revision ${response.revision}.`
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
 * Reads the differences that a revision made. They must fit into one transaction.
 * @param {number} revision
 * @param {Bytes} prefix
 * @param {AbortSignal} signal
 * @returns {Promise<Difference[]>}
 */
async function changesOf(revision, prefix, signal) {
  const tooOld = new Error(`this revision has left the recent history: run keyval revert -change r${revision}${prefix && ' with your prefix as -prefix'}, which can look further back`)
  const settings = await call('/settings', { signal })
  const all = []
  let bytes = 0
  for (const range of readableIn(prefix)) {
    for (let cursor = '', more = true; more;) {
      const page = await call(`/diff?${query(range)}&since_revision=${revision - 1}&until_revision=${revision}&consistency=linearizable${cursor}`, { signal })
        .catch((err) => { throw err instanceof Problem && err.code === 'compacted' ? tooOld : err })
      const items = /** @type {Difference[]} */ (page.items.map(differenceOf))
      if (page.incomplete || items.some((d) => d.unknown)) throw tooOld
      all.push(...items)
      bytes += items.reduce((sum, d) => sum + 2 * d.key.length + (d.before?.value.length ?? 0), 0)
      if (all.length > settings.max_operations || bytes > maxBytes) {
        throw new Error('this revision changed more than one transaction can: enter a prefix, and use Revert all, which also reverts later changes')
      }
      more = Boolean(page.cursor)
      cursor = `&cursor=${encodeURIComponent(page.cursor)}`
    }
  }
  return all
}

const maxBytes = 2.9 * 1024 * 1024 // what a request of 4 MiB holds in base64

/**
 * Describes the newest change of a key after a revision, if there is one.
 * @param {Difference} difference
 * @param {number} revision
 * @param {AbortSignal} signal
 */
async function laterChange({ key }, revision, signal) {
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
