// Tracks parcels. It joins two topics by the order's id, and a parcel's status only moves forward.
import { on, runService } from '../frame/service.js'
import { REMEMBER_MS } from './catalog.js'
import { payments, scans, shipments } from './topics.js'

/** @typedef {import('./topics.js').Shipment} Shipment */
/** @typedef {import('../frame/service.js').Context<Shipment['status']>} Context */

const PROGRESS = ['packing', 'shipped', 'delivered', 'cancelled']

await runService({ name: 'shop.shipping', inputs: [on(payments, paid), on(scans, advance)], outputs: [shipments] })

/** @param {import('./topics.js').Payment} payment @param {Context} context */
function paid({ orderId, kind, at }, context) {
  if (kind !== 'adjustment') advance({ orderId, status: kind === 'charge' ? 'packing' : 'cancelled', at }, context)
}

/** @param {Shipment} shipment @param {Context} context */
function advance({ orderId, status, at }, { state, emit }) {
  if (PROGRESS.indexOf(status) <= PROGRESS.indexOf(state.get(orderId) ?? '')) return
  state.set(orderId, status, REMEMBER_MS)
  emit(shipments, { orderId, status, at })
}
