// The current values of compacted topics. A node folds each topic, and sends its state and then each change as server-sent events.
import { EventSource } from 'eventsource'
import { BadRecord } from './formats.js'
import { log, onStop } from './lifetime.js'
import { settings } from './settings.js'

/** @typedef {{ topic: string, key: string, value: string, timestamp: number }} Event */

const RETRY_MS = 500

/** The last value of each key. While the state arrives again after a reconnect, the previous one stays visible. @template T */
export class LiveTopic {
  /** @type {Map<string, T>} */
  shown = new Map()
  filling = this.shown

  /** @param {import('./topics.js').Topic<T>} topic */
  constructor(topic) {
    this.topic = topic
  }

  /** @param {string} key */
  get(key) {
    return this.shown.get(key)
  }

  values() {
    return [...this.shown.values()]
  }
}

/**
 * Keeps the topics current through one stream, and moves on to the next node when it ends.
 * @param {LiveTopic<any>[]} topics @param {(timestamp: number) => void} onChange
 */
export function followState(topics, onChange) {
  const { registries: nodes, login } = settings()
  const secret = login && Buffer.from(`${login.username}:${login.password}`).toString('base64')
  const byName = new Map(topics.map(live => [live.topic.name, live]))
  // The application's own formats decode the bytes, so that a value looks as it does in a consumer.
  const path = `/events?topics=${[...byName.keys()]}&from=state&format=binary&stale=true`
  /** @param {Event} event */
  const keyOf = ({ key }) => Buffer.from(key, 'base64').toString()
  /** @type {Record<string, (live: LiveTopic<any>, event: Event) => unknown>} */
  const handlers = {
    reset: live => (live.filling = new Map()),
    ready: live => (live.shown = live.filling),
    gone: (live, event) => live.filling.delete(keyOf(event)),
    message(live, event) {
      if (live.shown === live.filling) onChange(event.timestamp)
      try {
        live.filling.set(keyOf(event), live.topic.read({ value: Buffer.from(event.value, 'base64') }))
      } catch (error) {
        if (!(error instanceof BadRecord)) throw error
        live.filling.delete(keyOf(event))
      }
    },
  }

  /** @type {EventSource} */
  let stream
  /** @param {number} turn */
  function connect(turn) {
    stream = new EventSource(nodes[turn % nodes.length] + path, {
      fetch: (url, init) =>
        fetch(url, { ...init, headers: { ...init.headers, ...(secret && { authorization: `Basic ${secret}` }) } }),
    })
    for (const [name, handle] of Object.entries(handlers)) {
      stream.addEventListener(name, ({ data }) => {
        const event = JSON.parse(data)
        handle(/** @type {LiveTopic<any>} */ (byName.get(event.topic)), event)
      })
    }
    stream.addEventListener('failure', ({ data }) => log(`the state has stopped: ${JSON.parse(data).message}`))
    stream.onerror = ({ code, message }) => {
      if (code) log(`cannot read the state: ${message}`)
      stream.close()
      setTimeout(connect, RETRY_MS, turn + 1)
    }
  }
  connect(0)
  onStop(() => stream.close())
}
