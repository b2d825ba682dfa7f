// The fleet as the centre sees it, the backlog at the edge, and the switch of the uplink.
import { setTimeout as sleep } from 'node:timers/promises'
import { z } from 'zod'
import { client } from '../frame/client.js'
import { follow } from '../frame/consumer.js'
import { from, runDashboard } from '../frame/dashboard.js'
import { persist } from '../frame/lifetime.js'
import { openSender } from '../frame/sender.js'
import { keepLast, keepRecent, Series } from '../frame/series.js'
import { settings } from '../frame/settings.js'
import { CITIES, ROADS } from './roads.js'
import { alerts, EDGE_ONLY, readings, status, trends } from './topics.js'

/** @typedef {ReturnType<typeof view>} View */

const { uplink } = EDGE_ONLY
const totals = { readings: 0, backlog: 0, up: true }
const arrivals = new Series(2000, 60)
/** @type {Map<string, { latest?: import('./topics.js').Reading, batteryPercent?: number, raised: Set<string>, windows: Map<number, import('./topics.js').Trend> }>} */
const devices = new Map()
/** @type {import('./topics.js').Alert[]} */
const recentAlerts = []

/** @param {string} name */
function deviceNamed(name) {
  const device = devices.get(name) ?? { latest: undefined, raised: new Set(), windows: new Map() }
  devices.set(name, device)
  return device
}

const sources = [
  from(readings, reading => {
    totals.readings++
    arrivals.add(Date.now(), 'readings', 1000 / arrivals.bucketMs)
    const device = deviceNamed(reading.device)
    if (reading.at >= (device.latest?.at ?? 0)) device.latest = reading
  }),
  from(status, ({ device, batteryPercent }) => Object.assign(deviceNamed(device), { batteryPercent })),
  from(trends, trend => keepRecent(deviceNamed(trend.device).windows, trend.start, trend, 60)),
  from(alerts, alert => {
    deviceNamed(alert.device).raised[alert.raised ? 'add' : 'delete'](alert.kind)
    keepLast(recentAlerts, alert, 7)
  }),
]

/** @param {URLSearchParams} query */
function view(query) {
  const trucks = [...devices].flatMap(([, { latest, batteryPercent, raised }]) =>
    latest ? [{ ...latest, batteryPercent, raised: [...raised] }] : [],
  )
  trucks.sort((a, b) => a.device.localeCompare(b.device))
  const chosen = trucks.find(({ device }) => device === query.get('device')) ?? trucks.at(0)
  const windows = [...(devices.get(chosen?.device ?? '')?.windows.values() ?? [])].sort((a, b) => a.start - b.start)
  return {
    ...totals,
    trucks,
    chosen,
    windows,
    alerts: recentAlerts.toSorted((a, b) => b.at - a.at),
    arrivals: arrivals.columns(['readings']),
    cities: CITIES,
    roads: ROADS,
  }
}

/** The backlog is the lag in the mirror's metrics. The last value stays while the mirror restarts. */
async function watchBacklog() {
  const page = `http://127.0.0.1:${settings().mirrorPort}/metrics`
  for (; ; await sleep(500)) {
    const text = await (await fetch(page, { signal: AbortSignal.timeout(5000) })).text()
    const lags = text.split('\n').filter(line => line.includes(`_lag_records{topic="${readings.name}"`))
    if (lags.length > 0) totals.backlog = lags.reduce((sum, line) => sum + Number(line.split(' ')[1]), 0)
  }
}

const edge = client({ brokers: settings().edgeBrokers })
const send = await openSender(edge)
follow(
  { kafka: edge, topics: [uplink.name], lingerMs: 0 },
  async (_, message) => (totals.up = (await uplink.read(message)).up),
)
persist('read the backlog', watchBacklog)
await runDashboard({
  app: 'sensors',
  sources,
  view,
  actions: { uplink: body => send([uplink.record(z.object({ up: z.boolean() }).parse(body))]) },
})
