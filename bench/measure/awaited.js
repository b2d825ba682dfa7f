// Sends records of 1 KiB with kafkajs, each after the acknowledgement of the one before. Prints the seconds as JSON,
// and the microseconds that the client itself was busy for a send.
// usage: node awaited.js BOOTSTRAP TOPIC COUNT
const { Kafka, logLevel } = require('kafkajs')

/**
 * @param {string} servers
 * @param {string} topic
 * @param {number} count
 * @returns {Promise<void>}
 */
async function main(servers, topic, count) {
  const producer = new Kafka({ brokers: servers.split(','), logLevel: logLevel.NOTHING }).producer()
  await producer.connect()
  const messages = [{ value: Buffer.alloc(1024) }]
  const before = performance.eventLoopUtilization()
  const began = performance.now()
  for (let sent = 0; sent < count; sent++) await producer.send({ topic, messages })
  const busyMs = performance.eventLoopUtilization(before).active
  console.log(JSON.stringify({ seconds: (performance.now() - began) / 1000, busy_us: (busyMs * 1000) / count }))
  await producer.disconnect()
}

main(process.argv[2], process.argv[3], Number(process.argv[4]))
