// Reserves stock for orders. The level never falls below zero, because one instance sees all orders of a product.
import { BadRecord } from '../frame/formats.js'
import { on, runService } from '../frame/service.js'
import { CHANGE_WITHIN_MS, PRODUCTS, REMEMBER_MS } from './catalog.js'
import { orders, reservations, stock } from './topics.js'

/** The state has the units for sale under `SKU`, and those that an order holds under `SKU/ORDER`. */
/** @typedef {import('../frame/service.js').Context<{ units: number, card?: string, placedAt?: number }>} Context */

await runService({ name: 'shop.stock', inputs: [on(orders, handle)], outputs: [reservations, stock] })

/** @param {import('./topics.js').Order} order @param {Context} context */
function handle({ id, kind, sku, quantity, card, at }, { state, emit }) {
  const product = PRODUCTS.find(product => product.sku === sku)
  if (!product) throw new BadRecord(`the catalog has no product "${sku}"`)
  if (kind !== 'cancelled' && quantity < 1) throw new BadRecord(`the quantity is ${quantity}`)
  const key = `${sku}/${id}`
  const held = state.get(key)
  const forSale = state.get(sku)?.units ?? 0

  /** @param {number} units */
  const setLevel = units => {
    state.set(sku, { units })
    emit(stock, { sku, units })
  }
  /** @param {import('./topics.js').Reservation['kind']} kind @param {number} units */
  const answer = (kind, units) => {
    const order = { card, placedAt: at, ...held, units }
    state.set(key, order, REMEMBER_MS)
    emit(reservations, {
      orderId: id,
      kind,
      sku,
      quantity: units,
      totalCents: units * product.cents,
      card: order.card,
      at,
    })
  }

  if (kind === 'restocked') return setLevel(forSale + quantity)
  if (kind === 'placed') {
    if (held) return // The customer has clicked twice.
    if (quantity > forSale) return answer('sold_out', 0)
    setLevel(forSale - quantity)
    return answer('reserved', quantity)
  }
  if (!held) throw new BadRecord(`nobody has placed the order "${id}"`)
  const wanted = kind === 'cancelled' ? 0 : quantity
  const tooLate = at - (held.placedAt ?? 0) > CHANGE_WITHIN_MS
  if (tooLate || held.units === 0 || wanted - held.units > forSale) return answer('change_refused', held.units)
  setLevel(forSale + held.units - wanted)
  answer(wanted === 0 ? 'released' : 'changed', wanted)
}
