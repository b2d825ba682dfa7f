// Logging, retries and the orderly stop of a process.
import { basename } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const STOP_WITHIN_MS = 10_000
/** @type {(() => unknown)[]} */
const cleanups = []
let stopping = false

/** @param {string} text */
export function log(text) {
  console.error(`${new Date().toISOString().slice(11, 23)} ${basename(process.argv[1] ?? '', '.js')}: ${text}`)
}

/** Runs `cleanup` on SIGINT or SIGTERM. The last one added runs first. @param {() => unknown} cleanup */
export function onStop(cleanup) {
  cleanups.push(cleanup)
}

export const isStopping = () => stopping

export async function stop(code = 0) {
  if (stopping) return
  stopping = true
  setTimeout(() => process.exit(1), STOP_WITHIN_MS)
  for (const cleanup of cleanups.reverse()) await cleanup()
  process.exit(code)
}

process.on('SIGINT', () => stop())
process.on('SIGTERM', () => stop())
// `npm start` holds a channel to each service, so that no service outlives it.
process.on('disconnect', () => stop())

/** The innermost cause: kafkajs wraps errors several times. @param {any} error @returns {any} */
export const rootCause = error => (error?.cause ? rootCause(error.cause) : error)

/** Marks an error that no retry will mend. @param {unknown} error */
export const permanent = error => Object.assign(rootCause(error), { permanent: true })

/** Whether a retry is useless: a bug, a missing right, or a record that the broker refuses. @param {unknown} error */
export function isPermanent(error) {
  const cause = rootCause(error)
  // The class of an error tells nothing: kafkajs throws a TypeError at times when its metadata is stale.
  if (cause.permanent) return true
  if (cause.name === 'KafkaJSSASLAuthenticationError' || [401, 403, 405, 409, 422].includes(cause.status)) return true
  return /AUTHORIZATION_FAILED|TOO_LARGE|INVALID_RECORD|INVALID_CONFIG/.test(cause.type ?? '')
}

/**
 * Repeats `attempt` until it succeeds or fails for good. An outage may last days, so the pauses have a limit and
 * the attempts have none.
 * @template T @param {string} what @param {() => Promise<T>} attempt @returns {Promise<T>}
 */
export async function persist(what, attempt) {
  for (let attempts = 0; ; attempts++) {
    const begun = Date.now()
    try {
      return await attempt()
    } catch (error) {
      if (isPermanent(error)) throw error
      // An attempt that ran for long has met a new outage.
      if (Date.now() - begun > 10_000) attempts = 0
      if (attempts % 30 === 0) log(`cannot ${what}, trying again: ${rootCause(error).message}`)
      await pause(attempts)
    }
  }
}

/** @param {number} attempts */
export const pause = attempts => sleep(Math.min(100 * 2 ** attempts, 2000))
