import { useState } from 'preact/hooks'
import { Card, clock, count, Figure, html, Page, Plot, show, Table, Tabs, useView } from '../frame/page/parts.js'

/** @typedef {import('./dashboard.js').View} View */

const TONES = { debug: 'grey', info: 'blue', warn: 'amber', error: 'red' }

show(function Logs() {
  const [search, setSearch] = useState('')
  const [stream, setStream] = useState('all')
  const [paused, setPaused] = useState(/** @type {View['lines'] | undefined} */ (undefined))
  const live = useView({ search, stream })
  /** @param {string} words @param {string} within */
  function look(words, within) {
    setSearch(words)
    setStream(within)
    setPaused(undefined)
  }
  /** @param {View} view */
  function body({ totals, lines, rates, incidents, syslogPort }) {
    const tools = html`<div class="row">
      <${Tabs}
        names=${['all', 'application', 'system', 'security']}
        chosen=${stream}
        onChoose=${(/** @type {string} */ name) => look(search, name)}
      />
      <input
        type="search"
        placeholder="Search"
        aria-label="Search"
        value=${search}
        onInput=${(/** @type {any} */ event) => look(event.target.value, stream)}
      />
      <button class="quiet" onClick=${() => setPaused(paused ? undefined : lines)}>
        ${paused ? 'Resume' : 'Pause'}
      </button>
    </div>`
    const rows = incidents.map(({ at, kind, subject }) => [
      clock(at),
      html`<span class="tag ${kind === 'error burst' ? 'red' : 'violet'}">${kind}</span>`,
      html`<button
        class="quiet"
        title="Show its lines"
        onClick=${() => look(kind === 'error burst' ? `error ${subject}` : subject, 'all')}
      >
        ${subject}
      </button>`,
    ])
    return html`
      <${Figure} label="Application lines" value=${count(totals.application)} />
      <${Figure} label="System and security lines" value=${count(totals.system + totals.security)} />
      <${Figure} label="Errors" value=${count(totals.errors)} />
      <${Figure} label="Incidents" value=${count(totals.incidents)} tone=${totals.incidents > 0 ? 'red' : ''} />
      <${Card} title="Errors and failed logins, a second" span="8"
        ><${Plot} columns=${rates} lines=${{ errors: 'red', 'failed logins': 'violet' }}
      /><//>
      <${Card} title="Latest incidents" span="4"><${Table} head=${['Time', 'Kind', 'Subject']} rows=${rows} /><//>
      <${Card} title="Live tail" span="12" tools=${tools}>
        <div class="tail">
          ${(paused ?? lines).map(
            ({ at, level, host, service, message }) =>
              html` <time>${clock(at)}</time><b class=${TONES[level]}>${level}</b><span class="grey">${host}</span
                ><span>${service}</span><span title=${message}>${message}</span>`,
          )}
        </div>
        <span class="hint">Send a line of your own: <code>logger -n 127.0.0.1 -P ${syslogPort} hello</code></span>
      <//>
    `
  }
  return html`<${Page} title="Logs" about="Syslog, files and JSON lines in one place" live=${live} body=${body} />`
})
