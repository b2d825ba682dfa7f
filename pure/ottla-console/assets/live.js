// Keeps the parts with `data-live` current: fetches the page again while it is visible, and patches them.
import { all, ask, leavesPage, on, parse, patch, reasonOf } from './dom.js'
import { localize } from './times.js'

const EVERY_MS = 2000
const ANSWER_MAX_MS = 30_000

let timer = 0
let running = new AbortController()

export async function refresh() {
  clearTimeout(timer)
  running.abort()
  if (document.hidden || !document.querySelector('[data-live]')) return
  const { signal } = (running = new AbortController())
  let fault = ''
  try {
    const response = await ask(location.pathname + location.search, {
      headers: { accept: 'text/html', 'ottla-refresh': 'true' },
      signal: AbortSignal.any([signal, AbortSignal.timeout(ANSWER_MAX_MS)]),
    })
    if (response.ok) apply(localize(parse(await response.text())))
    else fault = await reasonOf(response)
    // Each further try would count as a failed login.
    if (response.status === 401) return showStale(`${fault}. Reload the page to log in`)
  } catch {
    fault = 'the node does not answer'
  }
  if (signal.aborted) return
  showStale(fault)
  timer = window.setTimeout(refresh, EVERY_MS)
}

/** @param {DocumentFragment} page */
function apply(page) {
  for (const part of all(document, '[data-live]')) {
    const fresh = page.getElementById(part.id)
    if (fresh) patch(part, fresh)
  }
  document.dispatchEvent(new Event('refreshed'))
}

/** @param {string} fault */
function showStale(fault) {
  const notice = document.getElementById('stale')
  const text = fault && `This page is out of date: ${fault}.`
  if (notice && notice.textContent !== text) Object.assign(notice, { hidden: !fault, textContent: text })
}

/** Shows another part of the same page. @param {string} search */
function show(search) {
  history.replaceState(null, '', search || '?')
  void refresh()
}

/** @param {Element} form */
function search(form) {
  if (!(form instanceof HTMLFormElement)) return
  const query = new URLSearchParams(location.search)
  const values = new FormData(form)
  query.delete('page')
  for (const field of all(form, '[name]:not([type=hidden])')) {
    const name = field.getAttribute('name') ?? ''
    if (values.get(name)) query.set(name, String(values.get(name)))
    else query.delete(name)
  }
  show(`?${query}`)
}

/** @param {Element} field */
const isEdited = field =>
  field instanceof HTMLInputElement &&
  (field.type === 'checkbox' ? field.checked !== field.defaultChecked : field.value !== field.defaultValue)

export function startLive() {
  on('input', 'form[data-search]', search)
  on('submit', 'form[data-search]', (_, event) => event.preventDefault())
  on('click', '[data-live] a[data-stay]', (link, event) => {
    if (leavesPage(event) || !(link instanceof HTMLAnchorElement)) return
    event.preventDefault()
    if (link.closest('.pager')) link.closest('[data-live]')?.scrollIntoView()
    show(link.search)
  })
  document.addEventListener('visibilitychange', refresh)
  // The first numbers may be missing, because the node measures only while somebody looks.
  timer = window.setTimeout(refresh, EVERY_MS / 4)
  // On a slow link, people type before this script arrives.
  for (const form of all(document, 'form[data-search]')) if (all(form, 'input').some(isEdited)) search(form)
}
