// The current values of compacted topics. A node folds each topic, and sends its state and then each change as server-sent events.
// Every node serves the module that follows them, as /live-state.mjs. `npm install` copies it into this folder.
import { BadRecord } from './formats.js'
import { log, onStop } from './lifetime.js'
import { LiveState } from './live-state.mjs'
import { settings } from './settings.js'

/** The last value of each key. While the state arrives again after a reconnect, the previous one stays visible. @template T */
export class LiveTopic {
  /** @type {Map<string, T>} */
  shown = new Map()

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
 * @param {LiveTopic<any>[]} topics @param {(timestamp: number) => void} onRecord @returns {LiveState}
 */
export function followState(topics, onRecord) {
  const { registries: nodes, login } = settings()
  const secret = login && Buffer.from(`${login.username}:${login.password}`).toString('base64')
  const byName = new Map(topics.map(({ topic }) => [topic.name, topic]))
  let lastProblem = ''
  const state = new LiveState({
    nodes,
    topics: [...byName.keys()],
    // The application's own formats decode the bytes, so that a value looks as it does in a consumer.
    query: { format: 'binary' },
    request: secret ? { headers: { authorization: `Basic ${secret}` } } : {},
    read({ topic, value, timestamp }) {
      if (state.status === 'live') onRecord(timestamp)
      try {
        return byName.get(topic)?.read({ value: Buffer.from(value, 'base64') })
      } catch (error) {
        if (!(error instanceof BadRecord)) throw error
      }
    },
    onChange({ problem }) {
      if (problem && problem !== lastProblem) log(`the state is not current: ${problem}`)
      lastProblem = problem
    },
  })
  for (const live of topics) live.shown = state.map(live.topic.name)
  onStop(() => state.close())
  return state
}
