// A usual small application with kafkajs's defaults: a producer sends records of 1 KiB at a fixed rate, each in a call of its own, and a
// consumer in a group gets them with `eachMessage` and commits by itself.
// Prints "begin" when the records begin to count, and then the times from send to handler as JSON.
// usage: node pipeline.js BOOTSTRAP TOPIC RECORDS_PER_SECOND COUNT
const { setTimeout: sleep } = require('node:timers/promises')
const { Kafka, logLevel } = require('kafkajs')

// The records of so many seconds come first, and do not count.
const LEAD_IN_S = 1

/**
 * @param {string} servers
 * @param {string} topic
 * @param {number} rate
 * @param {number} count
 * @returns {Promise<void>}
 */
async function main(servers, topic, rate, count) {
  const kafka = new Kafka({ brokers: servers.split(','), logLevel: logLevel.NOTHING })
  const producer = kafka.producer()
  const consumer = kafka.consumer({ groupId: topic })
  const leadIn = LEAD_IN_S * rate
  /** @type {number[]} */
  const took = []
  await Promise.all([producer.connect(), consumer.connect()])
  await consumer.subscribe({ topic, fromBeginning: true })
  const joined = new Promise((resolve) => consumer.on(consumer.events.GROUP_JOIN, resolve))
  await consumer.run({
    eachMessage: async ({ message: { value } }) => {
      if (!value || value.readUInt32BE(8) < leadIn) return
      took.push(performance.now() - value.readDoubleBE(0))
      if (took.length === count) finish(took)
    },
  })
  await joined
  const began = performance.now()
  for (let number = 0; number < leadIn + count; number++) {
    const early = began + (number * 1000) / rate - performance.now()
    if (early > 0) await sleep(early)
    if (number === leadIn) console.log('begin')
    const value = Buffer.alloc(1024)
    value.writeDoubleBE(performance.now(), 0)
    value.writeUInt32BE(number, 8)
    // A slow acknowledgement must not delay the next send. A failed send ends the program, as an unhandled rejection.
    void producer.send({ topic, messages: [{ value }] })
  }
}

/**
 * Prints the figures and exits. A disconnect would first wait for the consumer's open fetch.
 * @param {number[]} took
 * @returns {void}
 */
function finish(took) {
  took.sort((a, b) => a - b)
  const figures = { p50_ms: took[took.length >> 1], p99_ms: took[Math.ceil(took.length * 0.99) - 1] }
  process.stdout.write(`${JSON.stringify(figures)}\n`, () => process.exit(0))
}

main(process.argv[2], process.argv[3], Number(process.argv[4]), Number(process.argv[5]))
