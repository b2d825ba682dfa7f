// Reads a line of syslog (RFC 5424, RFC 3164, or as syslog daemons write their files) or of JSON.
import { z } from 'zod'
import { BadRecord, json } from '../frame/formats.js'

/** @typedef {import('./topics.js').Entry} Entry */
/** @typedef {Entry & { facility?: number }} Parsed */

const RFC_5424 =
  /^<(?<priority>\d{1,3})>1 (?<time>\S+) (?<host>\S{1,255}) (?<service>\S{1,48}) \S+ \S+ (?:-|(?:\[(?:[^\]\\]|\\.)*\])+)(?: \uFEFF?(?<message>.*))?$/s
const RFC_3164 =
  /^(?:<(?<priority>\d{1,3})>)?(?<time>[A-Z][a-z]{2} [ \d]\d \d\d:\d\d:\d\d|\d{4}-\S+) (?:(?<host>\S{1,255}(?<!:)) )?(?<service>[^\s:[]{1,48})(?:\[\d+\])?: ?(?<message>.*)$/s
/** The address comes last, so a user's name cannot put the blame on another. */
const FAILED_LOGIN = /^Failed \S+ for .* from ([\da-fA-F.:]{2,45}) port \d+(?: ssh2)?$/
/** By syslog's severity. @type {Entry['level'][]} */
const LEVELS = ['error', 'error', 'error', 'error', 'warn', 'info', 'info', 'debug']

const name = z.string().max(255)
const jsonLine = json(
  z.object({
    time: z.union([z.string(), z.number()]).optional(),
    level: z.union([z.string(), z.number()]).default('info'),
    host: name.optional(),
    hostname: name.optional(),
    service: name.optional(),
    name: name.optional(),
    message: z.string().optional(),
    msg: z.string().optional(),
  }),
)

/** @param {import('./topics.js').Line} line @returns {Parsed} */
export function parse({ text, cut, at }) {
  if (cut) throw new BadRecord('the line is too long')
  if (text.startsWith('{')) return parseJson(text, at)
  const fields = (RFC_5424.exec(text) ?? RFC_3164.exec(text))?.groups
  if (!fields) throw new BadRecord('the line is neither syslog nor JSON')
  const { priority, time, host = '-', service, message = '' } = fields
  return {
    // RFC 3164 has no year and no zone, so the time of arrival is the better one.
    at: /^\d/.test(time) ? instant(time) : at,
    host,
    service,
    level: priority ? LEVELS[Number(priority) % 8] : 'info',
    message,
    facility: priority ? Number(priority) >> 3 : undefined,
    attacker: FAILED_LOGIN.exec(message)?.[1],
  }
}

/** @param {string} text @param {number} at @returns {Parsed} */
function parseJson(text, at) {
  const fields = /** @type {Awaited<ReturnType<typeof jsonLine.decode>>} */ (jsonLine.decode(Buffer.from(text)))
  return {
    at: fields.time === undefined ? at : instant(fields.time),
    host: fields.host ?? fields.hostname ?? '-',
    service: fields.service ?? fields.name ?? '-',
    level: levelOf(fields.level),
    message: fields.message ?? fields.msg ?? text,
  }
}

/** @param {string | number} level A name, or a number of pino. @returns {Entry['level']} */
function levelOf(level) {
  if (typeof level === 'number') return level >= 50 ? 'error' : level >= 40 ? 'warn' : level >= 30 ? 'info' : 'debug'
  return /^(err|fatal|crit)/i.test(level)
    ? 'error'
    : /^warn/i.test(level)
      ? 'warn'
      : /^(debug|trace)/i.test(level)
        ? 'debug'
        : 'info'
}

/** @param {string | number} time ISO 8601, or milliseconds since 1970. */
function instant(time) {
  const at = new Date(time).getTime()
  if (Number.isNaN(at)) throw new BadRecord(`"${time}" is not a time`)
  return at
}
