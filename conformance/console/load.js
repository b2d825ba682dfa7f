// The traffic of a small shop, for the screenshots.
import { setTimeout as sleep } from 'node:timers/promises'

const pick = items => items[Math.floor(Math.random() * items.length)]
const below = bound => Math.floor(Math.random() * bound)
const CITIES = ['Lisbon', 'Oslo', 'Kraków', 'Leeds', 'Zürich', 'Turin']
const ITEMS = ['teapot', 'kettle', 'sencha', 'mug', 'strainer', 'oolong']

/** Name, partitions, records a second, the client that sends them, and a record's key and value. */
const TOPICS = [
  ['page-views', 12, 420, 'storefront', () => [`s-${below(9e5)}`, { path: `/items/${pick(ITEMS)}`, ms: below(400) }]],
  ['search-queries', 6, 130, 'storefront', () => [null, { text: pick(ITEMS), hits: below(40) }]],
  ['stock', 6, 45, 'warehouse', () => [pick(ITEMS), { left: below(900), site: pick(CITIES) }]],
  ['orders', 6, 14, 'checkout', order],
  ['payments', 3, 12, 'checkout', () => [`order-${below(9e4)}`, { cents: below(2e4), state: 'captured' }]],
  ['shipments', 3, 6, 'warehouse', () => [`order-${below(9e4)}`, { to: pick(CITIES), grams: below(5e3) }]],
  ['refunds', 1, 0, 'checkout', () => []],
]
/** Name, topics, and the milliseconds that it needs for a record. */
const GROUPS = [
  ['analytics', ['page-views', 'search-queries'], 0],
  ['billing', ['orders', 'payments'], 0],
  ['fraud-check', ['orders'], 85],
  ['restocking', ['stock'], 0],
]

function order() {
  const [id, state] = [48_000 + below(9000), pick(['placed', 'paid', 'paid', 'shipped'])]
  const items = [{ name: pick(ITEMS), count: 1 + below(3) }]
  return [`order-${id}`, { id, state, total: below(20_000) / 100, city: pick(CITIES), gift: below(5) === 0, items }]
}

/** It runs until the process ends. */
export async function startLoad(cluster) {
  for (const [name, partitions] of TOPICS) {
    const settings = { stock: 'cleanup.policy=compact', orders: 'retention.ms=30d' }[name]
    await cluster.ottla(['topic', 'create', name, '-p', partitions, ...(settings ? ['-c', settings] : [])])
  }
  for (const [groupId, topics, millis] of GROUPS) {
    const consumer = cluster.kafka(groupId).consumer({ groupId, maxWaitTimeInMs: 500, minBytes: 20_000 })
    await consumer.subscribe({ topics, fromBeginning: true })
    await consumer.run({ eachBatch: ({ batch }) => sleep(millis * batch.messages.length) })
  }
  for (const client of new Set(TOPICS.map(topic => topic[3]))) void produce(cluster, client)
}

async function produce(cluster, client) {
  const producer = cluster.kafka(client).producer()
  await producer.connect()
  for (;;) {
    const wave = 1 + 0.35 * Math.sin(Date.now() / 9000) + 0.2 * Math.sin(Date.now() / 23_000)
    const topicMessages = TOPICS.filter(topic => topic[3] === client).map(([topic, , rate, , make]) => {
      const messages = Array.from({ length: Math.round((rate * wave) / 2) }, make).map(([key, value]) => ({
        key,
        value: JSON.stringify(value),
        headers: { source: client, trace: below(2 ** 48).toString(16) },
      }))
      return { topic, messages }
    })
    await Promise.all([producer.sendBatch({ topicMessages }), sleep(500)])
  }
}
