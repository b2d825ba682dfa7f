// Seeded chance, and the loop that runs a generator at a rate.
import { setTimeout as sleep } from 'node:timers/promises'
import { uniformInt } from 'pure-rand/distribution/uniformInt'
import { xoroshiro128plus } from 'pure-rand/generator/xoroshiro128plus'
import { isStopping } from './lifetime.js'
import { settings } from './settings.js'

const TICK_MS = 100

/** @param {number} seed */
export function chance(seed) {
  const source = xoroshiro128plus(seed)
  /** From `least` to `most`, both included. @param {number} least @param {number} most */
  const int = (least, most) => uniformInt(source, least, most)
  return {
    int,
    /** @param {number} n */
    oneIn: n => int(1, n) === 1,
    /** @template T @param {readonly T[]} items */
    pick: items => items[int(0, items.length - 1)],
  }
}

/**
 * Sends RATE events a second. It waits for each send, so a slow cluster slows it down and no queue grows.
 * @template T @param {(now: number) => T[]} next @param {(events: T[]) => Promise<unknown>} send
 */
export async function atRate(next, send) {
  const { rate } = settings()
  for (let last = Date.now(), due = 0; !isStopping(); await sleep(Math.max(0, last + TICK_MS - Date.now()))) {
    const now = Date.now()
    due += (rate * Math.min(now - last, 1000)) / 1000
    last = now
    const events = []
    while (events.length < due) events.push(...next(now))
    due -= events.length
    await send(events)
  }
}
