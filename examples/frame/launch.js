// Prepares all that an application needs, and runs each of its services as a process.
import { fork } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { client } from './client.js'
import { freePort, makeCertificates, startCluster } from './cluster.js'
import { settings } from './settings.js'
import { createTopics, deadLetterTopic, loadSchemas, Topic } from './topics.js'

/** The processes of each application, beside its dashboard and its generator. */
export const SERVICES = {
  shop: ['stock', 'payment', 'fraud', 'shipping', 'mail'],
  trading: ['risk', 'matching', 'signals'],
  sensors: ['mirror', 'alerts', 'trends', 'pager'],
  logs: ['syslog', 'files', 'parser', 'detector'],
  game: ['engine', 'leaderboard', 'statistics'],
}

/**
 * Starts nodes unless the environment names some, creates the topics and registers the schemas.
 * It adds the addresses to this process's environment, which the services inherit.
 * @param {string} app @param {{ nodes?: number, secure?: boolean }} options
 */
export async function prepare(app, { nodes = 1, secure = false }) {
  const { env } = process
  const dir = mkdtempSync(join(tmpdir(), `ottla-${app}-`))
  process.on('exit', () => rmSync(dir, { recursive: true, force: true, maxRetries: 5 }))
  const security = secure ? { tlsDir: makeCertificates(dir), username: app, password: randomUUID() } : undefined
  if (security) {
    Object.assign(env, {
      KAFKA_CA_FILE: join(security.tlsDir, 'ca.pem'),
      KAFKA_USERNAME: security.username,
      KAFKA_PASSWORD: security.password,
    })
  }
  // `fetch` takes further authorities only from this variable.
  if (env.KAFKA_CA_FILE) env.NODE_EXTRA_CA_CERTS ??= env.KAFKA_CA_FILE
  const declared = await import(`../${app}/topics.js`)
  const hasEdge = Boolean(declared.AT_THE_EDGE)
  const cluster = env.KAFKA_BROKERS ? undefined : await startCluster(join(dir, 'cluster'), nodes, security, hasEdge)
  if (cluster) Object.assign(env, { KAFKA_BROKERS: cluster.brokers, SCHEMA_REGISTRY_URL: cluster.registries })
  if (app === 'logs') mkdirSync((env.LOG_DIR ??= join(dir, 'log')), { recursive: true })

  const topics = Object.values(declared).filter(value => value instanceof Topic)
  await createTopics(client(), [...topics, deadLetterTopic(app)])
  if (hasEdge) {
    env.MIRROR_PORT ??= String(await freePort())
    if (cluster) env.UPLINK_PORTS = cluster.uplinks
    env.EDGE_BROKERS ??= (await startCluster(join(dir, 'edge'), 1, security)).brokers
    await createTopics(client({ brokers: settings().edgeBrokers }), declared.AT_THE_EDGE)
  }
  for (const { name, format } of [...(declared.EARLIER_VERSIONS ?? []), ...topics])
    await format.register?.(`${name}-value`)
  await loadSchemas(topics)
  const consoleUrl = cluster && `${cluster.registries.split(',')[0]}/console/`
  return { dir, topics, nodes: cluster?.nodes ?? [], consoleUrl }
}

/** @param {string} app @param {string} name @param {import('node:child_process').ForkOptions} [options] */
export function startProcess(app, name, options) {
  const child = fork(new URL(`../${app}/${name}.js`, import.meta.url), { execArgv: [], ...options })
  process.setMaxListeners(0).prependListener('exit', () => child.kill('SIGKILL'))
  return child
}

/** @param {import('node:child_process').ChildProcess} child @param {NodeJS.Signals} signal */
export async function endProcess(child, signal) {
  if (child.exitCode === null && child.signalCode === null && child.kill(signal)) await once(child, 'exit')
}
