import assert from 'node:assert/strict'
import { openSender } from '../frame/sender.js'
import { loadSchemas } from '../frame/topics.js'
import { PRODUCTS } from '../shop/catalog.js'
import { visitors } from '../shop/generator.js'
import * as topics from '../shop/topics.js'
import { appTest, lastBy, sum, until } from './rig.js'

const { activity, fraud, mails, orders, payments, reservations, scans, shipments, stock } = topics
const INPUTS = { stock: [orders], payment: [reservations], fraud: [reservations], shipping: [payments, scans] }

appTest(
  'shop',
  'revenue is right to the cent, stock never falls below zero, and all fraud is flagged',
  async (rig, t) => {
    const send = await openSender()
    const { next, planted } = visitors(1, 'test')
    const sent = []
    const visit = count => {
      const records = Array.from({ length: count }, () => next(Date.now())).flat()
      sent.push(...records)
      return send(records)
    }
    const [oldActivity] = topics.EARLIER_VERSIONS
    await loadSchemas([oldActivity])
    await send([
      oldActivity.record({ session: 'old app', kind: 'view', sku: 'mug', at: 1 }),
      { topic: orders.name, key: 'mug', value: 'not Avro' },
      { topic: orders.name, key: 'mug', value: Buffer.of(0, 0, 0, 9, 9, 1) },
      orders.record({ id: 'bad', kind: 'placed', sku: 'mug', quantity: -1, card: 'x', at: 1 }),
      orders.record({ id: 'x'.repeat(1_000_000), kind: 'placed', sku: 'mug', quantity: 1, card: 'x', at: 1 }),
    ])
    await visit(3000)
    await rig.underFaults(['payment', 'stock'], () => visit(60))
    await rig.settle(INPUTS)

    const truth = recount(
      await Promise.all(sent.filter(({ topic }) => topic === orders.name).map(record => orders.read(record))),
    )
    assert.ok(truth.soldOut > 0 && planted.stolenCards.length > 0)
    assert.equal(
      sum(rig.of(payments), ({ cents }) => cents),
      truth.revenueCents,
    )
    const charged = rig.of(payments).filter(({ kind }) => kind === 'charge')
    assert.deepEqual(charged.map(({ orderId }) => orderId).sort(), [...truth.held.keys()].sort())
    assert.ok(rig.of(stock).every(({ units }) => units >= 0))
    assert.deepEqual(
      lastBy(
        rig.of(stock),
        ({ sku }) => sku,
        ({ units }) => units,
      ),
      truth.levels,
    )
    assert.deepEqual(
      rig
        .of(fraud)
        .map(({ card }) => card)
        .sort(),
      planted.stolenCards.toSorted(),
    )
    assert.deepEqual(
      rig.deadLetters.map(({ error }) => error),
      [
        'the value names no schema',
        'the registry has no schema 2313',
        'the quantity is -1',
        'the value has more than 458752 bytes',
      ],
    )
    assert.equal(rig.of(activity).find(({ session }) => session === 'old app').channel, 'web')

    // The carrier reports twice and out of order.
    const parcels = [...truth.held].filter(([, units]) => units > 0).map(([orderId]) => orderId)
    await send(
      parcels.flatMap(orderId =>
        ['delivered', 'shipped', 'delivered'].map(status => scans.record({ orderId, status, at: 1 })),
      ),
    )
    await rig.settle(INPUTS)
    assert.equal(rig.of(shipments).length, 2 * truth.held.size)
    await until('each scan has its mail', () => new Set(rig.of(mails).map(({ id }) => id)).size === 2 * parcels.length)
    await rig.expectView('', ({ revenueCents, states }) => ({ revenueCents, states }), {
      revenueCents: truth.revenueCents,
      states: {
        packing: 0,
        shipped: 0,
        delivered: parcels.length,
        cancelled: truth.held.size - parcels.length,
        sold_out: truth.soldOut,
      },
    })
    t.diagnostic(
      `${sent.length} events, ${charged.length} charges, ${truth.revenueCents} cents, ${planted.stolenCards.length} frauds`,
    )
  },
)

/** The outcome of the orders if one clerk had taken them one by one. */
function recount(events) {
  const truth = { levels: new Map(), held: new Map(), revenueCents: 0, soldOut: 0 }
  const seen = new Set()
  for (const { id, kind, sku, quantity } of events) {
    const level = truth.levels.get(sku) ?? 0
    if (kind === 'restocked') truth.levels.set(sku, level + quantity)
    if (kind === 'restocked' || (kind === 'placed' ? seen.has(id) : !truth.held.get(id))) continue
    seen.add(id)
    const wanted = kind === 'cancelled' ? 0 : quantity
    const more = wanted - (truth.held.get(id) ?? 0)
    if (more > level) {
      if (kind === 'placed') truth.soldOut++
      continue
    }
    truth.levels.set(sku, level - more)
    truth.held.set(id, wanted)
    truth.revenueCents += more * PRODUCTS.find(product => product.sku === sku).cents
  }
  return truth
}
