// Runs an application on three brokers, breaks things under load, and collects all committed records.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { client, withAdmin } from '../frame/client.js'
import { freePort } from '../frame/cluster.js'
import { follow } from '../frame/consumer.js'
import { BadRecord } from '../frame/formats.js'
import { endProcess, prepare, SERVICES, startProcess } from '../frame/launch.js'
import { persist } from '../frame/lifetime.js'
import { deadLetterTopic } from '../frame/topics.js'

const PATIENCE_MS = 180_000

/** Waits until `check` gives something true. */
export async function until(what, check) {
  for (const deadline = Date.now() + PATIENCE_MS; Date.now() < deadline; await sleep(200)) {
    const result = await check()
    if (result) return result
  }
  assert.fail(`waited in vain until ${what}`)
}

export const sum = (items, of) => items.reduce((total, item) => total + of(item), 0)
export const lastBy = (items, keyOf, valueOf = item => item) => new Map(items.map(item => [keyOf(item), valueOf(item)]))

/** The one test of a file. The process ends with it, and that ends the nodes and services. */
export function appTest(app, goal, body) {
  test(`${app}: ${goal}`, { timeout: 4 * PATIENCE_MS }, async t => {
    t.after(() => void setTimeout(() => process.exit(), 200))
    process.exitCode = 1
    await body(await Rig.start(app), t)
    process.exitCode = 0
  })
}

class Rig {
  records = new Map()
  deadLetters = []
  /** The offset of the last committed record, by topic and partition. */
  last = new Map()
  processes = new Map()

  static async start(app) {
    const { env } = process
    Object.assign(env, { PORT: await freePort(), SYSLOG_PORT: await freePort() })
    // The shortest session that Kafka allows by default. A session that ends by mistake does no harm.
    env.SESSION_MS = 6000
    const rig = Object.assign(new Rig(), { app }, await prepare(app, { nodes: 3 }))
    rig.kafka = client()
    for (const name of SERVICES[app]) rig.run(name)
    rig.collect()
    return rig
  }

  run(name) {
    const execArgv = ['--import', new URL('die-in-transaction.js', import.meta.url).href]
    const child = startProcess(this.app, name, { execArgv, stdio: ['ignore', 'inherit', 'pipe', 'ipc'] })
    Object.assign(child, { commits: 0, log: '' })
    child.on('message', message => (message === 'committed' ? child.commits++ : (child.listening = true)))
    child.stderr.on('data', text => {
      child.log += text
      if (process.env.VERBOSE) process.stderr.write(text)
    })
    child.on('exit', code => assert.ok(!code, `${name} has failed:\n${child.log}`))
    this.processes.set(name, child)
    return child
  }

  collect() {
    const byName = lastBy(this.topics, topic => topic.name)
    for (const topic of this.topics) this.records.set(topic, [])
    this.names = [...byName.keys(), deadLetterTopic(this.app).name]
    this.reader = follow({ kafka: this.kafka, topics: this.names, lingerMs: 250 }, async (name, message, partition) => {
      const topic = byName.get(name)
      try {
        if (topic) this.of(topic).push(await topic.read(message))
        else this.deadLetters.push({ value: message.value, error: String(message.headers.error) })
      } catch (error) {
        if (!(error instanceof BadRecord)) throw error
      }
      this.last.set(`${name}/${partition}`, Number(message.offset))
    })
  }

  /** The committed values of a topic, in order within each key. */
  of(topic) {
    return this.records.get(topic)
  }

  /**
   * Calls `load` again and again. Meanwhile each victim dies inside a transaction, a new instance restores its state,
   * and a broker dies. At the end a second instance of the first victim takes a share of the partitions.
   */
  async underFaults(victims, load) {
    const loadUntil = (what, done) => until(what, async () => (await load(), done()))
    const doomed = victims.map(name => this.processes.get(name))
    await loadUntil('the services have state', () => doomed.every(child => child.commits >= 6))
    const heirs = []
    doomed.forEach((child, i) => child.once('exit', () => heirs.push(this.run(victims[i]))).kill('SIGUSR2'))
    await loadUntil('the services have died', () => heirs.length === victims.length)
    await loadUntil('new instances work', () => heirs.every(child => child.commits > 0))

    const sending = load()
    if (this.nodes.length > 0) await endProcess(this.nodes[0], 'SIGKILL')
    else console.log('SKIPPED the kill of a broker: KAFKA_BROKERS is set')
    await sending
    const [first, second] = [this.processes.get(victims[0]), this.run(victims[0])]
    await loadUntil('a second instance has partitions', () => /works on partitions \[\d/.test(second.log))
    // With few keys, one of the two may have only empty partitions.
    first.commits = second.commits = 0
    await loadUntil('the two instances work', () => first.commits + second.commits >= 3)
  }

  /** Waits until each service has processed all of its inputs, and we have read all results. */
  async settle(inputs) {
    const idle = async admin => {
      async function ends(names) {
        const all = []
        // One admin client of kafkajs mixes up its metadata if these calls overlap.
        for (const name of names)
          all.push((await admin.fetchTopicOffsets(name)).toSorted((a, b) => a.partition - b.partition))
        return all
      }
      const before = await ends(this.names)
      const read = before.every((all, i) =>
        all.every(({ partition, high }) => (this.reader.positions[this.names[i]][partition] ?? 0) >= Number(high)),
      )
      if (!read) return false
      for (const [service, topics] of Object.entries(inputs)) {
        const committed = await admin.fetchOffsets({
          groupId: `${this.app}.${service}`,
          topics: topics.map(({ name }) => name),
        })
        const behind = ({ topic, partitions }) =>
          partitions.some(({ partition, offset }) => Number(offset) <= this.last.get(`${topic}/${partition}`))
        if (committed.some(behind)) return false
      }
      return isDeepStrictEqual(before, await ends(this.names))
    }
    await until(
      'all services are idle',
      async () => (await persist('read offsets', () => withAdmin(this.kafka, idle))) || sleep(300),
    )
  }

  /** Starts the dashboard, which must read all topics from their beginning, and waits until its view has `expected`. */
  async expectView(query, pick, expected) {
    if (!this.processes.has('dashboard')) await once(this.run('dashboard'), 'message')
    let seen
    await until('the view is right', async () => isDeepStrictEqual((seen = pick(await view(query))), expected)).catch(
      () => {},
    )
    assert.deepEqual(seen, expected)
  }
}

async function view(query) {
  const response = await fetch(`http://127.0.0.1:${process.env.PORT}/events?${query}`)
  let text = ''
  for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
    const event = (text += chunk).match(/^data: (.*)\n\n/m)
    if (event) return JSON.parse(event[1])
  }
}
