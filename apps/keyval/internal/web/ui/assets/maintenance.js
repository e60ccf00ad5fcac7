// @ts-check
// Maintenance actions. Each asks for confirmation.
import { call, loginKey, send, urlOf } from './api.js'
import { escape, fromText } from './bytes.js'
import { openDialog } from './dialog.js'
import { announce, el } from './dom.js'
import { noteRemoval } from './health.js'
import { count } from './text.js'

/** @param {string} id */
export const confirmTransfer = (id) => openDialog(`Make ${id} the leader?`, () => ({
  action: 'Transfer leadership',
  body: [el('p', null, 'Writes pause briefly during the transfer.')],
  submit: async () => {
    await call('/leader', { method: 'POST', body: { id } })
    announce(`${id} is now the leader`)
  },
}))

/** @param {string} id @param {boolean} drained */
export const confirmDrain = (id, drained) => openDialog(`${drained ? 'Drain' : 'Undrain'} ${id}?`, () => ({
  action: `${drained ? 'Drain' : 'Undrain'} ${id}`,
  body: [el('p', null, drained
    ? 'Drain a member before maintenance. If it is the leader, it transfers leadership first. It still votes and serves requests, but leads only when no other member can.'
    : 'The member can become the leader again.')],
  submit: async () => {
    await call(`/cluster/${escape(fromText(id))}`, { method: 'PATCH', body: { drained }, timeout: 60_000 })
    announce(`${id} is ${drained ? '' : 'no longer '}drained`)
  },
}))

/** @param {number} voters @param {number} up */
const spareVoters = (voters, up) => up - Math.floor(voters / 2) - 1

/** @param {number} voters @param {number} up */
function remaining(voters, up) {
  const spare = spareVoters(voters, up)
  const effect = spare < 0 ? 'would have no quorum, and will refuse this' : spare === 0 ? 'will not tolerate any failure' : `will tolerate ${count(spare, 'failure')}`
  return `${count(voters, 'voter')} will remain${up < voters ? `, of which ${count(voters - up, 'is', 'are')} not responding` : ''}, so the cluster ${effect}.`
}

/**
 * @param {string} id
 * @param {number} voters the number of remaining voters
 * @param {number} up how many of them respond
 */
export const confirmRemove = (id, voters, up) => openDialog(`Remove ${id} from the cluster?`, ({ allow }) => {
  allow(spareVoters(voters, up) >= 0)
  return {
    action: `Remove ${id}`,
    danger: true,
    body: [
      el('p', null, 'The node will stop, and can join again only after keyval rejoin has set its data aside.'),
      el('p', null, remaining(voters, up)),
    ],
    submit: async () => {
      await call(`/cluster/${escape(fromText(id))}`, { method: 'DELETE', timeout: 60_000 })
      announce(`${id} was removed`)
      noteRemoval(id)
    },
  }
})

export const confirmBackup = () => openDialog('Download a backup?', () => ({
  action: 'Download',
  cancelable: true,
  body: [
    el('p', null, 'The file contains all keys, values and users. Protect it as you would the cluster.'),
    el('p', null, 'To restore it, run ', el('code', null, 'keyval restore FILE'), '.'),
  ],
  submit: saveBackup,
}))

/**
 * A link streams the backup to disk, but cannot send the key of a login. With a login, the page fetches it first.
 * @param {AbortSignal} signal
 */
async function saveBackup(signal) {
  if (!loginKey()) return el('a', { href: urlOf('/backup').href, download: '' }).click()
  const response = await send('/backup', { signal })
  const download = /filename="(.+)"/.exec(response.headers.get('Content-Disposition') ?? '')?.[1] ?? 'keyval.backup'
  const href = URL.createObjectURL(await response.blob())
  el('a', { href, download }).click()
  setTimeout(() => URL.revokeObjectURL(href), 60_000) // the download has started by then
}
