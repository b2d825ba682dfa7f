// An idempotent producer: a retry after a lost answer writes no duplicate, and each key stays in order.
import { client, CompressionTypes, Partitioners } from './client.js'
import { onStop, persist } from './lifetime.js'
import { settings } from './settings.js'

/** @typedef {import('./topics.js').Outgoing} Outgoing */
/** @typedef {(records: Outgoing[]) => Promise<void>} Send Resolves once all replicas in sync have the records. */

/** Half of the default `max.message.bytes`. */
const BATCH_BYTES = 512 << 10
const COMPRESS_FROM_RECORDS = 20

/** @returns {Promise<Send>} */
export async function openSender(kafka = client()) {
  const producer = kafka.producer({
    idempotent: true,
    allowAutoTopicCreation: false,
    createPartitioner: Partitioners.DefaultPartitioner,
  })
  await persist('connect', () => producer.connect())
  const partitionOf = partitioner()
  /** The last send to each partition. @type {Map<string, Promise<unknown>>} */
  const tails = new Map()
  onStop(() => Promise.all(tails.values()).then(() => producer.disconnect()))

  /** @param {Outgoing[]} records Records of one partition. */
  async function write(records) {
    for (const messages of batches(records)) {
      const { topic } = messages[0]
      await persist(`write to ${topic}`, () => producer.send({ topic, messages, compression: compression(messages) }))
    }
  }

  // Each call of kafkajs gets one partition. When it retries a call that spans brokers, it can lose or repeat records.
  return async records => {
    const placed = records.map(record => ({ ...record, partition: partitionOf(record) }))
    const sends = [...groupBy(placed, ({ topic, partition }) => `${topic}/${partition}`)].map(([place, group]) => {
      const sent = Promise.resolve(tails.get(place)).then(() => write(group))
      tails.set(
        place,
        sent.catch(() => {}),
      ) // The caller gets the error.
      return sent
    })
    await Promise.all(sends)
  }
}

/** Hashes keys as Java's client does. @returns {(record: Outgoing) => number} */
function partitioner() {
  const choose = Partitioners.DefaultPartitioner()
  /** @type {any[]} */
  const partitionMetadata = Array.from({ length: settings().partitions }, (_, partitionId) => ({
    partitionId,
    leader: 0,
  }))
  return message => choose({ topic: message.topic, partitionMetadata, message })
}

/** Cuts records into batches that a broker accepts. kafkajs does not. @param {Outgoing[]} records */
export function batches(records) {
  /** @type {Outgoing[][]} */
  const all = []
  let bytes = Infinity
  for (const record of records) {
    const parts = [record.key, record.value, ...Object.values(record.headers ?? {}).flat()]
    const size = parts.reduce((sum, part) => sum + Buffer.byteLength(part ?? '') + 16, 0)
    if ((bytes += size) > BATCH_BYTES) {
      all.push([])
      bytes = size
    }
    all[all.length - 1].push(record)
  }
  return all
}

/** Compression works on a whole batch, so it pays only for many records. @param {unknown[]} batch */
export const compression = batch =>
  batch.length >= COMPRESS_FROM_RECORDS ? CompressionTypes.GZIP : CompressionTypes.None

/** @template T @param {T[]} items @param {(item: T) => string} keyOf */
export function groupBy(items, keyOf) {
  /** @type {Map<string, T[]>} */
  const groups = new Map()
  for (const item of items) {
    const key = keyOf(item)
    if (!groups.get(key)?.push(item)) groups.set(key, [item])
  }
  return groups
}
