// @ts-check
// Sends changes to the server, and shows errors at the top of the page.

import { byId } from './svg.js'

export const unreachable = 'The demo is not responding. Check that keyval demo is still running.'

/** @param {string} text '' hides the error */
export function showError(text) {
  byId('error').textContent = text
  byId('error').hidden = !text
}

/** @param {string} path @param {object} body */
export async function post(path, body) {
  try {
    const response = await fetch(path, { method: 'POST', headers: { 'Content-Type': 'application/json' }, body: JSON.stringify(body) })
    const result = await response.json()
    showError(response.ok ? '' : `The request failed: ${result.error}.`)
  } catch {
    showError(unreachable)
  }
}
