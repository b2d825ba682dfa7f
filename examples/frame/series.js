// Bounded collections for the views of the dashboards.

/** Sums by name in buckets of time. */
export class Series {
  /** @type {Map<number, Record<string, number>>} */
  #buckets = new Map()

  /** @param {number} bucketMs @param {number} length The number of buckets to keep. */
  constructor(bucketMs, length) {
    this.bucketMs = bucketMs
    this.length = length
  }

  /** @param {number} at @param {string} name */
  add(at, name, amount = 1) {
    const index = Math.floor(at / this.bucketMs)
    let sums = this.#buckets.get(index)
    if (!sums) {
      this.#buckets.set(index, (sums = {}))
      const oldest = Date.now() / this.bucketMs - this.length - 1
      for (const old of this.#buckets.keys()) if (old < oldest) this.#buckets.delete(old)
    }
    sums[name] = (sums[name] ?? 0) + amount
  }

  /** The complete buckets as a plot takes them: times in seconds, then a column for each name. @param {string[]} names */
  columns(names) {
    const end = Math.floor(Date.now() / this.bucketMs)
    const length = Math.max(5, Math.min(this.length, end - Math.min(...this.#buckets.keys())))
    const indexes = Array.from({ length }, (_, i) => end - length + i)
    const times = indexes.map(index => (index * this.bucketMs) / 1000)
    return [times, ...names.map(name => indexes.map(index => this.#buckets.get(index)?.[name] ?? 0))]
  }
}

/** Appends to a list that keeps its last `limit` items. @template T @param {T[]} list @param {T} item @param {number} limit */
export function keepLast(list, item, limit) {
  if (list.push(item) > limit) list.shift()
}

/** Sets a key in a map that keeps the `limit` keys that were set last. @template K, V @param {Map<K, V>} map @param {K} key @param {V} value @param {number} limit */
export function keepRecent(map, key, value, limit) {
  map.delete(key)
  map.set(key, value)
  if (map.size <= limit) return
  // A map finds its first key slowly after many deletes, so a tenth goes at once.
  for (const old of map.keys()) {
    map.delete(old)
    if (map.size <= limit * 0.9) break
  }
}
