// The parts that all pages share. Preact writes values as text, so no record can become markup.
import htm from 'htm'
import { h, render } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import uPlot from 'uplot'

/** @type {(strings: TemplateStringsArray, ...values: unknown[]) => any} */
export const html = /** @type {any} */ (htm).bind(h)

/** @param {() => any} App */
export const show = App => render(h(App, {}), document.body)

const [whole, euros] = [
  new Intl.NumberFormat('en'),
  new Intl.NumberFormat('en', { style: 'currency', currency: 'EUR' }),
]
/** @param {number} value */
export const count = value => whole.format(value)
/** @param {number} cents */
export const money = cents => euros.format(cents / 100)
/** @param {number} at */
export const clock = at => new Date(at).toTimeString().slice(0, 8)
/** @param {string} name A colour of the style sheet. */
export const colour = name => getComputedStyle(document.body).getPropertyValue(`--${name}`)

/** The server's latest view. The browser reconnects by itself. @param {Record<string, string>} query */
export function useView(query) {
  const [live, setLive] = useState({ view: /** @type {any} */ (undefined), connected: false })
  const address = `/events?${new URLSearchParams(query)}`
  useEffect(() => {
    const events = new EventSource(address)
    events.onmessage = ({ data }) => setLive({ view: JSON.parse(data), connected: true })
    events.onerror = () => setLive(({ view }) => ({ view, connected: false }))
    return () => events.close()
  }, [address])
  return live
}

/** Sends an action. After an error it shows the reason and returns nothing. @param {string} name @param {object} body */
export async function act(name, body) {
  try {
    const response = await fetch(`/${name}`, {
      method: 'POST',
      headers: { 'Content-Type': 'application/json' },
      body: JSON.stringify(body),
    })
    const answer = await response.json()
    if (!response.ok) throw new Error(answer.error)
    return answer
  } catch (error) {
    const toast = Object.assign(document.createElement('p'), {
      className: 'toast',
      role: 'alert',
      textContent: /** @type {Error} */ (error).message,
    })
    document.documentElement.append(toast)
    setTimeout(() => toast.remove(), 5000)
  }
}

/** A form's handler that gets the fields by name. @param {(fields: Record<string, string>, form: HTMLFormElement) => unknown} handle */
export const submitted = handle => (/** @type {SubmitEvent} */ event) => {
  event.preventDefault()
  const form = /** @type {HTMLFormElement} */ (event.target)
  handle(/** @type {any} */ (Object.fromEntries(new FormData(form, event.submitter))), form)
}

/** @param {{ title: string, about: string, live: ReturnType<typeof useView>, body: (view: any) => unknown }} props */
export function Page({ title, about, live: { view, connected }, body }) {
  /** @type {import('../dashboard.js').Health | undefined} */
  const health = view?.health
  const status = connected ? health?.status : 'connecting'
  return html`
    <header>
      <h1><span>Ottla</span> ${title}</h1>
      <p>${about}</p>
      ${
        health &&
        html` <span><b>${count(health.perSecond)}</b> records/s</span>
          <span title="The mean age of records when the page's server reads them"
            ><b>${count(health.behindMs)}</b> ms behind</span
          >
          <span title=${health.lastError}><b>${count(health.deadLetters)}</b> dead letters</span>`
      }
      <span class="tag ${status === 'live' ? 'green' : 'red'}" title=${health?.problem}>${status}</span>
    </header>
    <main>${view && body(view)}</main>
  `
}

/** @param {{ title: string, span?: string, tools?: unknown, children: unknown }} props `span` is in twelfths of the width. */
export const Card = ({ title, span = '3', tools, children }) =>
  html` <section class="span-${span}" aria-label=${title}>
    <div class="title">
      <h2>${title}</h2>
      ${tools}
    </div>
    ${children}
  </section>`

