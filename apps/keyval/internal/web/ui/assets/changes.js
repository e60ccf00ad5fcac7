// @ts-check
// The keys that changed in a span of time, with their authors, messages and diffs.
import { keyAddress } from './browse.js'
import { escape, fromText, name, oneLine, shortName, toText } from './bytes.js'
import { valueDiff } from './diff.js'
import { el, show } from './dom.js'
import { actionOf, historyFailure, withValues } from './history.js'
import { canReadAll, canWrite, canWriteAll, permissionList, readableIn } from './permissions.js'
import { revertChange, revertPrefix } from './revert.js'
import { revertRevision } from './revertrevision.js'
import { count, time } from './text.js'

/** @import {Bytes} from './bytes.js' */
/** @import {Found} from './changesdata.js' */
/** @import {Change, Group, Moment, Restore, Scan} from './history.js' */
/** @import {Span} from './period.js' */
/** @import {Result} from './revert.js' */

/** Reports whether the events are below the changes, as in the style sheet. The list is then shorter. */
export const isNarrow = () => matchMedia('(max-width: 900px)').matches
const pageSize = () => (isNarrow() ? 4 : 10) // groups
const openDiffs = () => (isNarrow() ? 1 : 3) // shown without a click
const maxEarlier = 20 // changes listed for one key
const maxNamed = 5 // keys of a revision that are named, although they are listed elsewhere

/**
 * Shows the time, the author and the message of a change.
 * @param {Change} change
 */
export function origin({ at, approximate, author, message }) {
  return [
    el('span.muted.number', null, at ? `${approximate ? 'about ' : ''}${time(at)}` : 'time unknown'),
    author && el('span', null, el('span.muted', null, 'by '), oneLine(fromText(author))),
    message && el('q', null, oneLine(fromText(message))),
  ]
}

/** @type {Record<string, string>} */
export const actionGrades = { created: 'good', changed: 'accent', deleted: 'bad' }

/** @param {Change} change */
export const actionBadge = (change) => el('span', { class: `badge ${actionGrades[actionOf(change)]}` }, actionOf(change))

/**
 * Says where the history begins.
 * @param {{begin?: Moment, complete?: Moment}} history
 */
export function beginning({ begin, complete }) {
  if (!begin?.time) return 'The history begins once this node has heard from a leader.'
  const thinned = complete && complete.revision > begin.revision
  const since = complete?.time ? time(complete.time) : `revision ${complete?.revision ?? 0}`
  return `The history begins at ${time(begin.time)}.${thinned ? ` Before ${since}, it may lack changes: those of busy keys, or any that a restore or recovery lost.` : ''}`
}

/**
 * Shows changed keys in a panel.
 * @param {HTMLElement} panel
 * @param {{address: (prefix: Bytes) => string, widen: () => void, reload: () => void}} timeline address is that of the same span with another prefix
 * @param {AbortSignal} signal
 */
