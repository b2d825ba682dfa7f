// Runs the Ottla broker for a test: on a free port of the loopback interface, in a temporary folder.
'use strict'

const { execFile, spawn } = require('node:child_process')
const fs = require('node:fs')
const { tmpdir } = require('node:os')
const { join } = require('node:path')
const { promisify } = require('node:util')

const binary = join(__dirname, 'bin', 'ottla')
// The application's own KAFKA_* variables must not configure the broker.
const FOREIGN = /^(KAFKA_|OTTLA_(?!LOG$)|CLUSTER_ID|NOTIFY_SOCKET)/
const STOP_MS = 30_000

/** @type {typeof import('./index').start} */
async function start(options) {
  return (await launch(options, 'off')).broker
}

/** @type {typeof import('./index').startWithHttp} */
async function startWithHttp(options) {
  // The broker chooses the port when it binds it, so no other test can take that port in between.
  const { broker, consoleUrl } = await launch(options, '127.0.0.1:0')
  if (!consoleUrl) {
    await broker.stop()
    throw new Error('Ottla reported no HTTP address: do not turn off ottla.http.listen or ottla.console.enable')
  }
  // `localhost` can also mean ::1, where another program may have the same port.
  const isOwnAddress = options?.settings?.['ottla.http.listen'] === undefined
  return { ...broker, httpUrl: isOwnAddress ? consoleUrl.replace('//localhost:', '//127.0.0.1:') : consoleUrl }
}

/**
 * @param {import('./index').Options | undefined} options @param {string} httpListen
 * @returns {Promise<{ broker: import('./index').Broker, consoleUrl?: string }>}
 */
async function launch({ settings = {}, topics = {}, timeoutMs = 30_000 } = {}, httpListen) {
  const folder = fs.mkdtempSync(join(tmpdir(), 'ottla-'))
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !FOREIGN.test(name)))
  const defaults = {
    listeners: 'PLAINTEXT://127.0.0.1:0',
    'log.dirs': join(folder, 'data'),
    'ottla.flush': 'none',
    'ottla.http.listen': httpListen,
  }
  const flags = Object.entries({ ...defaults, ...settings }).map(([key, value]) => `--set=${key}=${value}`)
  const logFile = fs.openSync(join(folder, 'log'), 'a')
  const stdio = ['ignore', 'pipe', logFile]
  const child = spawn(binary, ['server', `--with-parent=${process.pid}`, ...flags], { env, stdio })
  fs.closeSync(logFile)
  const ended = new Promise(resolve => child.once('close', () => resolve('')).once('error', resolve))
  let lastLog
  const log = () => lastLog ?? fs.readFileSync(join(folder, 'log'), 'utf8')

  async function stop() {
    child.kill('SIGTERM')
    const timer = setTimeout(() => child.kill('SIGKILL'), STOP_MS)
    await ended
    clearTimeout(timer)
    lastLog = log()
    fs.rmSync(folder, { recursive: true, force: true })
  }

  try {
    const { bootstrapServers, consoleUrl } = await addresses(child, ended, timeoutMs)
    for (const [name, partitions] of Object.entries(topics)) {
      const create = ['topic', 'create', '-b', bootstrapServers, `--partitions=${partitions}`, '--', name]
      await promisify(execFile)(binary, create, { env })
    }
    // A broker that nobody stops must not keep the tests from ending. It ends with this process.
    child.unref()
    child.stdout.unref()
    return { broker: { bootstrapServers, log, stop, [Symbol.asyncDispose]: stop }, consoleUrl }
  } catch (error) {
    await stop()
    throw new Error(`${error.message}\n${log()}`)
  }
}

// The addresses in the broker's output. Its second line has the first listener, and its last line the cluster id.
function addresses(child, ended, timeoutMs) {
  let timer
  return new Promise((resolve, reject) => {
    timer = setTimeout(() => reject(new Error(`Ottla was not ready within ${timeoutMs} ms`)), timeoutMs)
    ended.then(error => reject(new Error(`Ottla did not start ${error}`)))
    let text = ''
    child.stdout.on('data', chunk => {
      text += chunk
      const found = /is ready.*\n +\S+ +(\S+)\n/.exec(text)
      const difference = /is ready in \d+ ms, but (.*)\n/.exec(text)
      if (difference) reject(new Error(`Ottla started, but ${difference[1]}`))
      if (found && /^ +cluster +\S+\n/m.test(text))
        resolve({ bootstrapServers: found[1], consoleUrl: /^ +console +(http\S+)/m.exec(text)?.[1] })
    })
  }).finally(() => clearTimeout(timer))
}

module.exports = { start, startWithHttp, binary }
