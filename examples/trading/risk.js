// Keeps the positions, and stops each order that could take one past its limit.
// An open order counts as if it were filled, so the limit holds however late the executions come back.
import { BadRecord } from '../frame/formats.js'
import { on, runService } from '../frame/service.js'
import {
  accepted,
  executions,
  MAX_PRICE_CENTS,
  orders,
  POSITION_LIMIT,
  positions,
  rejections,
  SYMBOLS,
} from './topics.js'

/** @typedef {import('../frame/service.js').Context<import('./topics.js').Position>} Context */

await runService({
  name: 'trading.risk',
  inputs: [on(orders, check), on(executions, settle)],
  outputs: [accepted, rejections, positions],
  beforeCommit: ({ state, emit }) => state.changed().forEach(([, position]) => emit(positions, position)),
  lingerMs: 30,
})

/** @param {import('./topics.js').Order} order @param {Context} context */
function check(order, { state, emit }) {
  const { id, kind, account, symbol, quantity, limitCents, at } = order
  if (!SYMBOLS.includes(symbol)) throw new BadRecord(`"${symbol}" is not listed`)
  if (![id, account].every(name => name.length > 0 && name.length <= 64))
    throw new BadRecord('the id or the account is empty or too long')
  if (kind === 'CANCEL') return emit(accepted, order)
  if (kind !== 'BUY' && kind !== 'SELL') throw new BadRecord('the order neither buys nor sells')
  if (quantity < 1 || quantity > 2 ** 31 || limitCents < 1 || limitCents > MAX_PRICE_CENTS)
    throw new BadRecord('the quantity or the price is out of range')

  const position = positionOf(order, state)
  const atWorst = quantity + (kind === 'BUY' ? position.buying + position.shares : position.selling - position.shares)
  if (atWorst > POSITION_LIMIT) {
    const [shares, reason] = [kind === 'BUY' ? quantity : -quantity, 'over the limit']
    return emit(rejections, { orderId: id, kind: 'REJECTED', account, symbol, shares, cents: limitCents, at, reason })
  }
  position[kind === 'BUY' ? 'buying' : 'selling'] += quantity
  state.set(positions.key(position), position)
  emit(accepted, order)
}

/** @param {import('./topics.js').Execution} execution @param {Context} context */
function settle(execution, { state }) {
  const { kind, shares, cents } = execution
  if (kind === 'RESTING') return
  const position = positionOf(execution, state)
  position[shares > 0 ? 'buying' : 'selling'] -= Math.abs(shares)
  if (kind === 'FILLED') {
    position.shares += shares
    position.cashCents -= shares * cents
  }
  state.set(positions.key(position), position)
}

/** @param {{ account: string, symbol: string }} owner @param {Context['state']} state */
function positionOf({ account, symbol }, state) {
  const flat = { account, symbol, shares: 0, cashCents: 0, buying: 0, selling: 0 }
  return state.get(positions.key(flat)) ?? flat
}