export function changeList(panel, timeline, signal) {
  /** @type {{prefix: Bytes, span: Span, found?: Found}} */
  let state
  let pages = 1
  /** @type {Map<number, Change[]>} the listed changes by revision */
  let revisions = new Map()
  let result = '' // of the last revert
  /** @type {(Result & {covers: (key: Bytes) => boolean})[]} */
  const reverts = []
  /** @type {Map<string, boolean>} what the user has expanded or collapsed */
  const expanded = new Map()
  /** @type {Map<string, Change | string>} changes with their values, or a text to show instead */
  const values = new Map()

  const input = /** @type {HTMLInputElement} */ (el('input.grow', { type: 'search', placeholder: 'Key prefix', 'aria-label': 'Key prefix', autocomplete: 'off', spellcheck: 'false' }))
  input.oninput = () => location.replace(timeline.address(fromText(input.value)))
  const reverted = (/** @type {(key: Bytes) => boolean} */ covers) => (/** @type {Result} */ done) => {
    result = done.text
    reverts.push({ ...done, covers })
    timeline.reload()
  }
  const isReverted = (/** @type {Change} */ { key, revision }) => {
    const last = reverts.findLast((r) => r.covers(key))
    return last !== undefined && last.after < revision && revision < last.before
  }
  const confirmAll = ({ prefix, span, found } = state) => revertPrefix(prefix, span.from, found?.scan?.begin, reverted((key) => key.startsWith(prefix)))
  const revertAll = el('button.write', { type: 'button', onclick: () => confirmAll() }, 'Revert all')
  const list = el('div')
  panel.append(el('header', null, el('h2', { id: 'changes' }, 'Changed keys'), input, revertAll), list)

  /** @param {string} id @param {Change} change */
  const diff = (id, change) => {
    if (!values.has(id)) {
      values.set(id, 'Loading…')
      void withValues(change, signal).catch(historyFailure).then((loaded) => {
        values.set(id, loaded ?? 'The history no longer has this change.')
        if (!signal.aborted) draw()
      })
    }
    const loaded = values.get(id) ?? ''
    if (typeof loaded === 'string') return el('p.muted', null, loaded)
    if (loaded.approximate) return el('p.muted', null, 'The history no longer has the earlier value.')
    return valueDiff(loaded.before?.value, loaded.after?.value, `Diff for ${name(change.key)} at revision ${change.revision}`)
  }

  /** @param {string} id @param {boolean} open @param {string} label */
  const toggle = (id, open, label) => el('button.plain.toggle', {
    type: 'button', 'aria-expanded': String(open), onclick: () => { expanded.set(id, !open); values.delete(id); draw() },
  }, label)

  /**
   * Offers to revert the revision of a change, if that has other keys too.
   * @param {Change} change
   */
  const together = (change) => {
    const all = revisions.get(change.revision) ?? []
    const onclick = () => revertRevision(change.revision, state.prefix, (done, keys) => reverted((key) => keys.has(key))(done))
    return all.length > 1 && all.every((c) => canWrite(c.key)) && !all.every(isReverted) && el('button.write', { type: 'button', onclick }, 'Revert together')
  }

  /**
   * Lists groups, with a heading above those whose newest changes are one revision. The heading accounts for all keys
   * of that revision, also for those that are listed with a later change, in a folder, or on a later page.
   * @param {Group[]} groups
   */
  const revisionViews = (groups) => runsOf(groups).flatMap((run) => {
    const [change] = run[0].changes
    const all = revisions.get(change.revision) ?? []
    const view = (/** @type {Group} */ group) => groupView(group, groups.indexOf(group))
    const own = (/** @type {Group} */ group) => group.changes.filter((c) => c.revision === change.revision)
    // A folder may also have keys of other revisions. A busy one keeps to one line.
    const members = run.filter((g) => !g.keys || (!g.busy && own(g).length === g.keys))
    if (all.length < 2 || (members.length === 0 && run[0].busy)) return run.map(view)
    const listed = new Set(members.flatMap(own).map((c) => c.key))
    const rest = all.map((c) => c.key).filter((key) => !listed.has(key)).sort()
    const below = [...members.map(view), ...(rest.length > 0 ? [otherKeys(change.revision, rest, members.length > 0)] : [])]
    for (const item of below) item.classList.add('together')
    return [
      el('li.revision.row', { 'data-key': `revision ${change.revision}` },
        el('strong.grow', null, `Revision ${change.revision} changed ${keysOf(change)} at once`), together(change)),
      ...below, ...run.filter((g) => !members.includes(g)).map(view)]
  })

  /**
   * Counts the keys of a change's revision.
   * @param {Change} change
   */
  const keysOf = ({ revision }) =>
    `${state.found?.scan?.unread.length ? 'at least ' : ''}${count(revisions.get(revision)?.length ?? 0, 'key')}${state.prefix && ' with this prefix'}`

  /** @param {Change} change @param {boolean} byDefault whether its diff is shown @param {HTMLElement} [title] */
  const changeView = (change, byDefault, title) => {
    const id = `${change.revision} ${escape(change.key)}`
    const open = expanded.get(id) ?? byDefault
    const revertible = canWrite(change.key) && !change.approximate && !(change.before?.lease || change.after?.lease)
    return el('div.change', { 'data-key': title ? 'newest' : id },
      el('div.row', null, el('p.row.what', null, title, actionBadge(change), origin(change),
        !title && (revisions.get(change.revision)?.length ?? 0) > 1 && el('span.muted', null, `one of ${keysOf(change)} in revision ${change.revision}`)),
      toggle(id, open, 'Diff'), !title && together(change),
        revertible && (isReverted(change) ? el('span.badge.good', null, 'Reverted')
          : el('button.write', { type: 'button', onclick: () => revertChange(change, reverted((key) => key === change.key)) }, 'Revert'))),
      open && diff(id, change))
  }

  /** @param {Group} group @param {number} i */
  const groupView = (group, i) => {
    const { changes, cut, busy } = group
    const id = `${group.keys ? `folder ${busy}` : 'key'} ${escape(group.name)}`
    if (group.keys) return el('li', { 'data-key': id }, folderView(group, timeline.address))
    const open = expanded.get(id) ?? false
    const title = el('a.mono', { href: keyAddress(group.name) }, shortName(group.name))
    return el('li', { 'data-key': id },
      changeView(changes[0], !busy && i < openDiffs(), title),
      changes.length > 1 && toggle(id, open, `${cut ? 'At least ' : ''}${count(changes.length - 1, 'earlier change')}`),
      open && el('div.earlier', null, changes.slice(1, 1 + maxEarlier).map((c) => changeView(c, false)),
        changes.length > 1 + maxEarlier && el('p.muted', null, 'Select a shorter time to see the others.')))
  }

  const draw = () => {
    const { prefix, found } = state
    const [quiet, busy] = [false, true].map((kind) => found?.groups.filter((g) => g.busy === kind) ?? [])
    const limit = pages * pageSize()
    revertAll.hidden = !prefix || !canWriteAll(prefix) || !found?.groups.length
    show(list,
      permissionList(timeline.address),
      result && el('p.notice.good', null, result),
      !!found?.failure && el('p.notice.warn', null, historyFailure(found.failure)),
      !found && el('p.empty', null, 'Loading…'),
      [...found?.scan?.restores.values() ?? []].map(restoreView),
      found?.scan && found.groups.length + found.scan.restores.size === 0 && emptyView(prefix, state.span, found.scan, timeline.widen),
      el('ul.groups', { 'data-key': 'quiet' }, revisionViews(quiet.slice(0, limit))),
      busy.length > 0 && el('h3', null, 'Busy keys', el('span.muted', null, ' change often or have a lease')),
      el('ul.groups', { 'data-key': 'busy' }, revisionViews(busy.slice(0, limit))),
      Math.max(quiet.length, busy.length) > limit && el('p.more', { 'data-key': 'more' }, el('button', { type: 'button', onclick: () => { pages++; draw() } }, 'Show more')),
      found && footer(found, prefix),
    )
  }

  return {
    /** @param {Bytes} prefix @param {Span} span @param {Found} [found] undefined while it is loading */
    show(prefix, span, found) {
      if (!found) {
        pages = 1
        result = ''
        values.clear()
      }
      if (document.activeElement !== input) input.value = toText(prefix) ?? name(prefix)
      state = { prefix, span, found }
      revisions = Map.groupBy([...found?.scan?.byKey.values() ?? []].flat(), (c) => c.revision)
      draw()
    },
  }
}

