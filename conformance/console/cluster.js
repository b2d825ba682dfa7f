// Starts nodes on this machine, for the tests, the screenshots and the benchmark.
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import kafkajs from 'kafkajs'
import { OTTLA, freePort, neutralVariables, startNode, writeProperties } from '../../examples/frame/cluster.js'

export { OTTLA }
export const PASSWORD = 'secret'
export const PATIENCE_MS = Number(process.env.PATIENCE_MS ?? 90_000)
const env = neutralVariables()
const LOGIN = `org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="${PASSWORD}"`

/** Waits until `check` gives something true. */
export async function until(what, check) {
  for (const deadline = Date.now() + PATIENCE_MS; Date.now() < deadline; await sleep(100)) {
    const result = await check()
    if (result) return result
  }
  throw new Error(`waited in vain until ${what}`)
}

export class Cluster {
  dir = mkdtempSync(join(tmpdir(), 'ottla-console-'))
  nodes = []
  children = new Set()

  /** With `isSecure` the users are admin, who may do everything, and ann and bob, who have no ACLs. */
  static async start({ count = 1, isSecure = false, settings = {} } = {}) {
    const cluster = Object.assign(new Cluster(), { isSecure })
    process.on('exit', () => cluster.stop())
    for (let id = 1; id <= count; id++)
      cluster.nodes.push({ id, kafka: await freePort(), controller: await freePort(), http: await freePort() })
    const client = isSecure ? { 'security.protocol': 'SASL_PLAINTEXT', 'sasl.mechanism': 'PLAIN' } : {}
    cluster.clientFile = cluster.write('client', { ...client, ...(isSecure && { 'sasl.jaas.config': `${LOGIN};` }) })
    cluster.bootstrap = `127.0.0.1:${cluster.nodes[0].kafka}`
    cluster.url = `http://localhost:${cluster.nodes[0].http}`
    await Promise.all(cluster.nodes.map(node => cluster.startNode(node, settings)))
    return cluster
  }

  write(name, settings) {
    return writeProperties(join(this.dir, name), settings)
  }

  async startNode(node, settings) {
    const [protocol, count] = [this.isSecure ? 'SASL_PLAINTEXT' : 'PLAINTEXT', this.nodes.length]
    const config = {
      'node.id': node.id,
      'process.roles': 'broker,controller',
      'log.dirs': join(this.dir, `data-${node.id}`),
      listeners: `CLIENTS://127.0.0.1:${node.kafka},CONTROLLER://127.0.0.1:${node.controller}`,
      'listener.security.protocol.map': `CLIENTS:${protocol},CONTROLLER:${protocol}`,
      'inter.broker.listener.name': 'CLIENTS',
      'controller.listener.names': 'CONTROLLER',
      'controller.quorum.voters': this.nodes.map(({ id, controller }) => `${id}@127.0.0.1:${controller}`).join(),
      'ottla.http.listen': `127.0.0.1:${node.http}`,
      'group.initial.rebalance.delay.ms': 0,
      // Two replicas, so that topics can still be created after one of three nodes is gone.
      'default.replication.factor': Math.min(2, count),
      'offsets.topic.num.partitions': 3,
      'offsets.topic.replication.factor': Math.min(2, count),
      'transaction.state.log.num.partitions': 3,
      'transaction.state.log.replication.factor': Math.min(2, count),
      'transaction.state.log.min.isr': 1,
      ...(this.isSecure && {
        'sasl.enabled.mechanisms': 'PLAIN',
        'sasl.mechanism.inter.broker.protocol': 'PLAIN',
        'sasl.mechanism.controller.protocol': 'PLAIN',
        'sasl.jaas.config': `${LOGIN} ${['admin', 'ann', 'bob'].map(user => `user_${user}="${PASSWORD}"`).join(' ')};`,
        'authorizer.class.name': 'org.apache.kafka.metadata.authorizer.StandardAuthorizer',
        'super.users': 'User:admin',
      }),
      ...settings,
    }
    const name = join(this.dir, `node-${node.id}`)
    node.log = `${name}.log`
    node.process = this.own(await startNode(name, config, node.http))
  }

  own(child) {
    this.children.add(child)
    return child.on('exit', () => this.children.delete(child))
  }

  /** The variables with which `ottla` reaches this cluster as admin. */
  get env() {
    const registry = { OTTLA_REGISTRY: `http://127.0.0.1:${this.nodes[0].http}` }
    return { ...env, ...registry, OTTLA_BOOTSTRAP: this.bootstrap, OTTLA_COMMAND_CONFIG: this.clientFile }
  }

  /** Runs `ottla` as admin, and returns its output. */
  ottla(args, input = '') {
    return this.run(OTTLA, args, input)
  }

  /** Runs a command that the console has shown. */
  shell(command) {
    return this.run('bash', ['-c', `ottla() { command "$0" "$@"; }; ${command}`, OTTLA], '')
  }

  run(program, args, input) {
    return new Promise((resolve, reject) => {
      const done = (error, output) => (error ? reject(error) : resolve(output))
      const child = execFile(program, args.map(String), { env: this.env, maxBuffer: 1 << 28 }, done)
      // A command that needs no input may have ended already. Its exit code tells whether it has failed.
      this.own(child).stdin.on('error', () => {})
      child.stdin.end(input)
    })
  }

  /** Calls a route as admin. A body makes it a POST. */
  fetch(path, body, headers = {}) {
    const authorization = `Basic ${btoa(`admin:${PASSWORD}`)}`
    return fetch(`http://127.0.0.1:${this.nodes[0].http}${path}`, {
      headers: { authorization, 'content-type': 'application/json', ...headers },
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
    })
  }

  /** A client of kafkajs, as admin. */
  kafka(clientId = 'tests') {
    process.env.KAFKAJS_NO_PARTITIONER_WARNING = '1'
    const sasl = this.isSecure ? { mechanism: 'plain', username: 'admin', password: PASSWORD } : undefined
    const patience = { connectionTimeout: 30_000, authenticationTimeout: 30_000, retry: { retries: 10 } }
    return new kafkajs.Kafka({ clientId, brokers: [this.bootstrap], sasl, ...patience, logLevel: 0 })
  }

  async kill(node) {
    if (node.process.kill('SIGKILL')) await once(node.process, 'exit')
  }

  stop() {
    for (const child of this.children) child.kill('SIGKILL')
    rmSync(this.dir, { recursive: true, force: true, maxRetries: 5 })
  }
}
