// Shows and reads all times in one zone, and prints that zone.
import { all, recall } from './dom.js'

export const isUtc = recall('zone') === 'UTC'

/** Minutes ahead of UTC. @param {number} ms */
const offsetAt = ms => (isUtc ? 0 : -new Date(ms).getTimezoneOffset())

/** `UTC`, `UTC−8`, `UTC+5:30` @param {number} ms */
export function zoneAt(ms) {
  const minutes = Math.abs(offsetAt(ms))
  const rest = minutes % 60 ? `:${String(minutes % 60).padStart(2, '0')}` : ''
  return minutes ? `UTC${offsetAt(ms) < 0 ? '−' : '+'}${Math.floor(minutes / 60)}${rest}` : 'UTC'
}

/** `2026-01-31T12:00:00.000` in the zone. @param {number} ms */
export const wallTime = ms => new Date(ms + offsetAt(ms) * 60_000).toISOString().slice(0, -1)

/** The value of a field for date and time, in milliseconds since 1970. @param {string} text */
export const readTime = text => (text ? String(Date.parse(isUtc ? `${text}Z` : text)) : '')

/** @template {ParentNode} T @param {T} root */
export function localize(root) {
  for (const time of all(root, 'time[data-ms]')) {
    const ms = Number(time.dataset.ms)
    const [day, clock] = wallTime(ms).split('T')
    const parts = [`${day} `, clock ?? '', ` ${zoneAt(ms)}`]
    time.replaceChildren(...parts.map(textContent => Object.assign(document.createElement('span'), { textContent })))
  }
  const name = isUtc ? 'UTC' : Intl.DateTimeFormat().resolvedOptions().timeZone
  for (const label of all(root, '[data-zone]')) label.textContent = `(${name})`
  return root
}
