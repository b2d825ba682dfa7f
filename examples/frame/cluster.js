// Starts Ottla nodes on this machine, for `npm start` and the tests.
import { execFileSync, spawn } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

/** @typedef {{ tlsDir: string, username: string, password: string }} Security */

export const OTTLA = process.env.OTTLA ?? 'ottla'
const READY_WITHIN_MS = 120_000

/**
 * @param {string} dir @param {number} count @param {Security} [security]
 * @param {boolean} [withUplink] Adds a listener whose clients are sent to the switch of `sensors/uplink.js`.
 */
export async function startCluster(dir, count, security, withUplink) {
  mkdirSync(dir, { recursive: true })
  const ports = []
  for (let id = 1; id <= count; id++)
    ports.push({
      id,
      kafka: await freePort(),
      controller: await freePort(),
      health: await freePort(),
      https: await freePort(),
      uplink: await freePort(),
      switched: await freePort(),
    })
  const voters = ports.map(({ id, controller }) => `${id}@127.0.0.1:${controller}`).join()
  const protocol = security ? 'SASL_SSL' : 'PLAINTEXT'
  const nodes = ports.map(({ id, kafka, controller, health, https, uplink, switched }) => {
    /** @param {number} port */
    const listeners = port => `CLIENTS://127.0.0.1:${kafka}` + (withUplink ? `,UPLINK://127.0.0.1:${port}` : '')
    const config = {
      'node.id': id,
      'process.roles': 'broker,controller',
      'log.dirs': join(dir, `data-${id}`),
      listeners: `${listeners(uplink)},CONTROLLER://127.0.0.1:${controller}`,
      'advertised.listeners': listeners(switched),
      'listener.security.protocol.map': `CLIENTS:${protocol},UPLINK:${protocol},CONTROLLER:${protocol}`,
      'inter.broker.listener.name': 'CLIENTS',
      'controller.listener.names': 'CONTROLLER',
      'controller.quorum.voters': voters,
      'ottla.http.listen': `127.0.0.1:${health}` + (security ? `,https://127.0.0.1:${https}` : ''),
      'group.initial.rebalance.delay.ms': 0,
      // All nodes share one machine with the application, so a pause of one says nothing about its disk.
      'ottla.replica.delay.max.ms': 5000,
      'offsets.topic.num.partitions': 3,
      'offsets.topic.replication.factor': Math.min(3, count),
      'transaction.state.log.num.partitions': 3,
      'transaction.state.log.replication.factor': Math.min(3, count),
      'transaction.state.log.min.isr': count < 3 ? 1 : 2,
      ...(security && secured(security)),
    }
    return startNode(join(dir, `node-${id}`), config, health)
  })
  return {
    nodes: await Promise.all(nodes),
    brokers: ports.map(({ kafka }) => `127.0.0.1:${kafka}`).join(),
    uplinks: ports.map(({ switched, uplink }) => `${switched}:${uplink}`).join(),
    registries: ports
      .map(({ health, https }) => (security ? `https://127.0.0.1:${https}` : `http://127.0.0.1:${health}`))
      .join(),
  }
}

/** Makes a CA and a node's certificate in `dir`. @param {string} dir */
export function makeCertificates(dir) {
  execFileSync(OTTLA, ['cert', 'dev'], { cwd: dir, stdio: 'ignore' })
  return join(dir, 'ottla-tls')
}

/** TLS and a login with SCRAM, for clients and between the nodes. @param {Security} security */
function secured({ tlsDir, username, password }) {
  return {
    'ssl.keystore.type': 'PEM',
    'ssl.keystore.location': join(tlsDir, 'server.pem'),
    'ssl.truststore.type': 'PEM',
    'ssl.truststore.location': join(tlsDir, 'ca.pem'),
    'sasl.enabled.mechanisms': 'SCRAM-SHA-512',
    'ottla.scram.first.users': `user_${username}="${password}"`,
    'sasl.mechanism.inter.broker.protocol': 'SCRAM-SHA-512',
    'sasl.mechanism.controller.protocol': 'SCRAM-SHA-512',
    'sasl.jaas.config': `org.apache.kafka.common.security.scram.ScramLoginModule required username="${username}" password="${password}";`,
  }
}

/** Writes `name.properties`, and returns its path. @param {string} name @param {object} settings */
export function writeProperties(name, settings) {
  const lines = Object.entries(settings).map(([key, value]) => `${key}=${value}\n`)
  writeFileSync(`${name}.properties`, lines.join(''), { mode: 0o600 })
  return `${name}.properties`
}

/** The variables of this process, without those that a node would read as its own settings. */
export function neutralVariables() {
  const isSetting = /^(KAFKA_|OTTLA|SCHEMA_REGISTRY_)/
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !isSetting.test(name)))
}

/**
 * Starts a node that logs to `name.log`, and waits until it is ready.
 * @param {string} name @param {object} settings @param {number} healthPort
 */
export async function startNode(name, settings, healthPort) {
  const [config, logFile] = [writeProperties(name, settings), `${name}.log`]
  const output = openSync(logFile, 'a')
  // Its own process group keeps Ctrl-C from the node until the services have stopped.
  const node = spawn(OTTLA, ['server', '--config', config, `--with-parent=${process.pid}`], {
    env: neutralVariables(),
    stdio: ['ignore', output, output],
    detached: true,
  })
  await once(node, 'spawn').catch(error => {
    throw new Error(`cannot run "${OTTLA}" (${error.code}). Install Ottla, or set OTTLA to its path.`)
  })
  process.prependListener('exit', () => node.kill('SIGKILL'))
  for (
    const deadline = Date.now() + READY_WITHIN_MS;
    node.exitCode === null && Date.now() < deadline;
    await sleep(100)
  ) {
    const answer = await fetch(`http://127.0.0.1:${healthPort}/readyz`).catch(() => undefined)
    if (answer?.ok) return node
  }
  throw new Error(`a node has not started:\n${readFileSync(logFile, 'utf8').slice(-2000)}`)
}

/**
 * A port below those that the system gives to outgoing connections, so that it stays free. Its server may start much
 * later, so a UDP socket on the next port marks it as taken, also for other processes.
 * @returns {Promise<number>}
 */
export async function freePort() {
  const port = 2 * randomInt(5_000, 9_500)
  const mark = createSocket('udp4').unref()
  const isMarked = await new Promise(resolve =>
    mark.on('error', () => resolve(false)).bind(port + 1, '127.0.0.1', () => resolve(true)),
  )
  if (isMarked && (await isFree(port))) return port
  mark.close()
  return freePort()
}

/** @param {number} port @returns {Promise<boolean>} */
export function isFree(port) {
  const server = createServer()
  return new Promise(resolve =>
    server.on('error', () => resolve(false)).listen(port, '127.0.0.1', () => server.close(() => resolve(true))),
  )
}
