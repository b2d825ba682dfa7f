// Parses each line and routes it. A line becomes exactly one entry or one dead letter.
import { on, runService } from '../frame/service.js'
import { parse } from './parse.js'
import { application, raw, security, system } from './topics.js'

/** Syslog's facilities: auth and authpriv; user, and local0 to local7. */
const SECURITY_FACILITIES = [4, 10]
const APPLICATION_FACILITIES = [1, 16, 17, 18, 19, 20, 21, 22, 23]

await runService({ name: 'logs.parser', inputs: [on(raw, route)], outputs: [application, system, security] })

/** @param {import('./topics.js').Line} line @param {import('../frame/service.js').Context<never>} context */
function route(line, { emit }) {
  const { facility = 1, ...entry } = parse(line)
  if (entry.attacker || SECURITY_FACILITIES.includes(facility)) emit(security, entry)
  else emit(APPLICATION_FACILITIES.includes(facility) ? application : system, entry)
}
