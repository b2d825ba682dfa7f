// Finds bursts in a sliding window of event time. Events may come in any order.

/** @typedef {{ times: number[], reportedAt?: number }} Recent */

const TIMES_KEPT = 200

/**
 * Adds an event, and tells whether it completes a burst. A burst is reported once, until a whole window has passed
 * without one.
 * @param {Recent} recent @param {number} at @param {{ count: number, withinMs: number }} rule
 */
export function completesBurst(recent, at, { count, withinMs }) {
  const { times, reportedAt } = recent
  const index = times.findLastIndex(time => time <= at) + 1
  times.splice(index, 0, at)
  const around = times.slice(Math.max(0, index - count + 1), index + count)
  const burst = around.some((first, i) => around[i + count - 1] - first <= withinMs)
  if (times.length > TIMES_KEPT) times.shift()
  if (!burst) return false
  recent.reportedAt = Math.max(at, reportedAt ?? at)
  return reportedAt === undefined || at - reportedAt > withinMs
}
