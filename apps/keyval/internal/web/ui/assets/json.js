// @ts-check

/**
 * Indents JSON and changes nothing else: parsing and serializing it would round large numbers and
 * drop duplicate keys.
 * @param {string} text
 * @returns {string | null} null if it is not an object or an array
 */
export function indent(text) {
  if (!/^\s*[{[]/.test(text)) return null
  try {
    JSON.parse(text)
  } catch {
    return null
  }
  let depth = 0
  const line = () => `\n${'  '.repeat(depth)}`
  return text.replace(/"(?:[^"\\]|\\.)*"|\s+|[{[]\s*[}\]]|[{}[\],:]/g, (token) => {
    if (/^\s/.test(token)) return ''
    if (token.length > 1 && token[0] !== '"') return token[0] + token.slice(-1)
    switch (token) {
      case '{': case '[':
        depth++
        return token + line()
      case '}': case ']':
        depth--
        return line() + token
      case ',': return token + line()
      case ':': return ': '
    }
    return token
  })
}

/**
 * Validates a text that should be JSON, because it replaces JSON or because its key ends in .json.
 * @param {string} text
 * @param {string} before
 * @param {string} key
 * @returns {string | null} null if it is valid, or need not be JSON
 */
export function syntaxError(text, before, key) {
  if (!key.endsWith('.json') && indent(before) === null) return null
  try {
    JSON.parse(text)
  } catch (err) {
    return err instanceof Error ? err.message : String(err)
  }
  return null
}
