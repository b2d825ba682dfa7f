// usage: node read.js BROKERS TOPIC COUNT
// Prints partition, offset, key and the value's SHA-256 of the first COUNT committed records, one record a line.
const { createHash } = require('crypto')
const { Kafka, logLevel } = require('kafkajs')

const [brokers, topic, count] = process.argv.slice(2)
const patience = { connectionTimeout: 30000, retry: { retries: 30, maxRetryTime: 2000 } }
const kafka = new Kafka({ brokers: brokers.split(','), ...patience, logLevel: logLevel.NOTHING })

/** @returns {Promise<void>} */
async function main() {
  const consumer = kafka.consumer({ groupId: `read-${topic}`, maxWaitTimeInMs: 200 })
  /** A consumer that joins its group again may repeat records. @type {Set<string>} */
  const lines = new Set()
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || reject(payload.error))
    consumer.run({
      eachMessage: async ({ partition, message: { offset, key, value } }) => {
        lines.add(`${partition} ${offset} ${key} ${createHash('sha256').update(value).digest('hex')}`)
        if (lines.size === Number(count)) resolve(undefined)
      },
    }).catch(reject)
  })
  await consumer.disconnect()
  console.log([...lines].join('\n'))
}

main()
