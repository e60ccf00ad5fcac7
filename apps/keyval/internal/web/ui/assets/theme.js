// @ts-check
// Selects the light or dark theme: the system's, or the one chosen with a data-theme-switch button.
// This is not a module, so that it runs before the first paint.
(() => {
  const stored = 'keyval-theme'
  const root = document.documentElement

  const isDark = () => (root.dataset.theme ?? (matchMedia('(prefers-color-scheme: dark)').matches ? 'dark' : 'light')) === 'dark'

  const label = () => {
    for (const button of document.querySelectorAll('[data-theme-switch]')) {
      button.textContent = isDark() ? 'Light' : 'Dark'
      button.setAttribute('aria-label', isDark() ? 'Use the light theme' : 'Use the dark theme')
    }
  }

  try {
    const chosen = localStorage.getItem(stored)
    if (chosen === 'light' || chosen === 'dark') root.dataset.theme = chosen
  } catch {
    // Storage is disabled, so there is no saved choice.
  }

  document.addEventListener('DOMContentLoaded', label)
  matchMedia('(prefers-color-scheme: dark)').addEventListener('change', label)
  document.addEventListener('click', (event) => {
    if (!(event.target instanceof Element) || !event.target.closest('[data-theme-switch]')) return
    root.dataset.theme = isDark() ? 'light' : 'dark'
    label()
    try {
      localStorage.setItem(stored, root.dataset.theme)
    } catch {
      // The choice lasts until the page is closed.
    }
  })
})()
