// The application of all_features/game.py. It logs in over TLS, sends each line of standard input to the topic `scores`, and
// answers with the partition. Its consumer appends the header `number` of each record that it reads to the file `read.txt`.
import { appendFileSync, readFileSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { setTimeout as pause } from 'node:timers/promises'
import kafkajs from 'kafkajs'

const topic = 'scores'
const kafka = new kafkajs.Kafka({
  brokers: process.env.BOOTSTRAP.split(','),
  logLevel: kafkajs.logLevel.ERROR,
  logCreator: () => entry => console.error(JSON.stringify(entry.log)),
  connectionTimeout: 10000,
  retry: { initialRetryTime: 50, maxRetryTime: 1000, retries: 100 },
  ssl: { ca: [readFileSync(process.env.CA)] },
  sasl: { mechanism: 'scram-sha-512', username: 'game', password: process.env.PASSWORD },
})

/** kafkajs gives up if a broker dies during a login, so an application must retry by itself. */
async function retried(action) {
  for (let attempts = 1; ; attempts += 1) {
    try {
      return await action()
    } catch (error) {
      if (attempts === 100) throw error
      await pause(200)
    }
  }
}

const consumer = kafka.consumer({ groupId: 'leaderboard', sessionTimeout: 6000, heartbeatInterval: 500 })
async function consume() {
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  await consumer.run({ eachMessage: async ({ message }) => appendFileSync('read.txt', `${message.headers.number}\n`) })
}
consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || pause(200).then(() => retried(consume)))
await retried(consume)

const producer = kafka.producer({
  idempotent: true,
  maxInFlightRequests: 1,
  retry: { initialRetryTime: 50, maxRetryTime: 1000, retries: 100 },
  createPartitioner: kafkajs.Partitioners.DefaultPartitioner,
})
await retried(() => producer.connect())
for await (const line of createInterface({ input: process.stdin })) {
  const batch = { topic, compression: kafkajs.CompressionTypes.GZIP, messages: [JSON.parse(line)] }
  const [answer] = await retried(() => producer.send(batch))
  console.log(answer.partition)
}
process.exit(0)
