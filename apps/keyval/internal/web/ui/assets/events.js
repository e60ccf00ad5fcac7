// @ts-check
// Server-Sent Events over fetch. An EventSource cannot send the key of a login.
import { sleep, Problem, send } from './api.js'

/** @typedef {{type: string, id: string, data: string}} Message */

const reconnectAfter = 1000 // ms

/**
 * Delivers the events of a stream until the signal aborts it. When the stream ends it delivers a message of
 * type disconnect, whose data is the node's reason if it gave one, and resumes after the last event.
 * It throws a Problem if the node refuses the request.
 * @param {string} path with its query
 * @param {AbortSignal} signal
 * @param {(message: Message) => void} deliver
 */
export async function follow(path, signal, deliver) {
  let id = ''
  while (!signal.aborted) {
    let reason = ''
    try {
      const response = await send(path, { signal, headers: { Accept: 'text/event-stream', ...(id && { 'Last-Event-ID': id }) } })
      for await (const message of messages(response)) {
        if (signal.aborted) return
        id = message.id || id
        if (message.type === 'error') reason = new Problem(JSON.parse(message.data)).message
        else deliver(message)
      }
    } catch (err) {
      if (err instanceof Problem && err.status < 500 && !signal.aborted) throw err
      if (err instanceof Problem) reason = err.message
    }
    if (signal.aborted) return
    deliver({ type: 'disconnect', id, data: reason })
    await sleep(reconnectAfter, signal)
  }
}

/**
 * Parses a stream as nodes write it: lines end with a line feed, and an event has one line of data.
 * @param {Response} response
 * @returns {AsyncGenerator<Message>}
 */
async function* messages(response) {
  if (!response.body) return
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
  let rest = ''
  try {
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      const blocks = (rest + chunk.value).split('\n\n')
      rest = blocks.pop() ?? ''
      for (const block of blocks) {
        const lines = block.split('\n')
        const field = (/** @type {string} */ name) => lines.find((line) => line.startsWith(`${name}: `))?.slice(name.length + 2) ?? ''
        if (field('data')) yield { type: field('event'), id: field('id'), data: field('data') }
      }
    }
  } finally {
    await reader.cancel()
  }
}
