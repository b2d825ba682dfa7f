// Declares topics and creates them.
import { withAdmin } from './client.js'
import { BadRecord } from './formats.js'
import { persist } from './lifetime.js'
import { settings } from './settings.js'

/** @typedef {import('kafkajs').Message & { topic: string }} Outgoing */
/** @typedef {{ name: string, config: Record<string, string> }} TopicSettings */

/** The results of a larger record might not fit into their topics, and that would stop its partition. */
const VALUE_BYTES = 448 << 10
const KEPT_A_DAY = { 'retention.ms': String(24 * 3600_000) }
const COMPACTED = { 'cleanup.policy': 'compact', 'segment.bytes': String(16 << 20) }

/** @template T */
export class Topic {
  /**
   * @param {string} name
   * @param {import('./formats.js').Format<T>} format
   * @param {(value: NoInfer<T>) => string} key Records with one key go to one partition, and so stay in order.
   * @param {{ compact?: boolean }} [options] A compacted topic keeps the last value of each key for ever.
   */
  constructor(name, format, key, { compact } = {}) {
    this.name = name
    this.format = format
    this.key = key
    this.config = compact ? COMPACTED : KEPT_A_DAY
  }

  /** @param {T} value @returns {Outgoing} */
  record(value) {
    return { topic: this.name, key: this.key(value), value: this.format.encode(value) }
  }

  /** @param {{ value: Buffer | null }} message */
  read({ value }) {
    if (!value) throw new BadRecord('the record has no value')
    if (value.length > VALUE_BYTES) throw new BadRecord(`the value has more than ${VALUE_BYTES} bytes`)
    return this.format.decode(value)
  }
}

/** @param {string} service @returns {TopicSettings} */
export const stateTopic = service => ({ name: `${service}.state`, config: COMPACTED })

/** Its limit leaves room for the largest record plus headers. @param {string} app @returns {TopicSettings} */
export const deadLetterTopic = app => ({
  name: `${app}.dead-letters`,
  config: { 'retention.ms': String(14 * 24 * 3600_000), 'max.message.bytes': String(4 << 20) },
})

/** @param {Topic<any>[]} topics */
export async function loadSchemas(topics) {
  await Promise.all(topics.map(({ name, format }) => format.load?.(`${name}-value`)))
}

/**
 * Creates the missing topics. With three brokers a record is on two of them before it is acknowledged.
 * @param {import('kafkajs').Kafka} kafka @param {TopicSettings[]} topics
 */
export async function createTopics(kafka, topics) {
  const { partitions } = settings()
  const found = await persist('create the topics', () =>
    withAdmin(kafka, async admin => {
      const replicas = Math.min(3, (await admin.describeCluster()).brokers.length)
      const existing = await admin.listTopics()
      const missing = topics
        .filter(({ name }) => !existing.includes(name))
        .map(({ name, config }) => ({
          topic: name,
          numPartitions: partitions,
          replicationFactor: replicas,
          configEntries: Object.entries({ ...config, 'min.insync.replicas': replicas === 3 ? '2' : '1' }).map(
            ([name, value]) => ({ name, value }),
          ),
        }))
      if (missing.length > 0) await admin.createTopics({ topics: missing, timeout: 30_000, waitForLeaders: false })
      return admin.fetchTopicMetadata({ topics: topics.map(({ name }) => name) })
    }),
  )
  // A key must have the same partition in a service's inputs and in its state.
  const odd = found.topics.find(topic => topic.partitions.length !== partitions)
  if (odd) throw new Error(`${odd.name} has ${odd.partitions.length} partitions, but PARTITIONS is ${partitions}`)
}