/**
 * Splits groups into runs whose newest changes are one revision.
 * @param {Group[]} groups
 */
function runsOf(groups) {
  /** @type {Group[][]} */
  const runs = []
  for (const group of groups) {
    const run = runs.at(-1)
    if (run?.[0].changes[0].revision === group.changes[0].revision) run.push(group)
    else runs.push([group])
  }
  return runs
}

/**
 * Names the keys of a revision that are not listed below its heading.
 * @param {number} revision
 * @param {Bytes[]} keys
 * @param {boolean} more whether others are listed there
 */
const otherKeys = (revision, keys, more) => el('li', { 'data-key': `rest ${revision}` }, el('p.row.what', null,
  el('span.muted', null, `${more ? `and ${count(keys.length, 'more key')}` : count(keys.length, 'key')}:`),
  keys.slice(0, maxNamed).map((key) => el('a.mono', { href: keyAddress(key) }, shortName(key))), keys.length > maxNamed && '…'))

/** @param {Restore} restore */
function restoreView(restore) {
  const when = (/** @type {Moment} */ m) => (m.time ? time(m.time) : `revision ${m.revision}`)
  return el('p.notice.warn', { 'data-key': `restore ${restore.revision}` },
    restore.foreign
      ? `At ${when(restore)}, a restore discarded this cluster's history. The earlier changes are those of another cluster, up to ${when(restore.backup)}.`
      : `At ${when(restore)}, a restore or recovery continued from the keys of ${when(restore.backup)}. The history lacks any changes in between.`)
}

/**
 * @param {Group} group
 * @param {(prefix: Bytes) => string} address
 */
function folderView({ name: folder, keys = 0, changes, cut }, address) {
  const total = `${cut ? 'at least ' : ''}${count(changes.length, 'change')} of ${count(keys, 'key')}`
  return el('p.row.what', null, el('a.mono', { href: address(folder) }, `${shortName(folder)}…`), el('span.badge', null, total), el('span.muted', null, 'last'), origin(changes[0]))
}

/**
 * @param {Bytes} prefix
 * @param {Span} span
 * @param {Scan} scan
 * @param {() => void} widen
 */
function emptyView(prefix, span, { begin }, widen) {
  if (readableIn(prefix).length === 0) return el('p.empty', null, `You do not have permission to read ${prefix ? 'keys with this prefix' : 'any keys'}.`)
  const begins = begin?.time ? Date.parse(begin.time) : Infinity
  if (span.to < begins) return el('p.empty', null, 'This time is before the history begins.')
  return el('div.empty', null, el('p', null, `No keys ${prefix ? 'with this prefix ' : ''}${canReadAll(prefix) ? '' : 'that you can read '}changed in this time.`),
    span.from > begins && el('button', { type: 'button', onclick: widen }, 'Look further back'))
}

/**
 * @param {Found} found
 * @param {Bytes} prefix
 */
function footer({ scan, groups, scanning }, prefix) {
  if (!scan?.begin) return null
  const hint = !prefix && groups.some((g) => canWrite(g.changes[0].key))
  return el('footer.muted', null,
    scanning ? el('p', null, 'Reading the changes of busy keys…')
      : scan.unread.length > 0 && el('p', null, el('strong', null, 'There were too many changes to list them all.'), ' Select a shorter time, or enter a prefix.'),
    el('p', null, beginning(scan), hint && ' To revert several keys at once, enter their prefix.'))
}
