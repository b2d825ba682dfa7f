// The topics of the log pipeline. They hold JSON, so that `ottla consume` shows them as they are.
import { z } from 'zod'
import { json } from '../frame/formats.js'
import { Topic } from '../frame/topics.js'

/** A collector cuts a longer line to this length, and the parser makes it a dead letter. */
export const LINE_BYTES = 64 << 10

const Line = z.object({
  source: z.string().max(1000),
  text: z.string().max(LINE_BYTES),
  cut: z.boolean().optional(),
  at: z.int(),
})
/** @typedef {z.infer<typeof Line>} Line */
/** By connection or file, so that the lines of each stay in order. */
export const raw = new Topic('logs.raw', json(Line), line => line.source)

const Entry = z.object({
  at: z.int(),
  host: z.string(),
  service: z.string(),
  level: z.enum(['debug', 'info', 'warn', 'error']),
  message: z.string(),
  /** The address of a failed login. */
  attacker: z.string().optional(),
})
/** @typedef {z.infer<typeof Entry>} Entry */
// The keys bring together the entries that the detector counts.
export const application = new Topic('logs.application', json(Entry), entry => entry.service)
export const system = new Topic('logs.system', json(Entry), entry => entry.service)
export const security = new Topic('logs.security', json(Entry), entry => entry.attacker ?? entry.service)

const Incident = z.object({ kind: z.enum(['error burst', 'brute force']), subject: z.string(), at: z.int() })
/** @typedef {z.infer<typeof Incident>} Incident */
export const incidents = new Topic('logs.incidents', json(Incident), incident => incident.subject)

/** @param {string} source @param {Buffer} bytes A line without its line feed. */
export function lineRecord(source, bytes) {
  const text = bytes.toString('utf8', 0, LINE_BYTES).replace(/\r$/, '')
  return raw.record({ source, text, at: Date.now(), ...(bytes.length > LINE_BYTES && { cut: true }) })
}
