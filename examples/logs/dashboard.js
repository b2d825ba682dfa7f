// The live tail, the error rates and the incidents.
import { from, runDashboard } from '../frame/dashboard.js'
import { keepLast, Series } from '../frame/series.js'
import { settings } from '../frame/settings.js'
import { application, incidents, security, system } from './topics.js'

/** @typedef {ReturnType<typeof view>} View */

/** A search covers at least this many of the latest entries. */
const SEARCHED = 20_000
const SHOWN = 16
/** Entries arrive partition by partition, so the newest are picked from this many. */
const SORTED = 1000
const MESSAGE_CHARS = 1000

const totals = { application: 0, system: 0, security: 0, errors: 0, incidents: 0 }
const errors = new Series(2000, 60)
/** @type {(import('./topics.js').Entry & { stream: string, searched: string })[]} */
const tail = []
/** @type {import('./topics.js').Incident[]} */
const found = []

/** @param {'application' | 'system' | 'security'} stream @returns {(entry: import('./topics.js').Entry) => void} */
const keep = stream => entry => {
  const { at, host, service, level, attacker } = entry
  const message = entry.message.slice(0, MESSAGE_CHARS)
  totals[stream]++
  if (level === 'error') totals.errors++
  if (attacker || level === 'error') errors.add(at, attacker ? 'failed logins' : 'errors', 1000 / errors.bucketMs)
  tail.push({ ...entry, message, stream, searched: `${level} ${host} ${service} ${message}`.toLowerCase() })
  if (tail.length > 1.5 * SEARCHED) tail.splice(0, tail.length - SEARCHED)
}

/** @param {URLSearchParams} query */
function view(query) {
  const words = (query.get('search') ?? '').toLowerCase().split(' ').filter(Boolean)
  const stream = query.get('stream') ?? 'all'
  const lines = []
  for (let i = tail.length - 1; i >= 0 && lines.length < SORTED; i--) {
    const entry = tail[i]
    if ((stream === 'all' || stream === entry.stream) && words.every(word => entry.searched.includes(word)))
      lines.push(entry)
  }
  return {
    totals,
    lines: lines.sort((a, b) => b.at - a.at).slice(0, SHOWN),
    rates: errors.columns(['errors', 'failed logins']),
    incidents: found.toSorted((a, b) => b.at - a.at),
    syslogPort,
  }
}

const { syslogPort } = settings()
await runDashboard({
  app: 'logs',
  view,
  sources: [
    from(application, keep('application')),
    from(system, keep('system')),
    from(security, keep('security')),
    from(incidents, incident => {
      totals.incidents++
      keepLast(found, incident, 6)
    }),
  ],
})
