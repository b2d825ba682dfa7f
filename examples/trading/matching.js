// The matching engine. It keeps a book for each symbol, and publishes the book's top once for each transaction.
import { on, runService } from '../frame/service.js'
import { emptyBook, levels, match } from './book.js'
import { accepted, executions, prices } from './topics.js'

/** @typedef {import('../frame/service.js').Context<import('./book.js').Book>} Context */

const LEVELS_SHOWN = 6

await runService({
  name: 'trading.matching',
  inputs: [on(accepted, execute)],
  outputs: [executions, prices],
  beforeCommit: quote,
  lingerMs: 0,
})

/** @param {import('./topics.js').Order} order @param {Context} context */
function execute(order, { state, emit }) {
  const book = state.get(order.symbol) ?? emptyBook()
  for (const event of match(book, order)) emit(executions, event)
  state.set(order.symbol, book)
}

/** @param {Context} context */
function quote({ state, emit }) {
  for (const [symbol, { bids, asks, lastCents }] of state.changed()) {
    emit(prices, { symbol, lastCents, bids: levels(bids, LEVELS_SHOWN), asks: levels(asks, LEVELS_SHOWN) })
  }
}
