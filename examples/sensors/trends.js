// Sums up temperatures in windows of event time. A late reading corrects its window; a far too late one is a dead letter.
import { BadRecord } from '../frame/formats.js'
import { on, runService } from '../frame/service.js'
import { readings, trends, WINDOW_MS } from './topics.js'

/** @typedef {import('../frame/service.js').Context<import('./topics.js').Trend>} Context */

const GRACE_MS = 60_000

await runService({
  name: 'sensors.trends',
  inputs: [on(readings, add)],
  outputs: [trends],
  beforeCommit: ({ state, emit }) => state.changed().forEach(([, trend]) => emit(trends, trend)),
})

/** @param {import('./topics.js').Reading} reading @param {Context} context */
function add({ device, at, receivedAt, celsius }, { state }) {
  if (receivedAt - at > GRACE_MS) throw new BadRecord(`the reading is ${Math.round((receivedAt - at) / 1000)} s late`)
  const start = at - (at % WINDOW_MS)
  const key = `${device}/${start}`
  const trend = state.get(key) ?? { device, start, count: 0, late: 0, sum: 0, min: celsius, max: celsius }
  trend.count++
  if (receivedAt - at > WINDOW_MS) trend.late++
  trend.sum += celsius
  trend.min = Math.min(trend.min, celsius)
  trend.max = Math.max(trend.max, celsius)
  state.set(key, trend, 2 * GRACE_MS)
}
