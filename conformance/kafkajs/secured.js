// The cases of security/clients.py.
const { readFileSync: read } = require('fs')
const { json } = require('stream/consumers')
const { setTimeout: pause } = require('timers/promises')
const { Kafka, logLevel } = require('kafkajs')

async function roundTrip({ topic, broker, ca, certificate, mechanism, user, password, token, pauseMs, isBad, value }) {
  const own = certificate && { cert: read(certificate), key: read(certificate) }
  const sasl = { mechanism: mechanism.toLowerCase(), username: user, password, oauthBearerProvider: async () => ({ value: token }) }
  const kafka = new Kafka({
    brokers: [broker],
    logLevel: logLevel.NOTHING,
    connectionTimeout: 30000,
    reauthenticationThreshold: 1000,
    retry: { retries: isBad ? 0 : 8 },
    ssl: ca ? { ca: [read(ca)], ...own } : undefined,
    sasl: mechanism ? sasl : undefined,
  })
  const producer = kafka.producer()
  await producer.connect()
  for (const ms of [pauseMs, 0]) {
    await producer.send({ topic, messages: [{ value }] })
    await pause(ms)
  }
  const consumer = kafka.consumer({ groupId: topic })
  await consumer.connect()
  await consumer.subscribe({ topic, fromBeginning: true })
  const second = await new Promise(resolve =>
    consumer.run({ eachMessage: async ({ message }) => message.offset === '1' && resolve(message.value) }))
  return second.toString() === value ? 'read back' : 'another value'
}

json(process.stdin).then(async cases => {
  const line = async one => `${one.topic} ${await roundTrip(one).catch(error => `${error.name} ${error.message}`)}\n`
  process.stdout.write((await Promise.all(cases.map(line))).join(''), () => process.exit(0))
})
