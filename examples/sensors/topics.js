// The topics of a fleet of refrigerated trucks. They hold JSON, because the edge cannot count on reaching a registry.
import { z } from 'zod'
import { json } from '../frame/formats.js'
import { Topic } from '../frame/topics.js'

/** @param {{ device: string }} value */
const byDevice = value => value.device
const device = z.string().min(1).max(64)

const Reading = z.object({
  device,
  sequence: z.int(),
  /** The device's time of the measurement. */
  at: z.int(),
  /** The edge's time of its arrival. A reading is late if the two differ. */
  receivedAt: z.int(),
  celsius: z.number().min(-100).max(200),
  bar: z.number().min(0).max(100),
  lat: z.number().min(-90).max(90),
  lon: z.number().min(-180).max(180),
})
/** @typedef {z.infer<typeof Reading>} Reading */
export const readings = new Topic('sensors.readings', json(Reading), byDevice)
// The edge must outlast the longest cut of its uplink.
readings.config = { 'retention.ms': String(7 * 24 * 3600_000) }

export const status = new Topic(
  'sensors.status',
  json(z.object({ device, batteryPercent: z.number(), at: z.int() })),
  byDevice,
  { compact: true },
)

const Alert = z.object({
  device,
  kind: z.enum(['too warm', 'low pressure', 'silent']),
  raised: z.boolean(),
  at: z.int(),
})
/** @typedef {z.infer<typeof Alert>} Alert */
export const alerts = new Topic('sensors.alerts', json(Alert), byDevice)

const Trend = z.object({
  device,
  start: z.int(),
  count: z.int(),
  late: z.int(),
  sum: z.number(),
  min: z.number(),
  max: z.number(),
})
/** @typedef {z.infer<typeof Trend>} Trend */
/** The temperatures of one window. A later record for the same window replaces the earlier one. */
export const trends = new Topic('sensors.trends', json(Trend), byDevice)
export const WINDOW_MS = 2000

/** The switch of the simulated uplink. It exists only at the edge. */
const uplink = new Topic('sensors.uplink', json(z.object({ up: z.boolean() })), () => 'uplink', { compact: true })

export const FORWARDED = [readings, status]
export const EDGE_ONLY = { uplink }
export const AT_THE_EDGE = [...FORWARDED, uplink]
