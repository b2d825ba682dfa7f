// The state of a service for one partition. It lives in memory, and its changes go to a compacted topic.

const SWEEP_EVERY_MS = 60_000

/** @template V */
export class State {
  /** @type {Map<string, { value: V, expiresAt?: number }>} */
  #entries = new Map()
  /** @type {Set<string>} */
  #changed = new Set()
  #sweptAt = 0

  /** @param {string} key */
  get(key) {
    return this.#entries.get(key)?.value
  }

  /**
   * Call this after each change of a value, too.
   * @param {string} key @param {V} value Anything that JSON can hold.
   * @param {number} [keepMs] Forgets the entry if it is not set again for this long.
   */
  set(key, value, keepMs) {
    this.#entries.set(key, { value, expiresAt: keepMs && Date.now() + keepMs })
    this.#changed.add(key)
  }

  /** @param {string} key */
  delete(key) {
    if (this.#entries.delete(key)) this.#changed.add(key)
  }

  /** @returns {[string, V][]} */
  entries() {
    return [...this.#entries].map(([key, { value }]) => [key, value])
  }

  /** The entries that this transaction has set. @returns {[string, V][]} */
  changed() {
    return [...this.#changed].flatMap(key => {
      const entry = this.#entries.get(key)
      return entry ? [[key, entry.value]] : []
    })
  }

  /** @param {number} now The time of the input, so that a service that catches up still finds its entries. */
  expire(now) {
    if (now < this.#sweptAt + SWEEP_EVERY_MS) return
    this.#sweptAt = now
    for (const [key, { expiresAt }] of this.#entries) if (expiresAt && expiresAt < now) this.delete(key)
  }

  /** The changes since the last call, as records. A null value lets compaction remove the key. */
  takeChanges() {
    const keys = [...this.#changed]
    this.#changed.clear()
    return keys.map(key => ({ key, value: this.#entries.has(key) ? JSON.stringify(this.#entries.get(key)) : null }))
  }

  /** Applies a record of `takeChanges`. @param {string} key @param {Buffer | null} value */
  restore(key, value) {
    if (value) this.#entries.set(key, JSON.parse(value.toString()))
    else this.#entries.delete(key)
  }
}
