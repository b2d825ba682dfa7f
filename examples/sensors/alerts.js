// Raises an alert when a value passes its threshold or a device falls silent, and clears it afterwards.
// The clock is the edge's time in the readings. So a cut uplink raises no false alert, and misses no real one.
import { on, runService } from '../frame/service.js'
import { alerts, readings } from './topics.js'

/** @typedef {import('./topics.js').Reading} Reading */
/** @typedef {import('./topics.js').Alert['kind']} Kind */
/** @typedef {{ heardAt: number, measuredAt: number, raised: Kind[] }} Device */
/** @typedef {import('../frame/service.js').Context<Device>} Context */

const SILENT_AFTER_MS = 5000
/** The gap between raising and clearing keeps an alert from flapping. @type {[Kind, (reading: Reading) => boolean, (reading: Reading) => boolean][]} */
const RULES = [
  ['too warm', ({ celsius }) => celsius > 8, ({ celsius }) => celsius < 7],
  ['low pressure', ({ bar }) => bar < 7, ({ bar }) => bar > 7.5],
]
/** The second in which each partition's devices were last checked. @type {WeakMap<object, number>} */
const checked = new WeakMap()

await runService({ name: 'sensors.alerts', inputs: [on(readings, check)], outputs: [alerts] })

/** @param {Reading} reading @param {Context} context */
function check(reading, context) {
  const { device: name, at, receivedAt } = reading
  findSilent(receivedAt, context)
  const device = context.state.get(name) ?? { heardAt: receivedAt, measuredAt: at, raised: [] }
  set(name, device, 'silent', false, receivedAt, context)
  // A late reading says nothing about the present.
  if (at >= device.measuredAt) {
    for (const [kind, raises, clears] of RULES) {
      if (raises(reading) || clears(reading)) set(name, device, kind, raises(reading), at, context)
    }
  }
  context.state.set(name, {
    ...device,
    heardAt: Math.max(receivedAt, device.heardAt),
    measuredAt: Math.max(at, device.measuredAt),
  })
}

/** @param {number} now @param {Context} context */
function findSilent(now, context) {
  const second = Math.floor(now / 1000)
  if (checked.get(context.state) === second) return
  checked.set(context.state, second)
  for (const [name, device] of context.state.entries()) {
    if (now - device.heardAt > SILENT_AFTER_MS)
      set(name, device, 'silent', true, device.heardAt + SILENT_AFTER_MS, context)
  }
}

/** @param {string} name @param {Device} device @param {Kind} kind @param {boolean} raised @param {number} at @param {Context} context */
function set(name, device, kind, raised, at, { state, emit }) {
  if (device.raised.includes(kind) === raised) return
  device.raised = raised ? [...device.raised, kind] : device.raised.filter(other => other !== kind)
  state.set(name, device)
  emit(alerts, { device: name, kind, raised, at })
}
