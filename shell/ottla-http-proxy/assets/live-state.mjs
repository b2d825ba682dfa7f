// Keeps the current values of compacted topics in maps, in a browser or in Node.js. Every node serves this file.
//
// It does not use EventSource, which gives up for good at a proxy's error page, and cannot notice a silent connection.

/** @typedef {{ topic: string, key: any, key_text: string, value: any, partition: number, offset: number, timestamp: number }} KeyRecord */
/** @typedef {Record<string, string | string[]> | string[][] | URLSearchParams | string} Query */
/** @typedef {'connecting' | 'loading' | 'live' | 'closed'} Status */

/** A node writes to an idle stream every 15 s. */
const SILENCE_MS = 25_000
/** Events that have waited longer than this in proxies and sockets are not current. */
const DELAY_MAX_MS = 10_000
/** A browser has six connections to one host, and further requests wait. */
const NO_ANSWER = 'no answer: the node is silent, or other tabs use all six connections of the browser to it'
const ANSWER_MS = 6000
const RETRY_MIN_MS = 250
const RETRY_MAX_MS = 4000
/** A node locks an address out after too many failed logins. */
const LOGIN_RETRY_MS = 30_000
/** With `import.meta.url` inside `new URL`, a bundler would add the npm package's index.js to the page as an asset. */
const MODULE_URL = import.meta.url

export class LiveState {
  /** The maps are current only while this is `live`. Until then they keep their last values. @type {Status} */
  status = 'connecting'
  /** Why the status is not `live`, if that is known, or which records the filter cannot judge. */
  problem = ''
  /** @type {Map<string, TopicState>} */
  #topics
  #options
  #request = new AbortController()
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  #timer
  #failures = 0

  /**
   * @param {object} options
   * @param {string[]} options.topics
   * @param {string[]} [options.nodes] The URLs to try in turn. The default is the node that has served this file.
   * @param {Query} [options.query] Further parameters, such as key, prefix and where. A list repeats its parameter.
   * @param {RequestInit | (() => RequestInit | Promise<RequestInit>)} [options.request] Options for fetch, such as a login.
   * @param {(record: KeyRecord) => any} [options.read] What a map keeps of a record: by default its value. With
   *   undefined, the key is left out.
   * @param {(state: LiveState) => void} [options.onChange] Called after the status or some values have changed.
   */
  constructor({
    topics,
    nodes = [new URL('.', MODULE_URL).href],
    query,
    request,
    read = record => record.value,
    onChange,
  }) {
    if (![topics, nodes].every(list => Array.isArray(list) && list.length > 0))
      throw new TypeError('topics and nodes must be lists of at least one name')
    this.#topics = new Map(topics.map(name => [name, new TopicState(read)]))
    this.#options = { nodes, query, request, onChange }
    this.#timer = setTimeout(() => this.#connect(0))
  }

  /** The values of a topic by the text forms of their keys. It is always the same map. @param {string} topic */
  map(topic) {
    return this.#topic(topic).values
  }

  close() {
    clearTimeout(this.#timer)
    this.#report('closed', '')
    this.#request.abort()
  }

  /** @param {string} name */
  #topic(name) {
    const topic = this.#topics.get(name)
    if (!topic) throw new Error(`${name} is not one of the topics`)
    return topic
  }

