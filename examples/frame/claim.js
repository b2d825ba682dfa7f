// Exactly once: the sole right to work on one partition, with its state and its transactions.
//
// kafkajs sends no member id with a transaction's offsets, so the group cannot fence an instance that has lost a
// partition. Each partition therefore has a transactional id of its own, and the last instance to claim it wins.
import { setTimeout as sleep } from 'node:timers/promises'
import { Partitioners } from './client.js'
import { consume, follow } from './consumer.js'
import { isPermanent, isStopping, log, onStop, pause, rootCause } from './lifetime.js'
import { batches, compression, groupBy } from './sender.js'
import { State } from './state.js'
import { stateTopic } from './topics.js'

/** @typedef {import('./topics.js').Outgoing} Outgoing */
/** @typedef {{ consumerGroupId: string } & import('kafkajs').Offsets} Offsets */

const TRANSACTION_TIMEOUT_MS = 30_000
/** The key of the record that ends a restore. */
const CLAIM_KEY = '\0claim'

export class Claim {
  /** @type {State<any>} */
  state = new State()

  /** @param {import('kafkajs').Kafka} kafka @param {string} service @param {number} partition */
  constructor(kafka, service, partition) {
    this.kafka = kafka
    this.place = { topic: stateTopic(service).name, partition }
    this.producer = kafka.producer({
      transactionalId: `${service}-${partition}`,
      transactionTimeout: TRANSACTION_TIMEOUT_MS,
      allowAutoTopicCreation: false,
      createPartitioner: Partitioners.DefaultPartitioner,
      // When kafkajs retries a send that spans brokers, it can lose or repeat records. A new claim starts over instead.
      retry: { retries: 0 },
    })
  }

  /** Fences the previous owner, which aborts its open transaction, and then reads the state that it committed. */
  async open() {
    await this.producer.connect()
    const transaction = await whenFree(() => this.producer.transaction())
    const { topic, partition } = this.place
    const messages = [{ partition, key: CLAIM_KEY, value: null }]
    const [{ baseOffset }] = await whenFree(() => transaction.send({ topic, messages }))
    await transaction.commit()
    if (baseOffset === '0') return
    await new Promise(resolve => {
      const reader = follow(
        { kafka: this.kafka, topics: [topic], partition, lingerMs: 0 },
        (_, { key, value, offset }) => {
          if (Number(offset) < Number(baseOffset)) return this.state.restore(String(key), value)
          resolve(undefined)
          reader.close().catch(error => log(`cannot close the reader of ${topic}: ${error.message}`))
        },
      )
    })
  }

  /**
   * Writes the records, the changes of the state and the input's offsets: all of them or none.
   * After an error nobody knows which, so close this claim and open another.
   * @param {Outgoing[]} records @param {Offsets} [offsets]
   */
  async commit(records, offsets) {
    const changes = this.state.takeChanges().map(change => ({ ...change, ...this.place }))
    const transaction = await this.producer.transaction()
    /** @param {Outgoing[]} batch */
    const send = batch =>
      transaction.sendBatch({
        topicMessages: [...groupBy(batch, ({ topic }) => topic)].map(([topic, messages]) => ({ topic, messages })),
        compression: compression(batch),
      })
    // The first request may find the last transaction still ending. It concerns one broker, so a retry is safe.
    if (offsets) await whenFree(() => transaction.sendOffsets(offsets))
    else for (const batch of batches(changes.splice(0))) await whenFree(() => send(batch))
    for (const batch of batches([...changes, ...records])) await send(batch)
    await transaction.commit()
  }

  close() {
    return this.producer.disconnect()
  }
}

/**
 * Shares the partitions of `topics` among the instances of a service, and calls `work` for each batch with the claim
 * of its partition. After a failure `work` gets the same batch with a new claim, and must skip records that are done.
 * @param {import('./consumer.js').Reading & { service: string }} options
 * @param {(batch: import('kafkajs').Batch, claim: Claim) => Promise<void>} work
 */
export function shareWork({ service, ...reading }, work) {
  /** @type {Map<number, Claim>} */
  const claims = new Map()
  /** Batches of several topics take turns on a partition's claim. @type {Map<number, Promise<unknown>>} */
  const turns = new Map()
  /** @param {number} partition @param {() => Promise<void>} job */
  function inTurn(partition, job) {
    const done = Promise.resolve(turns.get(partition)).then(job)
    turns.set(
      partition,
      done.catch(() => {}),
    ) // The caller gets the error.
    return done
  }

  /** @param {number} partition */
  async function release(partition) {
    const claim = claims.get(partition)
    claims.delete(partition)
    await claim?.close()
  }

  /** @param {import('kafkajs').EachBatchPayload} payload */
  async function finish({ batch, heartbeat }) {
    for (let attempts = 0; ; attempts++) {
      try {
        let claim = claims.get(batch.partition)
        if (!claim) {
          claims.set(batch.partition, (claim = new Claim(reading.kafka, service, batch.partition)))
          await claim.open()
        }
        return await work(batch, claim)
      } catch (error) {
        await release(batch.partition)
        if (isPermanent(error) || isStopping()) throw error
        if (attempts % 30 === 0) log(`partition ${batch.partition} starts over: ${rootCause(error).message}`)
      }
      await pause(attempts)
      // This throws if the group has moved on, and so keeps us from fencing the partition's new owner.
      await heartbeat()
    }
  }

  const consumer = consume({
    ...reading,
    groupId: service,
    prepare: consumer =>
      consumer.on(consumer.events.GROUP_JOIN, async ({ payload }) => {
        const mine = Object.values(payload.memberAssignment)[0] ?? []
        log(`works on partitions [${mine.toSorted((a, b) => a - b)}]`)
        const lost = [...claims.keys()].filter(partition => !mine.includes(partition))
        await Promise.all(lost.map(partition => inTurn(partition, () => release(partition))))
      }),
    async eachBatch(payload) {
      // A restore may outlast the session. kafkajs sees a failed heartbeat again after the batch.
      const beating = setInterval(() => payload.heartbeat().catch(() => {}), 1000)
      await inTurn(payload.batch.partition, () => finish(payload)).finally(() => clearInterval(beating))
    },
  })
  onStop(() => consumer.close().then(() => Promise.all([...claims.keys()].map(release))))
}

/** Repeats a request while the coordinator is ending the previous transaction. @template T @param {() => Promise<T>} request */
async function whenFree(request) {
  for (let waitMs = 2; ; waitMs *= 2) {
    try {
      return await request()
    } catch (error) {
      if (rootCause(error).type !== 'CONCURRENT_TRANSACTIONS' || waitMs > TRANSACTION_TIMEOUT_MS) throw error
      await sleep(waitMs)
    }
  }
}
