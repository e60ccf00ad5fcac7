// @ts-check
// The keys view: the key list, and next to it the selected key, or else the usage of the listed prefix.
import { addressOf, keyList, parseAddress } from './browse.js'
import { el, show } from './dom.js'
import { showUsage } from './usage.js'
import { showKey } from './value.js'

const maxPlaces = 20
const visited = 'visited' // the state of a history entry that this view has shown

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
  /** @type {Map<string, {list: import('./browse.js').Place, y: number}>} where the user left each address, oldest first */
  const places = new Map()
  /** @type {{address: string, prefix: string} | undefined} */
  let current
  show(main, el('h1.sr-only', null, 'Keys'), layout)

  const leave = (/** @type {string} */ address) => {
    places.delete(address)
    places.set(address, { list: list.place(), y: scrollY })
    if (places.size > maxPlaces) places.delete([...places.keys()][0])
  }
  /** @param {string} prefix @param {string | null} key */
  const showPanel = (prefix, key) => {
    const wanted = key === null ? `usage ${prefix}` : `key ${key}`
    if (shown === wanted) return
    shown = wanted
    closePanel()
    show(key === null ? valuePanel : usagePanel)
    closePanel = key === null ? showUsage(usagePanel, prefix) : showKey(valuePanel, key, () => listAddress)
    if (key === null) return
    valuePanel.querySelector('h2')?.focus({ preventScroll: true })
    if (valuePanel.getBoundingClientRect().top < 0) scrollTo(0, 0)
  }
  return {
    /** @param {string} rest the part of the address after #/keys/ */
    go(rest) {
      const { prefix, key, find } = parseAddress(rest)
      const address = addressOf(prefix, key, find)
      const goesUp = key === null && current?.prefix.startsWith(prefix) && !(document.activeElement instanceof HTMLInputElement)
      const returns = history.state === visited || goesUp
      history.replaceState(visited, '')
      history.scrollRestoration = 'manual' // the browser would scroll before the list is there
      if (current) leave(current.address)
      const place = returns ? places.get(address) : undefined
      layout.classList.toggle('picked', key !== null)
      list.go(prefix, key, find, place?.list)
      listAddress = addressOf(prefix, null, find)
      showPanel(prefix, key)
      if (place || prefix !== current?.prefix) scrollTo(0, place?.y ?? 0)
      current = { address, prefix }
    },
    close() {
      history.scrollRestoration = 'auto'
      closePanel()
      list.close()
    },
  }
}