  /** @param {number} attempt */
  async #connect(attempt) {
    const { nodes } = this.#options
    const node = /** @type {string} */ (nodes[attempt % nodes.length])
    this.#request = new AbortController()
    const error = await this.#follow(node).catch(error => error)
    clearTimeout(this.#timer)
    this.#request.abort()
    if (this.status === 'closed') return
    const pause = error?.cause === 401 ? LOGIN_RETRY_MS : Math.min(RETRY_MAX_MS, RETRY_MIN_MS * 2 ** this.#failures++)
    this.#timer = setTimeout(() => this.#connect(attempt + 1), pause * (0.5 + Math.random() / 2))
    this.#report('connecting', error?.message ?? 'the stream has ended')
  }

  /** Reads one stream to its end. @param {string} node */
  async #follow(node) {
    const { query, request } = this.#options
    const { signal } = this.#request
    const names = [...this.#topics.keys()].map(encodeURIComponent)
    const path = names.length > 1 ? `events?topics=${names}&` : `topics/${names}/events?`
    const url = `${node.replace(/\/$/, '')}/${path}from=state&${parametersOf(query)}`
    this.#expectData()
    const options = typeof request === 'function' ? await request() : request
    const noAnswer = setTimeout(() => this.#report('connecting', NO_ANSWER), ANSWER_MS)
    const init = { ...options, cache: /** @type {const} */ ('no-store'), signal }
    const response = await fetch(url, init).finally(() => clearTimeout(noAnswer))
    const delay = new StreamDelay()
    if (!response.ok || !response.body || !response.headers.get('content-type')?.startsWith('text/event-stream')) {
      /** @type {any} */
      const body = await response.json().catch(() => undefined)
      throw new Error(body?.message ?? `got status ${response.status} in place of a stream`, { cause: response.status })
    }
    for (const topic of this.#topics.values()) {
      topic.take('reset')
      topic.take('unmatched', {})
    }
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
    let rest = ''
    for (let chunk = await reader.read(); !chunk.done && !signal.aborted; chunk = await reader.read()) {
      this.#expectData()
      rest += chunk.value
      // A large event may take long to arrive, so its pieces are judged too. Only a line break can end it.
      const events = chunk.value.includes('\n') ? rest.split('\n\n') : [rest]
      rest = events.pop() ?? ''
      for (const event of events) delay.take(event)
      const hasChanged = events.map(event => this.#take(event)).includes(true)
      const pending = [...this.#topics.values()].filter(topic => !topic.isReady)
      if (pending.length === 0) this.#failures = 0
      const delayed = delay.problem()
      const unjudged = [...this.#topics.values()].map(topic => topic.unjudged()).find(Boolean) ?? ''
      this.#report(
        pending.length > 0 || delayed ? 'loading' : 'live',
        pending.find(topic => topic.problem)?.problem ?? (delayed || unjudged),
        hasChanged,
      )
    }
  }

  #expectData() {
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.#request.abort(new Error('the node is silent')), SILENCE_MS)
  }

  /** Returns whether a map may have changed. @param {string} event */
  #take(event) {
    const lines = event.split('\n')
    /** @param {string} start */
    const field = start => lines.find(line => line.startsWith(start))?.slice(start.length)
    const name = field('event: ') ?? 'message'
    const data = JSON.parse(field('data: ') ?? '{}')
    if (name === 'failure') throw new Error(data.message)
    if (name === 'uncompacted') throw new Error(`topic "${data.topic}" is not compacted`)
    // This event names its topic only if the stream has several.
    if (name === 'unmatched') data.topic ??= this.#topics.keys().next().value
    return this.#topics.get(data.topic)?.take(name, data)
  }

  /** @param {Status} status @param {string} problem */
  #report(status, problem, hasChanged = false) {
    if (this.status === 'closed' || (status === this.status && problem === this.problem && !hasChanged)) return
    this.status = status
    this.problem = problem
    // An exception in the page's code must show as one, and must not end the stream.
    queueMicrotask(() => this.#options.onChange?.(this))
  }
}

class TopicState {
  /** @type {Map<string, any>} */
  values = new Map()
  isReady = false
  problem = ''
  /** The records of a state that is still arriving. @type {Map<string, KeyRecord> | undefined} */
  #arriving
  /** The numbers of records that the filter could not judge. @type {{ lacking?: number, unfit?: number, first_unfit?: string }} */
  #unmatched = {}
  #read

  /** @param {(record: KeyRecord) => any} read */
  constructor(read) {
    this.#read = read
  }

  /** Applies an event, and returns whether the values may have changed. @param {string} name @param {any} [data] */
  take(name, data) {
    if (name === 'reset') {
      this.#arriving = new Map()
      this.isReady = false
      this.problem = ''
    } else if (name === 'ready' || name === 'waiting') {
      if (this.#arriving) this.values.clear()
      this.#arriving?.forEach((record, key) => this.#set(key, record))
      this.#arriving = undefined
      this.isReady = name === 'ready'
      this.problem = data.message ?? ''
    } else if (name === 'unmatched') {
      this.#unmatched = data
      return false
    } else if (name === 'gone') {
      ;(this.#arriving ?? this.values).delete(textOf(data))
    } else if (name === 'message') {
      // Different keys can have the same text form. The node sends the newest of their values last.
      if (this.#arriving) this.#arriving.set(textOf(data), data)
      else this.#set(textOf(data), data)
    }
    return !this.#arriving
  }

  /** A field that some records lack may be optional, so that counts only while nothing matches. */
  unjudged() {
    const { lacking, unfit, first_unfit } = this.#unmatched
    if (unfit) return `the filter fails for ${unfit} records, which are left out; the first is at ${first_unfit}`
    return lacking && this.values.size === 0 ? `${lacking} records lack a field of the filter` : ''
  }

  /** @param {string} key @param {KeyRecord} record */
  #set(key, record) {
    const value = this.#read(record)
    if (value === undefined) this.values.delete(key)
    else this.values.set(key, value)
  }
}

/** Compares the node's time, which it sends as a comment before its events, with the time at which they arrive. */
class StreamDelay {
  /** The local time at which the stream's time was 0, had no event been delayed. */
  #origin = performance.now()
  /** @type {number | undefined} */
  #nodeMs

  /** @param {string} event */
  take(event) {
    if (!/^: \d+$/.test(event)) return
    const nodeMs = Number(event.slice(2))
    // The two clocks may differ by a thousandth, which would add up to a delay on a page that stays open for days.
    const drift = (nodeMs - (this.#nodeMs ?? 0)) / 1000
    this.#origin = Math.min(this.#origin + drift, performance.now() - nodeMs)
    this.#nodeMs = nodeMs
  }

  /** Call it when events have arrived. It is empty if they are recent, or if the node sends no time. */
  problem() {
    const delayMs = this.#nodeMs === undefined ? 0 : performance.now() - this.#origin - this.#nodeMs
    return delayMs > DELAY_MAX_MS ? `the connection is slow: values may be ${Math.round(delayMs / 1000)} s old` : ''
  }
}

/** @param {KeyRecord} record */
function textOf(record) {
  if (record.key_text === undefined) throw new Error('the node is older than Ottla 0.6.0')
  return record.key_text
}

/** @param {Query | undefined} query */
function parametersOf(query) {
  if (typeof query !== 'object' || query === null || Symbol.iterator in query)
    return new URLSearchParams(/** @type {string | [string, string][] | URLSearchParams} */ (query ?? ''))
  const parameters = new URLSearchParams()
  for (const [name, values] of Object.entries(query)) {
    if (Array.isArray(values) && values.length === 0) throw new Error(`the list for ${name} is empty`)
    for (const value of [values].flat()) parameters.append(name, value)
  }
  return parameters
}
