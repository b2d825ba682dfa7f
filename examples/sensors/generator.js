// Plays the trucks, and writes their readings to the edge node. Now and then one warms up, loses air or falls silent.
import { client } from '../frame/client.js'
import { atRate, chance } from '../frame/generate.js'
import { openSender } from '../frame/sender.js'
import { settings } from '../frame/settings.js'
import { ROADS } from './roads.js'
import { readings, status } from './topics.js'

const TRUCKS = 32
const FAULT_EVERY_MS = 3000
const FAULT_MS = 12_000
const LATE_BY_MS = 6000
const TRIP_MS = 90_000
const FAULTS = /** @type {const} */ (['too warm', 'silent', 'low pressure'])

/** @param {number} seed */
export function fleet(seed) {
  const { int, oneIn, pick } = chance(seed)
  const trucks = Array.from({ length: TRUCKS }, (_, i) => ({
    device: `truck-${String(i + 1).padStart(2, '0')}`,
    road: ROADS[i % ROADS.length],
    phase: int(0, 1000) / 500,
    sequence: 0,
    fault: '',
    faultUntil: 0,
  }))
  /** @type {{ device: string, kind: string }[]} */
  const planted = []
  let [turn, faultAt] = [0, 0]

  /** @param {number} now @param {boolean} [calm] Begins no new fault. */
  function next(now, calm) {
    const truck = trucks[turn++ % TRUCKS]
    const {
      device,
      road: [from, to],
      phase,
    } = truck
    const rested = truck.sequence > 0 && now > truck.faultUntil + FAULT_MS
    if (!calm && rested && now > faultAt + FAULT_EVERY_MS && oneIn(TRUCKS)) {
      faultAt = now
      Object.assign(truck, {
        fault: planted.length < FAULTS.length ? FAULTS[planted.length] : pick(FAULTS),
        faultUntil: now + FAULT_MS,
      })
      planted.push({ device, kind: truck.fault })
    }
    const fault = now < truck.faultUntil ? truck.fault : ''
    if (fault === 'silent') return []
    const at = rested && oneIn(50) ? now - LATE_BY_MS : now
    const way = Math.abs(((at / TRIP_MS + phase) % 2) - 1)
    const reading = readings.record({
      device,
      sequence: ++truck.sequence,
      at,
      receivedAt: now,
      celsius:
        Math.round(40 + 12 * Math.sin(at / 7000 + phase * 3) + int(-4, 4) + (fault === 'too warm' ? 65 : 0)) / 10,
      bar: (int(84, 88) - (fault === 'low pressure' ? 25 : 0)) / 10,
      lat: Number((from[0] + way * (to[0] - from[0])).toFixed(4)),
      lon: Number((from[1] + way * (to[1] - from[1])).toFixed(4)),
    })
    if (truck.sequence % 100 !== 1) return [reading]
    return [
      reading,
      status.record({ device, batteryPercent: 100 - (Math.floor(now / 60_000 + phase * 40) % 80), at: now }),
    ]
  }
  return { next, planted }
}

if (import.meta.main) {
  const { seed, edgeBrokers } = settings()
  await atRate(fleet(seed).next, await openSender(client({ brokers: edgeBrokers })))
}
