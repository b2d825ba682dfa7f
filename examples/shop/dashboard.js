// The shop's figures, and the actions of a customer.
import { randomUUID } from 'node:crypto'
import { z } from 'zod'
import { from, runDashboard } from '../frame/dashboard.js'
import { openSender } from '../frame/sender.js'
import { keepLast, keepRecent, Series } from '../frame/series.js'
import { loadSchemas } from '../frame/topics.js'
import { CHANGE_WITHIN_MS, PRODUCTS } from './catalog.js'
import { activity, fraud, orders, payments, reservations, shipments, stock } from './topics.js'

/** @typedef {ReturnType<typeof view>} View */

const ORDERS_KEPT = 100_000

const totals = { revenueCents: 0, flagged: 0 }
const funnel = { view: 0, click: 0, cart: 0, order: 0 }
const states = { packing: 0, shipped: 0, delivered: 0, cancelled: 0, sold_out: 0 }
const sales = new Series(2000, 60)
/** @type {Map<string, number>} */
const levels = new Map()
/** @type {import('./topics.js').Fraud[]} */
const flags = []
/** The status of each parcel on its way. @type {Map<string, keyof typeof states>} */
const parcels = new Map()
/** @type {Map<string, { step: string, at: number, cents?: number }[]>} */
const histories = new Map()

/** @param {string} orderId @param {string} step @param {number} at @param {number} [cents] */
function note(orderId, step, at, cents) {
  keepRecent(histories, orderId, [...(histories.get(orderId) ?? []), { step, at, cents }], ORDERS_KEPT)
}

const sources = [
  from(activity, ({ kind }) => funnel[kind]++),
  from(stock, ({ sku, units }) => levels.set(sku, units)),
  from(reservations, ({ orderId, kind, at }) => {
    if (kind === 'reserved' || kind === 'sold_out') funnel.order++
    if (kind === 'sold_out') states.sold_out++
    note(orderId, kind, at)
  }),
  from(payments, ({ orderId, kind, cents, at }) => {
    totals.revenueCents += cents
    sales.add(at, cents > 0 ? 'charged' : 'refunded', Math.abs(cents) / 100 / (sales.bucketMs / 1000))
    note(orderId, kind, at, cents)
  }),
  from(shipments, ({ orderId, status, at }) => {
    const before = parcels.get(orderId)
    if (before) states[before]--
    states[status]++
    if (status === 'packing' || status === 'shipped') parcels.set(orderId, status)
    else parcels.delete(orderId)
    note(orderId, status, at)
  }),
  from(fraud, flag => {
    totals.flagged++
    keepLast(flags, flag, 7)
  }),
]

/** @param {URLSearchParams} query */
function view(query) {
  return {
    ...totals,
    funnel,
    states,
    sales: sales.columns(['charged', 'refunded']),
    products: PRODUCTS.map(product => ({ ...product, units: levels.get(product.sku) ?? 0 })),
    flags: flags.toReversed(),
    history: histories.get(query.get('order') ?? '') ?? [],
    changeWithinMs: CHANGE_WITHIN_MS,
  }
}

const OrderForm = z.object({
  id: z
    .string()
    .max(64)
    .default(() => randomUUID().slice(0, 8)),
  kind: z.enum(['placed', 'changed', 'cancelled']),
  sku: z.enum(PRODUCTS.map(({ sku }) => sku)),
  quantity: z.int().min(1).max(99),
  card: z.string().min(1).max(64),
})

await loadSchemas([orders])
const send = await openSender()
await runDashboard({
  app: 'shop',
  sources,
  view,
  actions: {
    async order(body) {
      const order = { ...OrderForm.parse(body), at: Date.now() }
      await send([orders.record(order)])
      return order
    },
  },
})
