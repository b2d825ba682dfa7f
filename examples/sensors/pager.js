// Pages a person for each alert that is raised. `ottla queue push` posts the alerts to a receiver, which here runs in this process.
// In production the receiver is your paging service, or a function at any URL.
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { Webhook } from 'standardwebhooks'
import { OTTLA } from '../frame/cluster.js'
import { endProcess } from '../frame/launch.js'
import { isStopping, log, onStop, stop } from '../frame/lifetime.js'
import { settings } from '../frame/settings.js'
import { commandLogin } from './login.js'
import { alerts } from './topics.js'

const REMEMBERED_IDS = 10_000
const secret = `whsec_${randomBytes(32).toString('base64')}`
const webhook = new Webhook(secret)
/** A record may arrive twice, with the same id. @type {Set<string>} */
const handled = new Set()

/** Returns the status of the answer. @param {string} body @param {Record<string, string>} headers */
function receive(body, headers) {
  let alert
  try {
    alert = /** @type {import('./topics.js').Alert} */ (webhook.verify(body, headers))
  } catch {
    return 401
  }
  const id = headers['webhook-id']
  if (!handled.has(id)) log(`paging for ${alert.device}: ${alert.kind}`)
  handled.add(id)
  if (handled.size > REMEMBERED_IDS) handled.delete(handled.values().next().value ?? '')
  return 204
}

const receiver = createServer((request, response) =>
  text(request).then(
    body => response.writeHead(receive(body, /** @type {Record<string, string>} */ (request.headers))).end(),
    () => response.destroy(),
  ),
)
await once(receiver.listen(0, '127.0.0.1'), 'listening')
const { port } = /** @type {import('node:net').AddressInfo} */ (receiver.address())

const folder = mkdtempSync(join(tmpdir(), 'ottla-pager-'))
process.on('exit', () => rmSync(folder, { recursive: true, force: true }))
writeFileSync(join(folder, 'hook.key'), secret)
const { config, env } = commandLogin()
const flags = [
  ...['queue', 'push', alerts.name, `http://127.0.0.1:${port}/alerts`],
  '--group=sensors.pager',
  '--where=value.raised',
  `--secret-file=${join(folder, 'hook.key')}`,
  `--bootstrap=${settings().brokers}`,
  `--with-parent=${process.pid}`,
  ...(config ? [`--command-config=${config}`] : []),
]
const push = spawn(OTTLA, flags, { env, stdio: ['ignore', 'ignore', 'pipe'], detached: true })
push.stderr.pipe(process.stderr)
push.on('exit', code => isStopping() || stop(code ?? 0))
onStop(() => endProcess(push, 'SIGTERM'))
