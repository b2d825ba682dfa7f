// An order book with price and time priority. It reads no clock and no chance, so a replay gives the same executions.

/** @typedef {import('./topics.js').Execution} Execution */
/** @typedef {{ id: string, account: string, cents: number, shares: number }} Resting `shares` is negative to sell. */
/** @typedef {{ bids: Resting[], asks: Resting[], lastCents: number }} Book Each side has its best order first. */

/** Orders on each side. One more cancels the order with the worst price. */
const DEPTH = 100

/** @returns {Book} */
export const emptyBook = () => ({ bids: [], asks: [], lastCents: 0 })

/** Applies an order to the book. @param {Book} book @param {import('./topics.js').Order} order */
export function match(book, { id, kind, account, symbol, quantity, limitCents, at }) {
  /** @type {Execution[]} */
  const events = []
  /** @param {Execution['kind']} kind @param {Resting} order */
  const report = (kind, { id, account, shares, cents }, reason = '') =>
    events.push({ orderId: id, kind, account, symbol, shares, cents, at, reason })

  if (kind === 'CANCEL') {
    for (const side of [book.bids, book.asks]) {
      const index = side.findIndex(resting => resting.id === id && resting.account === account)
      if (index >= 0) report('CANCELLED', side.splice(index, 1)[0], 'by its owner')
    }
    return events
  }

  const [own, other, sign] = kind === 'BUY' ? [book.bids, book.asks, 1] : [book.asks, book.bids, -1]
  const incoming = { id, account, cents: limitCents, shares: sign * quantity }
  while (incoming.shares !== 0 && other.length > 0 && sign * (limitCents - other[0].cents) >= 0) {
    const best = other[0]
    if (best.account === account) {
      report('CANCELLED', other.splice(0, 1)[0], 'it would trade with its owner')
      continue
    }
    const shares = sign * Math.min(Math.abs(incoming.shares), Math.abs(best.shares))
    report('FILLED', { ...incoming, shares, cents: best.cents })
    report('FILLED', { ...best, shares: -shares })
    incoming.shares -= shares
    best.shares += shares
    book.lastCents = best.cents
    if (best.shares === 0) other.shift()
  }
  if (incoming.shares !== 0) {
    own.splice(own.findLastIndex(resting => sign * (resting.cents - limitCents) >= 0) + 1, 0, incoming)
    report('RESTING', incoming)
    for (const worst of own.splice(DEPTH)) report('CANCELLED', worst, 'the book is full')
  }
  return events
}

/** The quantities at the best prices of a side. @param {Resting[]} side @param {number} count */
export function levels(side, count) {
  /** @type {Map<number, number>} */
  const sums = new Map()
  for (const { cents, shares } of side) sums.set(cents, (sums.get(cents) ?? 0) + Math.abs(shares))
  return [...sums].slice(0, count).map(([cents, quantity]) => ({ cents, quantity }))
}
