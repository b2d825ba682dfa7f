// Plays the world outside: visitors, a few thieves, the supplier and the carrier.
import { client } from '../frame/client.js'
import { follow } from '../frame/consumer.js'
import { atRate, chance } from '../frame/generate.js'
import { openSender } from '../frame/sender.js'
import { settings } from '../frame/settings.js'
import { loadSchemas } from '../frame/topics.js'
import { CHANGE_WITHIN_MS, PRODUCTS } from './catalog.js'
import { activity, orders, scans, shipments } from './topics.js'

/** @param {number} seed @param {string} run Keeps the ids of two runs apart. */
export function visitors(seed, run) {
  const { int, oneIn, pick } = chance(seed)
  const planted = { stolenCards: /** @type {string[]} */ ([]) }
  const restockIn = new Map(PRODUCTS.map(({ sku }) => [sku, 0]))
  let serial = 0

  /** @param {string} sku @param {string} card @param {number} at */
  function buy(sku, card, at) {
    /** @type {import('./topics.js').Order} */
    const order = { id: `${run}-${++serial}`, kind: 'placed', sku, quantity: int(1, 3), card, at }
    const events = [order]
    if (oneIn(40)) events.push(order)
    if (oneIn(12)) events.push({ ...order, kind: 'changed', quantity: int(1, 5) })
    if (oneIn(15)) events.push({ ...order, kind: 'cancelled' })
    // The supplier comes a little too late, so that products sell out at times.
    const due = (restockIn.get(sku) ?? 0) - order.quantity
    restockIn.set(sku, due < 0 ? 230 : due)
    if (due < 0) events.unshift({ id: `${order.id}-supply`, kind: 'restocked', sku, quantity: 200, card: '', at })
    return events.map(event => orders.record(event))
  }

  /** The records of one visit. @param {number} at */
  function next(at) {
    const session = `${run}-${++serial}`
    const card = `card-${session}`
    if (oneIn(700)) {
      planted.stolenCards.push(card)
      return Array.from({ length: int(5, 8) }, () => buy(pick(PRODUCTS).sku, card, at)).flat()
    }
    const step = { session, sku: PRODUCTS[Math.min(int(0, 8), int(0, 7))].sku, at, channel: pick(['web', 'app']) }
    const records = [activity.record({ ...step, kind: 'view' })]
    if (oneIn(2)) return records
    records.push(activity.record({ ...step, kind: 'click' }))
    if (oneIn(2)) return records
    records.push(activity.record({ ...step, kind: 'cart' }))
    return oneIn(2) ? records : [...records, ...buy(step.sku, card, at)]
  }
  return { next, planted }
}

/** Scans each parcel some time after its last step. @returns {(now: number) => import('../frame/topics.js').Outgoing[]} */
function carrier() {
  /** @type {Map<string, import('./topics.js').Scan>} */
  const planned = new Map()
  follow({ kafka: client(), topics: [shipments.name] }, async (_, message) => {
    const { orderId, status, at } = await shipments.read(message)
    if (status === 'packing') planned.set(orderId, { orderId, status: 'shipped', at: at + CHANGE_WITHIN_MS + 1000 })
    else if (status === 'shipped') planned.set(orderId, { orderId, status: 'delivered', at: at + 5000 })
    else planned.delete(orderId)
  })
  return now => {
    const due = [...planned.values()].filter(({ at }) => at <= now)
    for (const { orderId } of due) planned.delete(orderId)
    return due.map(scan => scans.record(scan))
  }
}

if (import.meta.main) {
  await loadSchemas([activity, orders, scans, shipments])
  const [send, dueScans] = [await openSender(), carrier()]
  const { next } = visitors(settings().seed, Date.now().toString(36).slice(-5))
  await atRate(next, records => send([...records, ...dueScans(Date.now())]))
}
