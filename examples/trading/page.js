import { useState } from 'preact/hooks'
import {
  act,
  Bars,
  Card,
  clock,
  colour,
  count,
  Figure,
  html,
  money,
  Page,
  Plot,
  show,
  submitted,
  Table,
  Tabs,
  useView,
} from '../frame/page/parts.js'

/** @typedef {import('./dashboard.js').View} View */

/** @type {Record<string, string>} */
const ADVICE_TONES = { buy: 'green', sell: 'red', hold: 'grey' }
/** An order without a limit gets one this far beyond the last price. */
const SLIPPAGE = 0.02

show(function Trading() {
  const [symbol, setSymbol] = useState('')
  const live = useView({ symbol })
  /** @param {View} view */
  const body = view => html`
    <${Figure} label="${view.symbol}, viewed ${count(view.looks)} times" value=${money(view.book.lastCents)} />
    <${Figure} label="Trades" value=${count(view.trades)} />
    <${Figure} label="Orders stopped by limits" value=${count(view.rejected)} />
    <${Figure} label="Order to execution, p50 / p99" value="${count(view.p50)} / ${count(view.p99)} ms" />
    <${Card}
      title="Price, candles of 2 s"
      span="8"
      tools=${html`<${Tabs} names=${view.symbols} chosen=${view.symbol} onChoose=${setSymbol} />`}
    >
      <${Plot}
        columns=${candleColumns(view.candles)}
        lines=${{ open: 'grey', high: 'grey', low: 'grey', close: 'grey' }}
        height=${300}
        fromZero=${false}
        draw=${drawCandles}
      />
    <//>
    <${Card} title="Order book, sellers above buyers" span="4">
      <${Bars}
        rows=${[...view.book.asks.toReversed().map(level => [money(level.cents), level.quantity, 'red']), ...view.book.bids.map(level => [money(level.cents), level.quantity, 'green'])]}
      />
    <//>
    <${Card} title="Signals from the news" span="5">
      <${Table}
        head=${['Time', 'Headline', 'Mood', 'Signal']}
        rows=${view.advice.map(({ at, headline, mood, advice }) => [clock(at), headline, mood.toFixed(1), html`<span class="tag ${ADVICE_TONES[advice]}">${advice}</span>`])}
      />
    <//>
    <${Card} title="Exposure, limit ±${count(view.limit)} shares">
      <${Bars}
        most=${view.limit}
        rows=${view.exposure.map(({ account, shares }) => [account, shares, shares < 0 ? 'violet' : 'blue'])}
      />
    <//>
    <${Card} title="Trade ${view.symbol}" span="4"><${Ticket} view=${view} /><//>
  `
  return html`<${Page} title="Trading" about="Matching, risk limits and signals" live=${live} body=${body} />`
})

/** @param {{ view: View }} props */
function Ticket({ view: { symbol, book, position, orders } }) {
  const trade = submitted(({ kind, quantity, limit }) => {
    const limitCents = Math.round(
      limit ? Number(limit) * 100 : book.lastCents * (kind === 'BUY' ? 1 + SLIPPAGE : 1 - SLIPPAGE),
    )
    return act('order', { kind, symbol, quantity: Number(quantity), limitCents })
  })
  const { shares = 0, cashCents = 0 } = position ?? {}
  const rows = orders.map(({ orderId, kind, shares, cents, open, filled, reason }) => [
    `${shares > 0 ? 'Buy' : 'Sell'} at ${money(cents)}`,
    count(Math.abs(filled)),
    open
      ? html`<button class="quiet" onClick=${() => act('order', { kind: 'CANCEL', id: orderId, symbol })}>
          Cancel ${Math.abs(open)}
        </button>`
      : `${kind.toLowerCase()}${reason && `: ${reason}`}`,
  ])
  return html`
    <form onSubmit=${trade}>
      <label>Shares<input name="quantity" type="number" min="1" defaultValue="100" required /></label>
      <label>Limit, €<input name="limit" type="number" min="0.01" step="0.01" placeholder="market" /></label>
      <button name="kind" value="BUY" class="green">Buy</button>
      <button name="kind" value="SELL" class="red">Sell</button>
    </form>
    <p>You hold <b>${count(shares)} shares</b>. Profit: <b>${money(cashCents + shares * book.lastCents)}</b></p>
    <${Table} head=${['Order', 'Filled', 'State']} rows=${rows} empty="Your orders appear here." />
  `
}

/** Empty candles at both ends keep the real ones clear of the axes. @param {View['candles']} candles */
function candleColumns(candles) {
  if (candles.length === 0) return [[], [], [], [], []]
  const last = candles[candles.length - 1].time
  const times = [Math.min(candles[0].time - 2, last - 50), ...candles.map(({ time }) => time), last + 2]
  const fields = /** @type {const} */ (['open', 'high', 'low', 'close'])
  return [times, ...fields.map(field => [null, ...candles.map(candle => candle[field]), null])]
}

/** @param {import('uplot')} plot */
function drawCandles(plot) {
  const [times, ...prices] = plot.data
  const width = 0.65 * (plot.valToPos(times[0] + 2, 'x', true) - plot.valToPos(times[0], 'x', true))
  plot.ctx.save()
  for (let i = 1; i < times.length - 1; i++) {
    const x = plot.valToPos(times[i], 'x', true)
    const [open, high, low, close] = prices.map(column => plot.valToPos(Number(column[i]), 'y', true))
    plot.ctx.fillStyle = colour(close <= open ? 'green' : 'red')
    plot.ctx.fillRect(x - 1, high, 2, low - high)
    plot.ctx.fillRect(x - width / 2, Math.min(open, close), width, Math.max(2, Math.abs(open - close)))
  }
  plot.ctx.restore()
}
