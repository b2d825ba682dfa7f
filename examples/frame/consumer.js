// Consumers that outlive the loss of a broker. They read committed records only.
import { randomUUID } from 'node:crypto'
import { AssignerProtocol } from './client.js'
import { log, permanent, persist, rootCause, stop } from './lifetime.js'
import { settings } from './settings.js'

/** @typedef {import('kafkajs').Consumer} Consumer */
/**
 * @typedef {object} Reading
 * @property {import('kafkajs').Kafka} kafka
 * @property {string[]} topics
 * @property {number} [partition] Reads only this partition.
 * @property {number} [lingerMs] The broker gathers records this long. Longer is cheaper, shorter is quicker.
 */

/**
 * Reads topics as a member of a group, or alone if there is no `groupId`. A new consumer replaces one that fails.
 * @param {Reading & { groupId?: string, prepare?: (consumer: Consumer) => void,
 *   eachBatch: import('kafkajs').EachBatchHandler }} options
 */
export function consume({ kafka, topics, partition, lingerMs = 100, groupId, prepare, eachBatch }) {
  const { sessionMs, partitions } = settings()
  /** @type {Consumer | undefined} */
  let current
  let closed = false

  async function runUntilCrash() {
    if (closed) return
    const consumer = (current = kafka.consumer({
      // kafkajs cannot read without a group. A group that commits nothing vanishes with its member.
      groupId: groupId ?? `reader-${randomUUID()}`,
      partitionAssigners: [byPartitionNumber(partition)],
      sessionTimeout: groupId ? sessionMs : 30_000,
      heartbeatInterval: 1000,
      ...(lingerMs > 0 ? { minBytes: 64 << 10, maxWaitTimeInMs: lingerMs } : { minBytes: 1, maxWaitTimeInMs: 250 }),
      allowAutoTopicCreation: false,
      retry: { retries: 2, restartOnFailure: async () => false },
    }))
    const crash = new Promise(resolve => consumer.on(consumer.events.CRASH, ({ payload }) => resolve(payload.error)))
    prepare?.(consumer)
    try {
      await consumer.connect()
      await consumer.subscribe({ topics, fromBeginning: true })
      if (closed) return
      await consumer.run({ autoCommit: false, partitionsConsumedConcurrently: partitions, eachBatch })
      throw await crash
    } finally {
      await consumer.disconnect()
    }
  }

  persist(`read ${topics.join(', ')}`, runUntilCrash).catch(error => {
    log(`stopping: ${rootCause(error).stack}`)
    return stop(1)
  })
  return {
    async close() {
      closed = true
      await current?.disconnect()
    },
  }
}

/**
 * Hands each record of the topics to `handle` once, from the beginning, and in order within its partition.
 * @param {Reading} reading
 * @param {(topic: string, message: import('kafkajs').KafkaMessage, partition: number) => unknown} handle
 */
export function follow(reading, handle) {
  /** The next offset of each topic and partition. @type {Record<string, number[]>} */
  const positions = Object.fromEntries(reading.topics.map(topic => [topic, []]))
  const { close } = consume({
    ...reading,
    prepare(consumer) {
      consumer.on(consumer.events.GROUP_JOIN, () => {
        for (const [topic, offsets] of Object.entries(positions)) {
          offsets.forEach((offset, partition) => consumer.seek({ topic, partition, offset: String(offset) }))
        }
      })
      // The markers of transactions take offsets too, and only this event tells of them.
      consumer.on(consumer.events.END_BATCH_PROCESS, ({ payload: { topic, partition, lastOffset } }) => {
        positions[topic][partition] = Math.max(positions[topic][partition] ?? 0, Number(lastOffset) + 1)
      })
    },
    async eachBatch({ batch: { topic, partition, messages } }) {
      for (const message of messages) {
        // kafkajs gives offsets as strings, and "10" < "9".
        if (Number(message.offset) < positions[topic][partition]) continue
        positions[topic][partition] = Number(message.offset) + 1
        try {
          await handle(topic, message, partition)
        } catch (error) {
          throw permanent(error)
        }
      }
    },
  })
  return { close, positions }
}

/**
 * Gives partition N of all topics to the same member, so that one instance sees all records of a key.
 * @param {number} [only] @returns {import('kafkajs').PartitionAssigner}
 */
function byPartitionNumber(only) {
  const [name, version, userData] = ['by-partition-number', 0, Buffer.alloc(0)]
  return ({ cluster }) => ({
    name,
    version,
    protocol: ({ topics }) => ({
      name,
      metadata: AssignerProtocol.MemberMetadata.encode({ version, topics, userData }),
    }),
    async assign({ members, topics }) {
      const ids = members.map(({ memberId }) => memberId).sort()
      return ids.map((memberId, index) => {
        /** @param {string} topic */
        const share = topic =>
          cluster
            .findTopicPartitionMetadata(topic)
            .map(({ partitionId }) => partitionId)
            .filter(partition => (only === undefined ? partition % ids.length === index : partition === only))
        const assignment = Object.fromEntries(topics.map(topic => [topic, share(topic)]))
        return {
          memberId,
          memberAssignment: AssignerProtocol.MemberAssignment.encode({ version, assignment, userData }),
        }
      })
    },
  })
}
