import { useState } from 'preact/hooks'
import {
  act,
  Bars,
  Card,
  clock,
  count,
  Figure,
  html,
  money,
  Page,
  Plot,
  show,
  submitted,
  Table,
  useView,
} from '../frame/page/parts.js'

/** @typedef {import('./dashboard.js').View} View */
/** @typedef {import('./topics.js').Order} Order */

/** The steps of an order in their natural order, for steps with the same time. */
const STEPS = Object.entries({
  reserved: 'Stock reserved',
  sold_out: 'Sold out',
  changed: 'Quantity changed',
  released: 'Stock released',
  change_refused: 'Change refused',
  charge: 'Card charged',
  adjustment: 'Charge adjusted',
  refund: 'Refunded',
  packing: 'Packing',
  shipped: 'Shipped',
  delivered: 'Delivered',
  cancelled: 'Cancelled',
})

show(function Shop() {
  const [order, setOrder] = useState(/** @type {Order | undefined} */ (undefined))
  const live = useView({ order: order?.id ?? '' })
  /** @param {View} view */
  const body = ({ funnel, states, ...view }) => html`
    <${Figure} label="Revenue" value=${money(view.revenueCents)} />
    <${Figure} label="Orders" value=${count(funnel.order)} />
    <${Figure} label="Views that end in an order" value="${((100 * funnel.order) / (funnel.view || 1)).toFixed(1)} %" />
    <${Figure} label="Cards flagged" value=${count(view.flagged)} />
    <${Card} title="Sales, € a second" span="8">
      <${Plot} columns=${view.sales} lines=${{ charged: 'blue', refunded: 'red' }} height=${250} />
    <//>
    <${Card} title="Your order" span="4"><${Checkout} view=${view} order=${order} onOrder=${setOrder} /><//>
    <${Card} title="Funnel">
      <${Bars}
        rows=${[
          ['Views', funnel.view],
          ['Clicks', funnel.click],
          ['Carts', funnel.cart],
          ['Orders', funnel.order],
        ]}
      />
    <//>
    <${Card} title="Orders by state">
      <${Bars}
        rows=${[
          ['Packing', states.packing, 'amber'],
          ['Shipped', states.shipped],
          ['Delivered', states.delivered, 'green'],
          ['Cancelled', states.cancelled, 'grey'],
          ['Sold out', states.sold_out, 'red'],
        ]}
      />
    <//>
    <${Card} title="Stock">
      <${Bars}
        most=${200}
        rows=${view.products.map(({ name, units }) => [name, units, units < 30 ? 'red' : 'green'])}
      />
    <//>
    <${Card} title="Suspected fraud">
      <${Table}
        head=${['Time', 'Card', 'Reason']}
        rows=${view.flags.map(flag => [clock(flag.at), flag.card.replace('card-', ''), flag.reason])}
      />
    <//>
  `
  return html`<${Page} title="Shop" about="Orders, payments, stock and shipments" live=${live} body=${body} />`
})

/** @param {{ view: View, order?: Order, onOrder: (order: Order) => void }} props */
function Checkout({ view, order, onOrder }) {
  const place = submitted(async ({ sku, quantity, card }) => {
    const placed = await act('order', { kind: 'placed', sku, quantity: Number(quantity), card })
    if (placed) onOrder(placed)
  })
  /** @param {Partial<Order>} change */
  const amend = async change => {
    const sent = await act('order', { ...order, ...change })
    if (order && sent) onOrder({ ...sent, at: order.at })
  }
  const ended = view.history.some(({ step }) => step === 'sold_out' || step === 'released')
  const secondsLeft = order && !ended ? Math.ceil((order.at + view.changeWithinMs - Date.now()) / 1000) : 0
  /** @param {{ step: string }} entry */
  const rank = ({ step }) => STEPS.findIndex(([name]) => name === step)
  const steps = view.history.toSorted((a, b) => a.at - b.at || rank(a) - rank(b))
  return html`
    <form onSubmit=${place}>
      <label class="wide"
        >Product<select name="sku">
          ${view.products.map(({ sku, name, cents }) => html`<option value=${sku}>${name} · ${money(cents)}</option>`)}
        </select></label
      >
      <label>Quantity<input name="quantity" type="number" min="1" max="99" defaultValue="1" required /></label>
      <label>Card<input name="card" defaultValue="my-card" maxlength="64" required /></label>
      <button>Place order</button>
    </form>
    ${!order && html`<p class="hint">Place an order and follow it here. Five orders in a minute flag your card.</p>`}
    <ol class="steps">
      ${steps.map(entry => html`<li><span>${STEPS[rank(entry)][1]} ${entry.cents && money(entry.cents)}</span><time>${clock(entry.at)}</time></li>`)}
    </ol>
    ${
      order &&
      secondsLeft > 0 &&
      html`<div class="row">
        <button class="quiet" onClick=${() => amend({ kind: 'changed', quantity: order.quantity + 1 })}>
          One more
        </button>
        <button class="quiet" onClick=${() => amend({ kind: 'cancelled' })}>Cancel</button>
        <span class="hint">${secondsLeft} s left</span>
      </div>`
    }
  `
}
