// Follows the log files in LOG_DIR, exactly once: the lines and the position in their file are one transaction.
// A file is known by its first line. So rotation by renaming, or by copying and truncating, repeats nothing.
import { createHash } from 'node:crypto'
import { open, readdir } from 'node:fs/promises'
import { hostname } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Claim } from '../frame/claim.js'
import { client } from '../frame/client.js'
import { isStopping, log, persist } from '../frame/lifetime.js'
import { settings } from '../frame/settings.js'
import { createTopics, stateTopic } from '../frame/topics.js'
import { Frames } from './frames.js'
import { lineRecord } from './topics.js'

/** `app.log`, `app.log.1` and `app.log-20250131`, but not `app.log.2.gz`. */
const NAMES = /\.(log|jsonl)([.-][\d-]+)?$/
const HEAD_BYTES = 1024
const CHUNK_BYTES = 1 << 20
const POLL_MS = 100
const FORGET_AFTER_MS = 7 * 24 * 3600_000

/** The files whose errors are in the log. */
const reported = new Set()
const { logDir } = settings()
const kafka = client()
// Each machine has its own files, and so its own positions.
const service = `logs.files.${hostname()}`
await createTopics(kafka, [stateTopic(service)])

await persist(`follow ${logDir}`, async () => {
  const claim = new Claim(kafka, service, 0)
  try {
    await claim.open()
    log(`follows ${logDir}`)
    while (!isStopping()) {
      const records = []
      for (const name of (await readdir(logDir))
        .filter(name => NAMES.test(name))
        .sort()
        .reverse()) {
        records.push(await readOn(name, claim.state).catch(error => unreadable(name, error)))
      }
      claim.state.expire(Date.now())
      if (claim.state.changed().length > 0) await claim.commit(records.flat())
      else await sleep(POLL_MS)
    }
  } finally {
    await claim.close()
  }
})

/** The next complete lines of a file. @param {string} name @param {import('../frame/state.js').State<{ offset: number, skipping: boolean, at: number }>} positions */
async function readOn(name, positions) {
  const file = await open(join(logDir, name))
  /** @param {number} position @param {number} length */
  const read = (position, length) =>
    file
      .read({ buffer: Buffer.allocUnsafe(length), position })
      .then(({ buffer, bytesRead }) => buffer.subarray(0, bytesRead))
  const identify = async () => {
    const head = await read(0, HEAD_BYTES)
    const end = head.indexOf('\n', 2)
    return end < 0 && head.length < HEAD_BYTES
      ? undefined
      : createHash('sha256')
          .update(end < 0 ? head : head.subarray(0, end))
          .digest('hex')
  }
  try {
    const id = await identify()
    if (!id) return []
    const { offset = 0, skipping = false, at = 0 } = positions.get(id) ?? {}
    const chunk = await read(offset, Math.max(0, Math.min(CHUNK_BYTES, (await file.stat()).size - offset)))
    // The file may have been truncated and written again between the two reads.
    if (chunk.length > 0 && id !== (await identify())) return []
    const frames = new Frames({ skipping })
    const lines = frames.push(chunk)
    const used = chunk.length - frames.rest().length
    if (used > 0 || Date.now() - at > FORGET_AFTER_MS / 2) {
      positions.set(id, { offset: offset + used, skipping: frames.skipping, at: Date.now() }, FORGET_AFTER_MS)
    }
    return lines.map(line => lineRecord(`file:${hostname()}:${name.replace(NAMES, '.$1')}`, line))
  } finally {
    await file.close()
  }
}

/** One bad file must not stop the others. Rotation may also have moved it since the listing. @param {string} name @param {any} error */
function unreadable(name, error) {
  if (error.code !== 'ENOENT' && !reported.has(name)) log(`cannot read ${name}: ${error.message}`)
  if (error.code !== 'ENOENT') reported.add(name)
  return []
}
