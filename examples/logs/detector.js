// Finds bursts of errors in a service, and bursts of failed logins from an address.
import { completesBurst } from '../frame/bursts.js'
import { on, runService } from '../frame/service.js'
import { application, incidents, security, system } from './topics.js'

/** @typedef {import('../frame/service.js').Context<import('../frame/bursts.js').Recent>} Context */

const RULES = { 'error burst': { count: 20, withinMs: 5000 }, 'brute force': { count: 10, withinMs: 60_000 } }
const REMEMBER_MS = 10 * 60_000

await runService({
  name: 'logs.detector',
  inputs: [on(application, watch), on(system, watch), on(security, watch)],
  outputs: [incidents],
})

/** @param {import('./topics.js').Entry} entry @param {Context} context */
function watch({ level, service, attacker, at }, { state, emit }) {
  if (!attacker && level !== 'error') return
  const [kind, subject] = attacker
    ? /** @type {const} */ (['brute force', attacker])
    : /** @type {const} */ (['error burst', service])
  const key = `${kind}/${subject}`
  const recent = state.get(key) ?? { times: [] }
  if (completesBurst(recent, at, RULES[kind])) emit(incidents, { kind, subject, at })
  state.set(key, recent, REMEMBER_MS)
}
