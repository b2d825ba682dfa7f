// Works on a topic as on a queue, through Ottla's HTTP routes: kafkajs has no share consumer.
import { BadRecord } from './formats.js'
import { isStopping, log, onStop, persist } from './lifetime.js'
import { settings } from './settings.js'

/** @template T @typedef {{ id: string, partition: number, offset: number, value: T, value_format?: string }} Job */

const JOBS_AT_ONCE = 50
const WAIT_MS = 5000
/** Moves on when a node fails. Any node serves any call. */
let nodeTurn = 0

/**
 * Calls `handle` at least once for each record, in any order. Any number of instances share the records.
 * After BadRecord the job is given up. After another error it comes again, up to the group's limit.
 * @template T @param {string} group @param {import('./topics.js').Topic<T>} topic
 * @param {(job: Job<T>) => Promise<void>} handle
 */
export async function runQueue(group, topic, handle) {
  let round = Promise.resolve()
  onStop(() => round)
  while (!isStopping()) {
    /** @type {{ jobs: Job<T>[], lock_ms: number }} */
    const { jobs, lock_ms } = await call(group, 'take', { topic: topic.name, max: JOBS_AT_ONCE, wait_ms: WAIT_MS })
    if (jobs.length > 0) await (round = work(group, jobs, lock_ms, handle))
  }
}

/** @template T @param {string} group @param {Job<T>[]} jobs @param {number} lockMs @param {(job: Job<T>) => Promise<void>} handle */
async function work(group, jobs, lockMs, handle) {
  const renewal = setInterval(() => call(group, 'acknowledge', { renew: jobs.map(({ id }) => id) }), lockMs / 3)
  /** @type {Record<'accept' | 'release' | 'reject', string[]>} */
  const answers = { accept: [], release: [], reject: [] }
  const attempts = jobs.map(async job => {
    try {
      await handle(job)
      answers.accept.push(job.id)
    } catch (error) {
      log(`offset ${job.offset} of partition ${job.partition} has failed: ${error}`)
      answers[error instanceof BadRecord ? 'reject' : 'release'].push(job.id)
    }
  })
  await Promise.all(attempts)
  clearInterval(renewal)
  const { given_up } = await call(group, 'acknowledge', answers)
  if (given_up.length > 0) log(`${given_up.length} jobs were given up`)
}

/** @param {string} group @param {'take' | 'acknowledge'} route @param {object} body @returns {Promise<any>} */
function call(group, route, body) {
  const { registries: nodes, login } = settings()
  const secret = login && Buffer.from(`${login.username}:${login.password}`).toString('base64')
  return persist(`${route} jobs`, async () => {
    const turn = nodeTurn
    try {
      const response = await fetch(`${nodes[turn % nodes.length]}/queues/${group}/${route}`, {
        method: 'POST',
        headers: { 'content-type': 'application/json', ...(secret && { authorization: `Basic ${secret}` }) },
        body: JSON.stringify(body),
        signal: AbortSignal.timeout(WAIT_MS + 30_000),
      })
      /** @type {any} */
      const answer = await response.json()
      // 409: a lock has ended, so its job comes again.
      if (response.status === 409) log(answer.message)
      else if (!response.ok) throw Object.assign(new Error(answer.message), { status: response.status })
      return answer
    } catch (error) {
      nodeTurn = turn + 1
      throw error
    }
  })
}
