// @ts-check
// The keys view: the key list, and the selected key next to it.
import { addressOf, keyList, parseAddress } from './browse.js'
import { el, show } from './dom.js'
import { showKey } from './value.js'

/** @param {HTMLElement} main */
export function open(main) {
  const listPanel = el('section.panel.browse', { 'aria-label': 'Key list' })
  const valuePanel = el('section.panel.value', { 'aria-label': 'Selected key' })
  const layout = el('div.keys', null, listPanel, valuePanel)
  const list = keyList(listPanel)
  let closeKey = () => {}
  /** @type {import('./bytes.js').Bytes | null | undefined} */
  let selected
  let listAddress = ''
  show(main, el('h1.sr-only', null, 'Keys'), layout)
  return {
    /** @param {string} rest the part of the address after #/keys/ */
    go(rest) {
      const { prefix, key, find } = parseAddress(rest)
      list.go(prefix, key, find)
      layout.classList.toggle('picked', key !== null)
      listAddress = addressOf(prefix, null, find)
      if (selected === key) return
      selected = key
      closeKey()
      closeKey = () => {}
      if (key === null) return show(valuePanel, el('p.empty', null, 'Select a key to see its value and versions.'))
      closeKey = showKey(valuePanel, key, () => listAddress)
      if (valuePanel.getBoundingClientRect().top < 0) scrollTo(0, 0)
    },
    close() {
      closeKey()
      list.close()
    },
  }
}
