// Charges each order once, and settles the difference when it changes. The payment, the sum that the order has paid
// and the input's offset are one transaction, so a crash neither repeats nor drops a charge.
import { on, runService } from '../frame/service.js'
import { REMEMBER_MS } from './catalog.js'
import { payments, reservations } from './topics.js'

await runService({ name: 'shop.payment', inputs: [on(reservations, settle)], outputs: [payments] })

/** @param {import('./topics.js').Reservation} reservation @param {import('../frame/service.js').Context<number>} context */
function settle({ orderId, kind, totalCents, card, at }, { state, emit }) {
  if (kind === 'sold_out') return
  const paid = state.get(orderId)
  state.set(orderId, totalCents, REMEMBER_MS)
  if (kind === 'change_refused' || totalCents === paid) return
  const cents = totalCents - (paid ?? 0)
  emit(payments, {
    orderId,
    kind: paid === undefined ? 'charge' : totalCents === 0 ? 'refund' : 'adjustment',
    cents,
    card,
    at,
  })
}
