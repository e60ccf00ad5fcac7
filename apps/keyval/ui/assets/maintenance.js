// @ts-check
// What changes the cluster, each with a question before it.
import { call, loginKey, send, urlOf } from './api.js'
import { escape, fromText } from './bytes.js'
import { openDialog } from './dialog.js'
import { el, say } from './dom.js'

/** @param {string} id */
export const askToLead = (id) => openDialog(`Let ${id} lead?`, () => ({
  action: `Let ${id} lead`,
  body: [el('p', null, 'Writes wait for a moment while the lead changes.')],
  submit: async () => {
    await call('/leader', { method: 'POST', body: { id } })
    say(`${id} leads`)
  },
}))

/**
 * @param {string} id
 * @param {number} voters that are left then
 */
export const askToRemove = (id, voters) => openDialog(`Remove ${id} from the cluster?`, () => ({
  action: `Remove ${id}`,
  danger: true,
  body: [
    el('p', null, 'The node stops, and can join again only with an empty data directory.'),
    el('p', null, voters < 3 ? `${voters === 1 ? 'One voter is' : `${voters} voters are`} left then, and none of them may fail.`
      : `${voters} voters are left then, of which ${Math.floor((voters - 1) / 2)} may fail.`),
  ],
  submit: async () => {
    await call(`/cluster/${escape(fromText(id))}`, { method: 'DELETE', timeout: 60_000 })
    say(`${id} is removed`)
  },
}))

export const askForBackup = () => openDialog('Make a backup?', () => ({
  action: 'Download',
  body: [
    el('p', null, 'Your browser saves a file with all keys, values and users. Keep it as safe as the cluster itself.'),
    el('p', null, el('code', null, 'keyval restore FILE'), ' brings it back.'),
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
