// @ts-check
// The keys view: the key list, and next to it the selected key, or else the usage of the listed prefix.
import { addressOf, keyList, parseAddress } from './browse.js'
import { el, show } from './dom.js'
import { showUsage } from './usage.js'
import { showKey } from './value.js'

/** @param {HTMLElement} main */
export function open(main) {
  const listPanel = el('section.panel.browse', { 'aria-label': 'Key list' })
  const valuePanel = el('section.panel.value', { 'aria-label': 'Selected key' })
  const usagePanel = el('div.stack.usage')
  const layout = el('div.keys', null, listPanel, valuePanel, usagePanel)
  const list = keyList(listPanel)
  let closePanel = () => {}
  let shown = ''
  let listAddress = ''
  show(main, el('h1.sr-only', null, 'Keys'), layout)
  return {
    /** @param {string} rest the part of the address after #/keys/ */
    go(rest) {
      const { prefix, key, find } = parseAddress(rest)
      list.go(prefix, key, find)
      layout.classList.toggle('picked', key !== null)
      listAddress = addressOf(prefix, null, find)
      const wanted = key === null ? `usage ${prefix}` : `key ${key}`
      if (shown === wanted) return
      shown = wanted
      closePanel()
      show(key === null ? valuePanel : usagePanel)
      closePanel = key === null ? showUsage(usagePanel, prefix) : showKey(valuePanel, key, () => listAddress)
      if (key === null) return
      valuePanel.querySelector('h2')?.focus({ preventScroll: true })
      if (valuePanel.getBoundingClientRect().top < 0) scrollTo(0, 0)
    },
    close() {
      closePanel()
      list.close()
    },
  }
}
