// Copies the edge node's topics to the centre, exactly once, with their keys, headers, times and partitions.
// Its position is a record in the centre, and is part of the same transaction as the copies.
import { shareWork } from '../frame/claim.js'
import { client } from '../frame/client.js'
import { log } from '../frame/lifetime.js'
import { settings } from '../frame/settings.js'
import { createTopics, stateTopic } from '../frame/topics.js'
import { FORWARDED } from './topics.js'
import { switchedSockets } from './uplink.js'

const service = 'sensors.forwarder'
const edge = client({ brokers: settings().edgeBrokers })
const centre = client({ socketFactory: switchedSockets(edge) })
await createTopics(centre, [stateTopic(service)])

// The group's offsets at the edge trail the position. They say where to begin reading, and they show the backlog.
const topics = FORWARDED.map(({ name }) => name)
shareWork({ service, kafka: edge, target: centre, topics, autoCommit: true }, async (batch, claim) => {
  const { topic, partition } = batch
  const next = claim.state.get(topic) ?? 0
  const messages = batch.messages.filter(({ offset }) => Number(offset) >= next)
  if (messages.length === 0) return
  const missing = Number(messages[0].offset) - next
  if (missing > 0 && !FORWARDED.some(({ name, config }) => name === topic && 'cleanup.policy' in config)) {
    log(`LOST: the edge has deleted ${missing} records of ${topic}/${partition} before they were copied`)
  }
  claim.state.set(topic, Number(batch.lastOffset()) + 1)
  await claim.commit(
    messages.map(({ key, value, headers, timestamp }) => ({ topic, partition, key, value, headers, timestamp })),
  )
})
