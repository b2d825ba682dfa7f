// Runs a service that reads records, keeps state and writes records, exactly once.
import { shareWork } from './claim.js'
import { client, withAdmin } from './client.js'
import { BadRecord } from './formats.js'
import { permanent } from './lifetime.js'
import { openMetrics } from './metrics.js'
import { createTopics, deadLetterTopic, loadSchemas, stateTopic } from './topics.js'

/** @template T @typedef {import('./topics.js').Topic<T>} Topic */
/**
 * @template V
 * @typedef {object} Context
 * @property {import('./state.js').State<V>} state The state of the record's partition.
 * @property {<T>(topic: Topic<T>, value: NoInfer<T>) => void} emit Adds a record to the transaction.
 */
/** @template V @typedef {{ topic: Topic<any>, handle: (value: any, context: Context<V>) => void }} Input */

/** A compressed record may be far larger than its topic's limit. */
const DEAD_LETTER_BYTES = 1 << 20

/**
 * Pairs a topic with its handler. The handler may throw BadRecord, but only before it changes or emits anything.
 * Any other error is a bug: the service stops, and loses nothing.
 * @template T, V @param {Topic<T>} topic @param {(value: T, context: Context<V>) => void} handle @returns {Input<V>}
 */
export const on = (topic, handle) => ({ topic, handle })

/**
 * @template V
 * @param {object} service
 * @param {string} service.name `APP.SERVICE`. It names the group, the transactional ids and the topic of the state.
 * @param {Input<V>[]} service.inputs Topics with the same kind of key.
 * @param {Topic<any>[]} service.outputs
 * @param {(context: Context<V>) => void} [service.beforeCommit] Runs once for each batch.
 * @param {number} [service.lingerMs]
 */
export async function runService({ name, inputs, outputs, beforeCommit, lingerMs }) {
  const kafka = client()
  const count = await openMetrics(name)
  await createTopics(kafka, [stateTopic(name)])
  await loadSchemas([...inputs.map(({ topic }) => topic), ...outputs])
  const topics = inputs.map(({ topic }) => topic.name)
  /** The next offset of each input. @type {WeakMap<object, Map<string, number>>} */
  const positions = new WeakMap()

  shareWork({ kafka, service: name, topics, lingerMs }, async (batch, claim) => {
    // Only after the claim are the group's offsets final: the previous owner may have committed since our fetch.
    const next = positions.get(claim) ?? (await committedOffsets(kafka, name, topics, batch.partition))
    positions.set(claim, next)
    const messages = batch.messages.filter(({ offset }) => Number(offset) >= (next.get(batch.topic) ?? 0))
    if (messages.length === 0) return

    /** @type {import('./topics.js').Outgoing[]} */
    const records = []
    /** @type {Context<V>} */
    const context = { state: claim.state, emit: (topic, value) => records.push(topic.record(value)) }
    const { topic, handle } = inputs[topics.indexOf(batch.topic)]
    let bad = 0
    claim.state.expire(Math.min(Number(messages[0].timestamp), Date.now()))
    for (const message of messages) {
      try {
        const value = await topic.read(message)
        // A record with another key may be in another partition than its state.
        if (String(message.key) !== topic.key(value)) throw new BadRecord('the key does not match the value')
        handle(value, context)
      } catch (error) {
        if (!(error instanceof BadRecord)) throw permanent(error)
        records.push(deadLetter(name, batch, message, error))
        bad++
      }
    }
    try {
      beforeCommit?.(context)
    } catch (error) {
      throw permanent(error)
    }

    const offset = Number(batch.lastOffset()) + 1
    const partitions = [{ partition: batch.partition, offset: String(offset) }]
    await claim.commit(records, { consumerGroupId: name, topics: [{ topic: batch.topic, partitions }] })
    next.set(batch.topic, offset)
    count(batch.topic, messages.length, bad)
  })
}

/** @param {import('kafkajs').Kafka} kafka @param {string} groupId @param {string[]} topics @param {number} partition */
async function committedOffsets(kafka, groupId, topics, partition) {
  const found = await withAdmin(kafka, admin => admin.fetchOffsets({ groupId, topics }))
  return new Map(
    found.map(({ topic, partitions }) => [topic, Number(partitions.find(p => p.partition === partition)?.offset ?? 0)]),
  )
}

/**
 * Keeps the record's bytes, up to a limit, so that a person can mend it and send it again.
 * @param {string} service @param {import('kafkajs').Batch} batch @param {import('kafkajs').KafkaMessage} message @param {Error} error
 */
function deadLetter(service, { topic, partition }, { key, value, offset, headers }, error) {
  return {
    topic: deadLetterTopic(service.split('.')[0]).name,
    key: key?.subarray(0, DEAD_LETTER_BYTES),
    value: value && value.subarray(0, DEAD_LETTER_BYTES),
    headers: { ...headers, service, source: `${topic}/${partition}@${offset}`, error: error.message.slice(0, 500) },
  }
}
