// @ts-check
import { announce, el } from './dom.js'

/**
 * Returns a button that copies a text to the clipboard.
 * @param {string} label
 * @param {() => string} text
 */
export function copyButton(label, text) {
  const onclick = async (/** @type {Event} */ event) => {
    const button = /** @type {HTMLElement} */ (event.currentTarget)
    const result = (await copy(text())) ? 'Copied' : 'Copy failed'
    button.textContent = result
    announce(result)
    setTimeout(() => { button.textContent = label }, 1500)
  }
  return el('button.copy', { type: 'button', 'data-key': label, onclick }, label)
}

/**
 * @param {string} text
 * @returns {Promise<boolean>} whether it succeeded
 */
async function copy(text) {
  try {
    await navigator.clipboard.writeText(text)
    return true
  } catch {
    // Over plain HTTP, only localhost has the Clipboard API.
    const oncopy = (/** @type {ClipboardEvent} */ event) => {
      event.clipboardData?.setData('text/plain', text)
      event.preventDefault()
    }
    document.addEventListener('copy', oncopy)
    const copied = document.execCommand('copy')
    document.removeEventListener('copy', oncopy)
    return copied
  }
}
