import { useState } from 'preact/hooks'
import { act, Card, clock, count, Figure, html, Page, Plot, show, Table, useView } from '../frame/page/parts.js'

/** @typedef {import('./dashboard.js').View} View */

/** @type {Record<string, string>} */
const TONES = { fine: 'green', 'too warm': 'red', 'low pressure': 'amber', silent: 'grey' }
/** @param {string} kind */
const tag = kind => html`<span class="tag ${TONES[kind]}">${kind}</span>`

show(function Sensors() {
  const [device, setDevice] = useState('')
  const live = useView({ device })
  /** @param {View} view */
  function body(view) {
    const troubled = view.trucks.filter(({ raised }) => raised.length > 0).length
    const toggle = html`<button class=${view.up ? 'red' : 'green'} onClick=${() => act('uplink', { up: !view.up })}>
      ${view.up ? 'Cut the uplink' : 'Restore the uplink'}
    </button>`
    return html`
      <${Figure} label="Readings at the centre" value=${count(view.readings)} />
      <${Figure} label="Waiting at the edge" value=${count(view.backlog)} tone=${view.up ? '' : 'amber'} />
      <${Figure} label="Uplink" value=${view.up ? 'Up' : 'Cut'} tone=${view.up ? 'green' : 'red'} />
      <${Figure} label="Trucks with an alert" value="${troubled} of ${view.trucks.length}" />
      <${Card} title="Fleet" span="7" tools=${html`<div class="row">${Object.keys(TONES).map(tag)}</div>`}
        ><${Fleet} view=${view} onChoose=${setDevice}
      /><//>
      <${Truck} view=${view} onChoose=${setDevice} />
      <${Card} title="Readings that reach the centre, a second" span="7" tools=${toggle}>
        <${Plot} columns=${view.arrivals} lines=${{ readings: 'blue' }} height=${170} />
      <//>
      <${Card} title="Alerts" span="5">
        <${Table}
          head=${['Time', 'Truck', 'Alert']}
          rows=${view.alerts.map(({ at, device, kind, raised }) => [clock(at), device, raised ? tag(kind) : html`<span class="grey">${kind}: cleared</span>`])}
        />
      <//>
    `
  }
  return html`<${Page} title="Sensors" about="Refrigerated trucks behind an edge node" live=${live} body=${body} />`
})

/** @param {{ view: View, onChoose: (device: string) => void }} props */
function Fleet({ view, onChoose }) {
  /** @param {number[]} place */
  const project = ([lat, lon]) => [(lon - 0.7) * 34, (54.3 - lat) * 48]
  return html`<svg viewBox="0 0 750 365" font-size="11">
    ${view.roads.map(road => html`<path class="road" d="M${road.map(project).join('L')}" />`)}
    ${Object.entries(view.cities).map(([name, place]) => html`<g transform="translate(${project(place)})"><circle r="3" fill="currentColor" class="grey" /><text y="-11">${name}</text></g>`)}
    ${view.trucks.map(
      ({ device, lat, lon, raised }) =>
        html` <circle
          key=${device}
          class="piece ${TONES[raised[0] ?? 'fine']}"
          r=${raised.length > 0 ? 9 : 6.5}
          transform="translate(${project([lat, lon])})"
          role="button"
          aria-label=${device}
          aria-pressed=${device === view.chosen?.device}
          onClick=${() => onChoose(device)}
        />`,
    )}
  </svg>`
}

/** @param {{ view: View, onChoose: (device: string) => void }} props */
function Truck({ view: { chosen, trucks, windows }, onChoose }) {
  if (!chosen) return html`<${Card} title="Truck" span="5"><p class="hint">No readings so far.</p><//>`
  const choice = html`<select
    aria-label="Choose a truck"
    value=${chosen.device}
    onChange=${(/** @type {any} */ event) => onChoose(event.target.value)}
  >
    ${trucks.map(({ device }) => html`<option>${device}</option>`)}
  </select>`
  const columns = [
    windows.map(({ start }) => start / 1000),
    windows.map(({ max }) => max),
    windows.map(({ sum, count }) => sum / count),
    windows.map(({ min }) => min),
  ]
  const late = windows.reduce((sum, { late }) => sum + late, 0)
  return html`<${Card} title="Truck" span="5" tools=${choice}>
    <${Table}
      head=${['Cargo', 'Tyres', 'Battery', 'Late readings', 'State']}
      rows=${[[`${chosen.celsius.toFixed(1)} °C`, `${chosen.bar.toFixed(1)} bar`, `${chosen.batteryPercent ?? '?'} %`, count(late), (chosen.raised.length > 0 ? chosen.raised : ['fine']).map(tag)]]}
    />
    <${Plot}
      columns=${columns}
      lines=${{ 'highest °C': 'amber', mean: 'blue', lowest: 'teal' }}
      height=${245}
      fromZero=${false}
    />
  <//>`
}
