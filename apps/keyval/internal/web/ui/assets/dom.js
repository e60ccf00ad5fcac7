// @ts-check
// A minimal DOM reconciler. Views rebuild their elements on every change, and only the differences are
// applied to the page, which preserves focus, selection and scroll positions.

/** @typedef {Node | string | number | false | null | undefined} Child */
/** @typedef {Child | Child[]} Children */

/** The event handler properties that are copied to existing elements. */
const handlers = /** @type {const} */ (['onclick', 'onsubmit', 'oninput', 'onchange', 'onkeydown', 'ontoggle'])

/** Attributes that the user changes. An update leaves them alone. */
const userState = new Set(['open', 'value', 'checked'])

/**
 * Creates an element. Children that are not nodes become text, and are never parsed as HTML.
 * @param {string} name such as "p", or "p.muted" with a class
 * @param {Record<string, unknown> | null} [attributes] false and null omit an attribute; functions are handlers
 * @param {Children[]} children
 * @returns {HTMLElement}
 */
export function el(name, attributes, ...children) {
  const [tag, ...classes] = name.split('.')
  const node = document.createElement(tag)
  if (classes.length > 0) node.className = classes.join(' ')
  return fill(node, attributes, children)
}

/**
 * Like el, for an SVG element.
 * @param {string} tag
 * @param {Record<string, unknown> | null} [attributes]
 * @param {Children[]} children
 */
export const svg = (tag, attributes, ...children) => fill(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children)

/**
 * @template {Element} E
 * @param {E} node
 * @param {Record<string, unknown> | null | undefined} attributes
 * @param {Children[]} children
 */
function fill(node, attributes, children) {
  for (const [key, value] of Object.entries(attributes ?? {})) {
    if (value === false || value == null) continue
    if (typeof value === 'function') Reflect.set(node, key, value)
    else node.setAttribute(key, value === true ? '' : String(value))
  }
  node.append(...nodes(children))
  return node
}

/**
 * @param {Children[]} children
 * @returns {Node[]}
 */
function nodes(children) {
  return children.flat().filter((c) => c !== false && c != null && c !== '').map((c) => (c instanceof Node ? c : document.createTextNode(String(c))))
}

/**
 * Replaces the children of parent. A child keeps its element if it has the same data-key or, without one, the same
 * tag and first class.
 * @param {Element} parent
 * @param {Children[]} children
 */
export function show(parent, ...children) {
  const hadFocus = parent.contains(document.activeElement)
  reconcile(parent, nodes(children))
  // If the focused element is gone, the keyboard continues in the enclosing view.
  const view = parent.closest('[tabindex]')
  if (hadFocus && document.activeElement === document.body && view instanceof HTMLElement) view.focus({ preventScroll: true })
}

/**
 * @param {Element} parent
 * @param {Node[]} wanted
 */
function reconcile(parent, wanted) {
  const unused = Map.groupBy([...parent.childNodes].reverse(), identity)
  const kept = wanted.map((node) => unused.get(identity(node))?.pop() ?? node)
  for (const old of [...unused.values()].flat()) parent.removeChild(old)
  // An element loses the focus when it is moved, so the others move around it.
  const focused = kept.find((node) => node.parentNode === parent && node.contains(document.activeElement))
  /** @type {Node | null} */
  let at = parent.firstChild
  for (const [i, node] of kept.entries()) {
    if (node === at || node === focused) at = node.nextSibling
    else parent.insertBefore(node, at)
    if (node !== wanted[i]) update(node, wanted[i])
  }
}

/**
 * Returns what a node must share with an earlier one to take its place. Later classes may be a state.
 * @param {Node} node
 */
function identity(node) {
  if (!(node instanceof Element)) return node.nodeName
  return `${node.nodeName} ${node.getAttribute('data-key') ?? `${node.classList[0]} ${node.getAttribute('aria-labelledby')}`}`
}

/**
 * @param {Node} old
 * @param {Node} node
 */
function update(old, node) {
  if (!(old instanceof Element) || !(node instanceof Element)) {
    if (old.nodeValue !== node.nodeValue) old.nodeValue = node.nodeValue
    return
  }
  for (const name of old.getAttributeNames()) if (!node.hasAttribute(name) && !userState.has(name)) old.removeAttribute(name)
  for (const name of node.getAttributeNames()) {
    const value = node.getAttribute(name) ?? ''
    if (old.getAttribute(name) !== value && !userState.has(name)) old.setAttribute(name, value)
  }
  for (const name of handlers) if (Reflect.get(old, name) !== Reflect.get(node, name)) Reflect.set(old, name, Reflect.get(node, name))
  if (old instanceof HTMLOptionElement && node.hasAttribute('selected')) old.selected = true // the attribute only sets the initial state
  reconcile(old, [...node.childNodes])
}

/**
 * Announces a text to screen readers.
 * @param {string} text
 */
export function announce(text) {
  const region = document.getElementById('announcement')
  if (region && region.textContent !== text) region.textContent = text
}
