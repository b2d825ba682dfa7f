// Plays the market: traders who quote around a drifting value, and news that pushes that value.
import { atRate, chance } from '../frame/generate.js'
import { openSender } from '../frame/sender.js'
import { settings } from '../frame/settings.js'
import { loadSchemas } from '../frame/topics.js'
import { activity, news, orders, SYMBOLS } from './topics.js'

const GOOD_NEWS = ['wins a major award', 'reports strong growth', 'delights with a great launch']
const BAD_NEWS = ['warns of a loss', 'is accused of fraud', 'suffers a supply crisis']
const NEWS_EVERY_MS = 1500
const QUOTES_KEPT = 60

/** @param {number} seed @param {string} run Keeps the ids of two runs apart. */
export function market(seed, run) {
  const { int, oneIn, pick } = chance(seed)
  const stocks = SYMBOLS.map(symbol => ({
    symbol,
    value: int(4000, 20000),
    trend: 0,
    quotes: /** @type {import('./topics.js').Order[]} */ ([]),
  }))
  let [serial, newsAt, movedAt] = [0, 0, 0]

  /** @param {number} at */
  function next(at) {
    if (at >= movedAt + 200) {
      movedAt = at
      for (const stock of stocks) stock.value = Math.max(100, stock.value + int(-4, 4) + stock.trend)
    }
    const stock = pick(stocks)
    const { symbol, quotes } = stock
    const account = `bot-${int(1, 20)}`
    if (at >= newsAt + NEWS_EVERY_MS) {
      newsAt = at
      stock.trend = pick([1, -1])
      return [news.record({ symbol, headline: `${symbol} ${pick(stock.trend > 0 ? GOOD_NEWS : BAD_NEWS)}`, at })]
    }
    if (oneIn(20)) return [activity.record({ account, symbol, at })]
    const buys = oneIn(2)
    const limitCents = stock.value + (buys ? 1 : -1) * int(-12, 4)
    quotes.push({
      id: `${run}-${++serial}`,
      kind: buys ? 'BUY' : 'SELL',
      account,
      symbol,
      quantity: 10 * int(1, 10),
      limitCents,
      at,
    })
    const stale = quotes.length > QUOTES_KEPT ? quotes.splice(0, 1) : []
    return [
      ...quotes.slice(-1).map(order => orders.record(order)),
      ...stale.map(order => orders.record({ ...order, kind: 'CANCEL', at })),
    ]
  }
  return { next }
}

if (import.meta.main) {
  await loadSchemas([orders, news, activity])
  await atRate(market(settings().seed, Date.now().toString(36).slice(-5)).next, await openSender())
}
