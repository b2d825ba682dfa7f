// The exchange's topics. Their key is the symbol, so one partition has all orders of a book in one order.
import { protobuf } from '../frame/formats.js'
import { Topic } from '../frame/topics.js'

export const SYMBOLS = ['FERN', 'KELP', 'MOSS', 'OPAL', 'PINE', 'WAVE']
/** No account may be long or short more shares of a symbol. */
export const POSITION_LIMIT = 1000
export const MAX_PRICE_CENTS = 1_000_000

/** @param {string} name */
const schema = name => protobuf(new URL(`schemas/${name}.proto`, import.meta.url))
/** @param {{ symbol: string }} value */
const bySymbol = value => value.symbol

/** @typedef {{ id: string, kind: 'BUY' | 'SELL' | 'CANCEL', account: string, symbol: string, quantity: number, limitCents: number, at: number }} Order */
/** @type {Topic<Order>} */
export const orders = new Topic('trading.orders', schema('order'), bySymbol)

/** The orders that have passed the risk check. They alone decide the trades. @type {Topic<Order>} */
export const accepted = new Topic('trading.accepted', schema('order'), bySymbol)

/**
 * @typedef {object} Execution
 * @property {string} orderId
 * @property {'FILLED' | 'RESTING' | 'CANCELLED' | 'REJECTED'} kind
 * @property {string} account
 * @property {string} symbol
 * @property {number} shares Positive to buy, negative to sell.
 * @property {number} cents
 * @property {number} at
 * @property {string} reason
 */
/** @type {Topic<Execution>} */
export const executions = new Topic('trading.executions', schema('execution'), bySymbol)

/** @type {Topic<Execution>} */
export const rejections = new Topic('trading.rejections', schema('execution'), bySymbol)

/** @typedef {{ cents: number, quantity: number }} Level */
/** @typedef {{ symbol: string, lastCents: number, bids: Level[], asks: Level[] }} Price */
/** @type {Topic<Price>} */
export const prices = new Topic('trading.prices', schema('price'), bySymbol, { compact: true })

/** @typedef {{ account: string, symbol: string, shares: number, cashCents: number, buying: number, selling: number }} Position */
/** @type {Topic<Position>} */
export const positions = new Topic('trading.positions', schema('position'), held => `${held.symbol}/${held.account}`, {
  compact: true,
})

/** @typedef {{ symbol: string, headline: string, at: number }} News */
/** @type {Topic<News>} */
export const news = new Topic('trading.news', schema('news'), bySymbol)

/** @typedef {News & { advice: string, mood: number }} Signal */
/** @type {Topic<Signal>} */
export const signals = new Topic('trading.signals', schema('signal'), bySymbol)

/** @type {Topic<{ account: string, symbol: string, at: number }>} */
export const activity = new Topic('trading.activity', schema('activity'), step => step.account)
