// Flags a card that places many orders in a short time. It goes by the time in the order, so a backlog flags nobody.
import { completesBurst } from '../frame/bursts.js'
import { on, runService } from '../frame/service.js'
import { REMEMBER_MS } from './catalog.js'
import { fraud, reservations } from './topics.js'

/** @typedef {import('../frame/service.js').Context<import('../frame/bursts.js').Recent>} Context */

const RULE = { count: 5, withinMs: 60_000 }

await runService({ name: 'shop.fraud', inputs: [on(reservations, check)], outputs: [fraud] })

/** @param {import('./topics.js').Reservation} reservation @param {Context} context */
function check({ orderId, kind, card, at }, { state, emit }) {
  if (kind !== 'reserved' && kind !== 'sold_out') return
  const recent = state.get(card) ?? { times: [] }
  if (completesBurst(recent, at, RULE)) {
    emit(fraud, { card, orderId, reason: `${RULE.count} orders in ${RULE.withinMs / 1000} s`, at })
  }
  state.set(card, recent, REMEMBER_MS)
}
