// The exchange's figures, and the orders of the person at the page.
import { randomUUID } from 'node:crypto'
import { z } from 'zod'
import { from, runDashboard } from '../frame/dashboard.js'
import { LiveTopic } from '../frame/live.js'
import { openSender } from '../frame/sender.js'
import { keepLast, keepRecent } from '../frame/series.js'
import { loadSchemas } from '../frame/topics.js'
import {
  activity,
  executions,
  MAX_PRICE_CENTS,
  orders,
  POSITION_LIMIT,
  positions,
  prices,
  rejections,
  signals,
  SYMBOLS,
} from './topics.js'

/** @typedef {ReturnType<typeof view>} View */
/** @typedef {import('./topics.js').Execution} Execution */

const PERSON = 'you'
const CANDLE_SECONDS = 2

const totals = { trades: 0, rejected: 0 }
const books = new LiveTopic(prices)
const holdings = new LiveTopic(positions)
/** @type {Map<string, { time: number, open: number, high: number, low: number, close: number }[]>} */
const candles = new Map(SYMBOLS.map(symbol => [symbol, []]))
const looks = new Map(SYMBOLS.map(symbol => [symbol, 0]))
/** @type {import('./topics.js').Signal[]} */
const advice = []
/** The person's orders, each with its open and filled shares. @type {Map<string, Execution & { open: number, filled: number }>} */
const mine = new Map()
/** From the making of an order until its trade is committed and read here. @type {number[]} */
const latenciesMs = []

/** @param {Execution} event */
function track(event) {
  if (event.account !== PERSON) return
  const { open = 0, filled = 0 } = mine.get(event.orderId) ?? {}
  const after =
    event.kind === 'FILLED'
      ? { open: open && open - event.shares, filled: filled + event.shares }
      : { open: event.kind === 'RESTING' ? event.shares : 0, filled }
  keepRecent(mine, event.orderId, { ...event, ...after }, 1000)
}

/** @param {Execution} trade */
function chart({ symbol, cents, at }) {
  const [series, price] = [candles.get(symbol) ?? [], cents / 100]
  const time = Math.floor(at / 1000 / CANDLE_SECONDS) * CANDLE_SECONDS
  const last = series.at(-1)
  if (last && last.time >= time)
    Object.assign(last, { high: Math.max(last.high, price), low: Math.min(last.low, price), close: price })
  else keepLast(series, { time, open: price, high: price, low: price, close: price }, 60)
}

const sources = [
  from(signals, signal => keepLast(advice, signal, 6)),
  from(activity, ({ symbol }) => looks.has(symbol) && looks.set(symbol, (looks.get(symbol) ?? 0) + 1)),
  from(rejections, rejection => {
    totals.rejected++
    track(rejection)
  }),
  from(executions, execution => {
    track(execution)
    if (execution.kind !== 'FILLED' || execution.shares < 0) return
    totals.trades++
    chart(execution)
    keepLast(latenciesMs, Date.now() - execution.at, 1000)
  }),
]

/** @param {URLSearchParams} query */
function view(query) {
  const symbol = SYMBOLS.find(name => name === query.get('symbol')) ?? SYMBOLS[0]
  const sorted = latenciesMs.toSorted((a, b) => a - b)
  const held = holdings.values().filter(position => position.symbol === symbol)
  const own = [...mine.values()].filter(order => order.symbol === symbol).reverse()
  return {
    ...totals,
    symbols: SYMBOLS,
    symbol,
    limit: POSITION_LIMIT,
    p50: sorted[Math.floor(sorted.length * 0.5)] ?? 0,
    p99: sorted[Math.floor(sorted.length * 0.99)] ?? 0,
    book: books.get(symbol) ?? { symbol, lastCents: 0, bids: [], asks: [] },
    candles: candles.get(symbol) ?? [],
    looks: looks.get(symbol) ?? 0,
    exposure: held.toSorted((a, b) => Math.abs(b.shares) - Math.abs(a.shares)).slice(0, 8),
    advice: advice.toReversed(),
    position: held.find(({ account }) => account === PERSON),
    orders: own.filter((order, index) => order.open !== 0 || index < 3),
  }
}

const OrderForm = z.object({
  id: z
    .string()
    .min(1)
    .max(64)
    .default(() => randomUUID().slice(0, 8)),
  kind: z.enum(['BUY', 'SELL', 'CANCEL']),
  symbol: z.enum(SYMBOLS),
  quantity: z.int().min(1).max(1_000_000).default(0),
  limitCents: z.int().min(1).max(MAX_PRICE_CENTS).default(0),
})

await loadSchemas([orders])
const send = await openSender()
await runDashboard({
  app: 'trading',
  sources,
  states: [books, holdings],
  view,
  everyMs: 100,
  actions: { order: body => send([orders.record({ ...OrderForm.parse(body), account: PERSON, at: Date.now() })]) },
})