/** @param {{ label: string, value: string, tone?: string }} props */
export const Figure = ({ label, value, tone = '' }) =>
  html` <section class="span-3 figure" aria-label=${label}>
    <h2>${label}</h2>
    <strong class=${tone}>${value}</strong>
  </section>`

/** @param {{ rows: [label: string, value: number, tone?: string][], most?: number }} props */
export function Bars({ rows, most = 1 }) {
  const full = Math.max(most, ...rows.map(([, value]) => Math.abs(value)))
  return html`<div class="bars">
    ${rows.map(
      ([label, value, tone = 'blue']) =>
        html` <span>${label}</span>
          <div><i class=${tone} style=${{ width: `${(100 * Math.abs(value)) / full}%` }} /></div>
          <b>${count(value)}</b>`,
    )}
  </div>`
}

/** @param {{ head: string[], rows: unknown[][], empty?: string }} props */
export const Table = ({ head, rows, empty = 'None so far.' }) =>
  rows.length === 0
    ? html`<p class="hint">${empty}</p>`
    : html` <table>
        <thead>
          <tr>
            ${head.map(name => html`<th>${name}</th>`)}
          </tr>
        </thead>
        <tbody>
          ${rows.map(
            row =>
              html`<tr>
                ${row.map(cell => html`<td>${cell}</td>`)}
              </tr>`,
          )}
        </tbody>
      </table>`

/** @param {{ names: string[], chosen: string, onChoose: (name: string) => void }} props */
export const Tabs = ({ names, chosen, onChoose }) =>
  html` <div class="tabs">
    ${names.map(name => html`<button aria-pressed=${name === chosen} onClick=${() => onChoose(name)}>${name}</button>`)}
  </div>`

/**
 * A plot over time.
 * @param {object} props
 * @param {uPlot.AlignedData} props.columns Times in seconds, then the values of each line.
 * @param {Record<string, string>} props.lines The colour of each line, by its name.
 * @param {number} [props.height]
 * @param {boolean} [props.fromZero] Starts the axis at zero, and fills the area.
 * @param {(plot: uPlot) => void} [props.draw] Draws the data instead of the lines.
 */
export function Plot({ columns, lines, height = 200, fromZero = true, draw }) {
  const box = useRef(/** @type {HTMLElement | null} */ (null))
  const plot = useRef(/** @type {uPlot | undefined} */ (undefined))
  useEffect(() => {
    const element = /** @type {HTMLElement} */ (box.current)
    const axis = { stroke: colour('grey'), grid: { stroke: colour('line'), width: 1 }, ticks: { show: false } }
    const series = Object.entries(lines).map(([label, tone]) => ({
      label,
      stroke: colour(tone),
      width: 2,
      points: { show: false },
      ...(fromZero && { fill: `${colour(tone)}18` }),
      ...(draw && { paths: () => null }),
    }))
    /** @type {uPlot.Options} */
    const options = {
      width: element.clientWidth,
      height,
      padding: [10, 28, 0, 0],
      series: [{}, ...series],
      axes: [
        {
          ...axis,
          size: 30,
          space: 100,
          incrs: [1, 2, 5, 10, 15, 30, 60, 300],
          values: (_, times) => times.map(time => clock(time * 1000)),
        },
        { ...axis, size: 60 },
      ],
      scales: fromZero ? { y: { range: (_, least, most) => [0, (most || 1) * 1.1] } } : {},
      legend: { show: false },
      cursor: { show: false },
      hooks: draw ? { draw: [draw] } : {},
    }
    const made = (plot.current = new uPlot(options, columns, element))
    const resizes = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height }))
    resizes.observe(element)
    return () => {
      resizes.disconnect()
      made.destroy()
    }
  }, [Object.keys(lines).join()])
  useEffect(() => plot.current?.setData(columns), [columns])
  return html`<div class="plot" ref=${box} />
    ${!draw && html`<div class="legend">${Object.entries(lines).map(([label, tone]) => html`<span><i class=${tone} />${label}</span>`)}</div>`}`
}
