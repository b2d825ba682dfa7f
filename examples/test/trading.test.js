import assert from 'node:assert/strict'
import { groupBy, openSender } from '../frame/sender.js'
import { emptyBook, match } from '../trading/book.js'
import { market } from '../trading/generator.js'
import {
  accepted,
  executions,
  news,
  orders,
  POSITION_LIMIT,
  positions,
  rejections,
  signals,
} from '../trading/topics.js'
import { appTest, lastBy, sum } from './rig.js'

appTest(
  'trading',
  'shares and cash are conserved, no limit is passed, and a replay gives the same executions',
  async (rig, t) => {
    const send = await openSender()
    const { next } = market(1, 'test')
    const sent = []
    let now = Date.now()
    const trade = count => {
      const records = Array.from({ length: count }, () => next((now += 5))).flat()
      sent.push(...records)
      return send(records)
    }
    const greedy = {
      id: 'greedy',
      kind: 'BUY',
      account: 'whale',
      symbol: 'FERN',
      quantity: POSITION_LIMIT + 1,
      limitCents: 99_999,
      at: now,
    }
    await send([
      { topic: orders.name, key: 'FERN', value: 'not Protobuf' },
      orders.record({ ...greedy, quantity: -5 }),
      orders.record(greedy),
    ])
    await trade(3000)
    await rig.underFaults(['matching', 'risk'], () => trade(100))
    await rig.settle({ risk: [orders, executions], matching: [accepted], signals: [news] })

    const sentTo = ({ name }) => sent.filter(({ topic }) => topic === name).length
    assert.equal(rig.of(accepted).length + rig.of(rejections).length, sentTo(orders) + 1)
    assert.ok(rig.of(rejections).some(({ orderId }) => orderId === 'greedy'))
    assert.equal(rig.deadLetters.length, 2)

    const fills = rig.of(executions).filter(({ kind }) => kind === 'FILLED')
    assert.ok(fills.length > 100)
    const recount = new Map()
    for (const fill of fills) {
      const [shares, cashCents] = recount.get(positions.key(fill)) ?? [0, 0]
      recount.set(positions.key(fill), [shares + fill.shares, cashCents - fill.shares * fill.cents])
      assert.ok(Math.abs(shares + fill.shares) <= POSITION_LIMIT, `${fill.account} has passed its limit`)
    }
    const held = [...lastBy(rig.of(positions), positions.key).values()]
    for (const position of held)
      assert.deepEqual([position.shares, position.cashCents], recount.get(positions.key(position)) ?? [0, 0])

    const bySymbol = records => groupBy(records, ({ symbol }) => symbol)
    for (const [symbol, itsOrders] of bySymbol(rig.of(accepted))) {
      const book = emptyBook()
      assert.deepEqual(
        bySymbol(rig.of(executions)).get(symbol),
        itsOrders.flatMap(order => match(book, order)),
      )
      const total = field => sum(bySymbol(held).get(symbol), position => position[field])
      const open = side => sum(side, ({ shares }) => Math.abs(shares))
      assert.deepEqual(['shares', 'cashCents', 'buying', 'selling'].map(total), [
        0,
        0,
        open(book.bids),
        open(book.asks),
      ])
    }
    assert.equal(rig.of(signals).length, sentTo(news))
    for (const [first] of bySymbol(rig.of(signals)).values())
      assert.equal(first.mood > 0, /wins|growth|delights/.test(first.headline))
    await rig.expectView('', view => view.trades, fills.length / 2)
    t.diagnostic(`${sent.length} events, ${fills.length / 2} trades, ${rig.of(rejections).length} orders stopped`)
  },
)
