// Plays some machines. Their lines take the real ways in: TCP, UDP and a file that rotates.
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { appendFile, rename } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { atRate, chance } from '../frame/generate.js'
import { persist } from '../frame/lifetime.js'
import { settings } from '../frame/settings.js'

/** @typedef {{ via: 'tcp' | 'udp' | 'file', text: string }} Written */

const SERVICES = ['checkout', 'search', 'billing', 'accounts']
const PATHS = ['/cart', '/products', '/search?q=kettle', '/invoices', '/profile', '/orders']
const ERRORS = ['database timeout after 5000 ms', 'upstream answered 502', 'connection pool exhausted']
const INCIDENT_EVERY_MS = 7000
const ODDITY_EVERY_MS = 400

/** @param {number} seed */
export function machines(seed) {
  const { int, oneIn, pick } = chance(seed)
  const planted = { incidents: /** @type {string[]} */ ([]), garbage: 0 }
  let [incidentAt, oddityAt] = [0, 0]

  /** @param {number} now @returns {Written[]} */
  function next(now) {
    const [time, host] = [new Date(now).toISOString(), `web-${int(1, 6)}`]
    /** @param {Written['via']} via @param {number} priority @param {string} service @param {string} message */
    const syslog = (via, priority, service, message) => ({
      via,
      text: `<${priority}>1 ${time} ${host} ${service} - - - ${message}`,
    })
    /** @param {string} service @param {string} level @param {string} message @returns {Written} */
    const app = (service, level, message) => ({
      via: service === 'search' ? 'tcp' : 'file',
      text: JSON.stringify({ time, host, service, level, message }),
    })
    /** @param {string} address */
    const failedLogin = address =>
      syslog(
        'tcp',
        36,
        'sshd',
        `Failed password for ${pick(['root', 'admin', 'git'])} from ${address} port ${int(30000, 60000)} ssh2`,
      )

    if (now >= incidentAt + INCIDENT_EVERY_MS) {
      incidentAt = now
      const round = planted.incidents.length >> 1
      const [service, address, burst] = [
        SERVICES[round % SERVICES.length],
        `203.0.113.${1 + (round % 250)}`,
        planted.incidents.length % 2 === 0,
      ]
      planted.incidents.push(burst ? `error burst ${service}` : `brute force ${address}`)
      return Array.from({ length: int(25, 45) }, () =>
        burst ? app(service, 'error', pick(ERRORS)) : failedLogin(address),
      )
    }
    // These come by time, not by count, so that no rate makes an incident of them.
    if (now >= oddityAt + ODDITY_EVERY_MS) {
      oddityAt = now
      if (oneIn(3)) return [failedLogin(`198.51.100.${int(1, 250)}`)]
      if (!oneIn(5)) return [app(pick(SERVICES), 'error', pick(ERRORS))]
      planted.garbage++
      return [{ via: pick(/** @type {const} */ (['tcp', 'file'])), text: `### core dumped at ${time}` }]
    }
    if (oneIn(50)) return [syslog('udp', 30, 'systemd', `Started session ${int(1, 9999)} of user deploy`)]
    if (oneIn(25)) return [syslog('tcp', 38, 'sshd', `Accepted publickey for deploy from 192.0.2.${int(1, 250)}`)]
    if (oneIn(12)) return [syslog('tcp', 6, 'kernel', `eth0: received ${int(100, 9000)} packets`)]
    const slow = oneIn(30)
    return [
      app(pick(SERVICES), slow ? 'warn' : 'info', `GET ${pick(PATHS)} 200 in ${slow ? int(900, 3000) : int(2, 80)} ms`),
    ]
  }
  return { next, planted }
}

/** @param {number} rotateBytes @returns {(lines: Written[]) => Promise<void>} */
export function writer(rotateBytes) {
  const { syslogPort, logDir } = settings()
  const file = join(logDir, 'app.log')
  const udp = createSocket('udp4')
  /** @type {import('node:net').Socket | undefined} */
  let tcp
  let bytes = 0
  return async lines => {
    /** @param {Written['via']} way */
    const by = way => lines.filter(({ via }) => via === way).map(({ text }) => `${text}\n`)
    await persist('reach the collector', async () => {
      if (!tcp?.writable) await once((tcp = connect(syslogPort, '127.0.0.1').on('error', () => {})), 'connect')
      await promisify(tcp.write.bind(tcp))(by('tcp').join(''))
    })
    for (const line of by('udp')) udp.send(line, syslogPort, '127.0.0.1')
    const text = by('file').join('')
    await appendFile(file, text)
    if ((bytes += text.length) < rotateBytes) return
    bytes = 0
    await rename(file, `${file}.1`)
  }
}

if (import.meta.main) await atRate(machines(settings().seed).next, writer(64 << 20))
