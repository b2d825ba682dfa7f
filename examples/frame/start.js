// `npm start APP`: runs an application until Ctrl-C, and starts a service again if it ends.
import { once } from 'node:events'
import { parseArgs } from 'node:util'
import { isFree } from './cluster.js'
import { endProcess, prepare, SERVICES, startProcess } from './launch.js'
import { isStopping, log, onStop, stop } from './lifetime.js'
import { settings } from './settings.js'

const USAGE = `usage: npm start ${Object.keys(SERVICES).join('|')} -- [--rate N] [--seed N] [--port N] [--nodes N] [--secure]`
const RESTART_AFTER_MS = 1000

process.on('SIGHUP', () => stop())
try {
  await main()
} catch (error) {
  console.error(/** @type {Error} */ (error).message)
  await stop(1)
}

async function main() {
  const text = /** @type {const} */ ({ type: 'string' })
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: { rate: text, seed: text, port: text, nodes: text, secure: { type: 'boolean' } },
  })
  const [app, services] = Object.entries(SERVICES).find(([name]) => name === positionals[0]) ?? []
  if (!app || !services || positionals.length > 1 || !/^[1-9]$/.test(values.nodes ?? '1')) throw new Error(USAGE)
  // npm keeps a flag that stands before `--` for itself. The application must not run in the clear because of that.
  const secure = values.secure || process.env.npm_config_secure === 'true'
  if (secure && process.env.KAFKA_BROKERS) {
    throw new Error('--secure starts its own nodes. For yours, set KAFKA_CA_FILE, KAFKA_USERNAME and KAFKA_PASSWORD.')
  }
  for (const name of /** @type {const} */ (['rate', 'seed', 'port'])) {
    if (values[name]) process.env[name.toUpperCase()] = values[name]
  }
  const { port, rate, syslogPort } = settings()
  if (!(await isFree(port)))
    throw new Error(`Port ${port} is in use. Choose another: npm start ${app} -- --port ${port + 1}`)
  // The generator would write to the program that has the port.
  if (app === 'logs' && !(await isFree(syslogPort))) throw new Error(`Port ${syslogPort} is in use. Set SYSLOG_PORT.`)

  const prepared = await prepare(app, { nodes: Number(values.nodes ?? 1), secure })
  /** @type {Map<string, import('node:child_process').ChildProcess>} */
  const running = new Map()
  /** @param {string} name */
  const supervise = name => {
    const child = startProcess(app, name, { env: { ...process.env, METRICS_PORT: '' } })
    running.set(name, child)
    return child.on('exit', (code, signal) =>
      setTimeout(() => {
        if (isStopping()) return
        log(`${name} has ended (${signal ?? code}), and starts again as process ${supervise(name).pid}`)
      }, RESTART_AFTER_MS),
    )
  }
  onStop(() => Promise.all([...running.values()].map(child => endProcess(child, 'SIGTERM'))))
  for (const name of rate > 0 ? [...services, 'generator'] : services) supervise(name)
  await once(supervise('dashboard'), 'message')

  console.log(`\nProcesses: ${[...running].map(([name, { pid }]) => `${name} ${pid}`).join(', ')}`)
  console.log('For a service in another terminal:')
  const login = secure ? ['NODE_EXTRA_CA_CERTS', 'KAFKA_USERNAME', 'KAFKA_PASSWORD'] : []
  for (const name of ['KAFKA_BROKERS', 'SCHEMA_REGISTRY_URL', 'EDGE_BROKERS', 'LOG_DIR', 'KAFKA_CA_FILE', ...login]) {
    if (process.env[name]) console.log(`  export ${name}=${process.env[name]}`)
  }
  const { consoleUrl } = prepared
  if (consoleUrl) console.log(`\nOttla's console: ${consoleUrl}`)
  if (consoleUrl && secure) console.log('It takes the user and the password above.')
  console.log(`\nOpen http://localhost:${port}   (Ctrl-C stops everything)\n`)
}
