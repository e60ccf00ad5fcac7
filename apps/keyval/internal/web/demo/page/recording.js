// @ts-check
// Stores the server's events. Each moment has a picture of the whole cluster, so that it can be shown
// again. A picture shares its unchanged parts with the previous one.

/** @typedef {{key: string, value: string}} KeyValue */
/** @typedef {{id: string, up: boolean, role: string, term: number, vote: string, pre_vote: boolean, leader: string, commit: number, applied: number, snapshot: number, slow_disk: boolean, heard: number, keys: KeyValue[] | null}} Node */
/** @typedef {{index: number, term: number, kind: string, text: string}} Entry */
/** @typedef {{node: string, first: number, from: number, entries: Entry[] | null}} Log */
/** @typedef {{from: string, to: string}} Cut */
/** @typedef {{at: number, call: number, answer: boolean, from: string, to: string, kind: string, term: number, first?: number, last?: number, granted: boolean, travels: number, lost: boolean}} Message */
/** @typedef {{id: number, node: string, read: boolean, delete: boolean, key: string, value: string, state: string, text: string}} Request */
/** @typedef {{name: string, said: string[] | null, focus: string[] | null, over: boolean, waiting: boolean, hold: boolean}} Scene */
/** @typedef {{nodes: string[], scale: number, patience: number, latency: number}} Setup */
/** @typedef {{setup: Setup, nodes: Node[], logs: Log[], cuts: Cut[], flights: Message[], requests: Request[], scene: Scene}} Picture */
/** @typedef {{seq: number, at: number, kind: string, data: any, picture: Picture, before: Picture}} Moment */

const maxEntries = 64
const maxRequests = 6
const maxMoments = 12000

/** @type {Picture} */
const emptyPicture = {
  setup: { nodes: [], scale: 1, patience: 1, latency: 1 },
  nodes: [], logs: [], cuts: [], flights: [], requests: [],
  scene: { name: '', said: [], focus: [], over: false, waiting: false, hold: false },
}

/** @param {any} data @returns {Picture} */
function fullPicture(data) {
  const lists = { nodes: data.nodes ?? [], logs: data.logs ?? [], cuts: data.cuts ?? [], flights: data.flights ?? [], requests: data.requests ?? [] }
  return { ...data, ...lists }
}

/** @param {Log[]} logs @param {Log} change */
function changeLog(logs, change) {
  const old = logs.find((l) => l.node === change.node)
  const kept = (old?.entries ?? []).filter((e) => e.index < change.from)
  const entries = [...kept, ...(change.entries ?? [])].filter((e) => e.index >= change.first).slice(-maxEntries)
  const log = { ...change, entries }
  return old ? logs.map((l) => (l === old ? log : l)) : [...logs, log]
}

/** Returns the picture after an event, like the server's Picture.apply.
 * @param {Picture} p @param {number} at @param {string} kind @param {any} data @returns {Picture} */
function fold(p, at, kind, data) {
  switch (kind) {
    case 'picture': return fullPicture(data)
    case 'setup': return { ...emptyPicture, setup: data, scene: p.scene }
    case 'node': return { ...p, nodes: p.nodes.some((n) => n.id === data.id) ? p.nodes.map((n) => (n.id === data.id ? data : n)) : [...p.nodes, data] }
    case 'log': return { ...p, logs: changeLog(p.logs, data) }
    case 'cuts': return { ...p, cuts: data ?? [] }
    case 'message': return { ...p, flights: [...p.flights.filter((m) => m.at + m.travels > at), data] }
    case 'loss': return { ...p, flights: p.flights.filter((m) => m.call !== data.call || m.answer !== data.answer) }
    case 'request': return { ...p, requests: [...p.requests.filter((r) => r.id !== data.id), data].slice(-maxRequests) }
    case 'scene': return { ...p, scene: data }
  }
  return p
}

export class Recording {
  /** @type {Moment[]} */
  moments = []
  #run = ''
  #ahead = Infinity // how far this page's clock is ahead of the recording's

  /** Adds an event from the server.
   * @param {string} id @param {{seq: number, at: number, kind: string, data: any}} event
   * @returns {Moment} */
  add(id, event) {
    const run = id.split('-')[0]
    const last = this.moments.at(-1)
    if (run !== this.#run || (last && event.seq !== last.seq + 1)) {
      this.moments = []
      this.#ahead = Infinity
    }
    this.#run = run
    this.#ahead = Math.min(this.#ahead, performance.now() - event.at)
    const before = this.moments.at(-1)?.picture ?? emptyPicture
    const moment = { ...event, before, picture: fold(before, event.at, event.kind, event.data) }
    this.moments.push(moment)
    if (this.moments.length > maxMoments) this.moments.splice(0, maxMoments / 4)
    return moment
  }

  /** The current time in the cluster. */
  now() {
    return this.#ahead === Infinity ? 0 : performance.now() - this.#ahead
  }

  /** Returns the index of the last moment at or before a time, or -1.
   * @param {number} time */
  find(time) {
    let low = 0
    let high = this.moments.length
    while (low < high) {
      const middle = (low + high) >> 1
      if (this.moments[middle].at <= time) low = middle + 1
      else high = middle
    }
    return low - 1
  }

  /** Returns the moments after the one with a sequence number, up to a time.
   * @param {number} seq @param {number} time */
  between(seq, time) {
    return this.moments.slice(Math.max(0, seq + 1 - (this.moments[0]?.seq ?? 0)), this.find(time) + 1)
  }

  /** The picture at a time. @param {number} time */
  at(time) {
    return this.moments[Math.max(0, this.find(time))]?.picture ?? emptyPicture
  }
}
