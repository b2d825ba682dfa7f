// The list of records: follows new ones, loads and searches further ones, and opens one in its place.
// The list never has a gap, and the page has one stream at most.
import { fieldsOf } from './actions.js'
import { all, ask, find, leavesPage, on, parse, reasonOf } from './dom.js'
import { readLines, Refusal } from './lines.js'
import { localize, wallTime, zoneAt } from './times.js'

/**
 * A line of a stream. A position has an offset for each partition: `0:12,1:7`.
 * @typedef {object} Step
 * @property {string} html Rows.
 * @property {string} next The position behind the last row.
 * @property {string} [ends] The position before the first row, in a live stream.
 * @property {number} passed Offsets that this stream has passed.
 * @property {number} left Offsets behind `next`.
 * @property {number} [reached_ms]
 * @property {string} notice
 * @property {number} lacking Passed records without a field of the filter. In a live stream, those of this step.
 * @property {number} unfit Those on which the filter fails.
 * @property {string} [first_unfit]
 */

const PAGE_ROWS = 50
/** New rows push older ones out of a longer list. */
const ROWS_MAX = 200
const RETRY_MS = 1000

class RecordList {
  stream = new AbortController()
  isLoading = false
  isPaused = false
  isConnected = false
  /** Offsets that earlier streams have passed. */
  passed = 0
  misses = { lacking: 0, unfit: 0, reason: '' }

  /** @param {HTMLElement} card */
  constructor(card) {
    this.rows = find(card, 'tbody', HTMLElement)
    this.path = (card.dataset.path ?? '') + location.search
    this.next = card.dataset.next ?? ''
    this.ends = card.dataset.ends
    this.hasMore = card.dataset.more === 'true'
    this.isSearch = ['q', 'where'].some(name => new URLSearchParams(location.search).get(name))
  }

  /** Ends the current stream. */
  restart() {
    this.stream.abort()
    this.isLoading = this.isConnected = false
    return (this.stream = new AbortController()).signal
  }

  /** @param {number} count */
  async load(count) {
    const [signal, before, missed] = [this.restart(), this.passed, this.misses]
    this.isLoading = true
    this.show()
    try {
      await readLines(this.path, { next: this.next, count: String(count) }, signal, (/** @type {Step} */ step) => {
        this.rows.append(localize(parse(step.html)))
        Object.assign(this, {
          next: step.next,
          hasMore: step.left > 0 || step.notice !== '',
          passed: before + step.passed,
        })
        showNotice(step.notice)
        this.showMisses(missed, step)
        if (this.isSearch) this.showProgress(step)
      })
    } catch (error) {
      if (signal.aborted) return
      showNotice(reasonFor(error))
    }
    void this.follow()
  }

  async follow() {
    const signal = this.restart()
    this.show()
    while (this.ends !== undefined && !this.isPaused && !document.hidden && !signal.aborted) {
      try {
        await readLines(this.path, { ends: this.ends, live: 'true' }, signal, step => this.add(step))
      } catch (error) {
        if (signal.aborted) return
        showNotice(reasonFor(error))
        this.isPaused = error instanceof Refusal
      }
      this.isConnected = false
      this.show()
      await new Promise(resolve => setTimeout(resolve, RETRY_MS))
    }
  }

  /** Puts new records on top. If more have arrived than a step has, they replace the list. @param {Step} step */
  add(step) {
    const { html, next, ends, left, notice } = step
    this.showMisses(left > 0 ? { lacking: 0, unfit: 0, reason: '' } : this.misses, step)
    const fresh = localize(parse(html))
    if (left > 0) {
      this.rows.replaceChildren(fresh)
      Object.assign(this, { next, hasMore: true, passed: 0 })
    } else {
      for (const row of fresh.children) row.classList.add('arrived')
      this.rows.prepend(fresh)
      if (html) this.trim()
    }
    if (left > 0 || (html && !this.isSearch))
      part('status').textContent =
        left > 0 ? 'Records arrive faster than the list can show them. Pause to read all.' : ''
    Object.assign(this, { ends, isConnected: true })
    showNotice(notice)
    this.show()
  }

  trim() {
    const next = new Map(this.next.split(',').map(pair => /** @type {[string, string]} */ (pair.split(':'))))
    for (const row of all(this.rows, 'tr[data-offset]').slice(ROWS_MAX).reverse()) {
      next.set(row.dataset.partition ?? '', String(BigInt(row.dataset.offset ?? 0) + 1n))
      if (row.nextElementSibling?.matches('.opened')) row.nextElementSibling.remove()
      row.remove()
      this.hasMore = true
    }
    next.delete('')
    this.next = [...next].map(pair => pair.join(':')).join()
  }

  /** @param {boolean} isPaused */
  pause(isPaused) {
    this.isPaused = isPaused
    if (!this.isLoading) void this.follow()
    this.show()
  }

  show() {
    const isWaiting = this.isLoading || this.ends === undefined
    const state = this.isPaused ? 'Paused' : this.isConnected ? 'Live' : 'Connecting'
    Object.assign(part('state'), {
      hidden: isWaiting,
      textContent: state,
      className: `badge ${state === 'Live' ? 'good' : ''}`,
    })
    const pause = document.getElementById('pause')
    if (pause) pause.textContent = this.isPaused ? 'Resume' : 'Pause'
    part('progress').hidden = part('stop').hidden = !this.isLoading
    part('end').hidden = !this.hasMore
    part('more').ariaDisabled = String(this.isLoading)
    part('none').hidden = this.rows.childElementCount > 0 || this.hasMore || this.isLoading
    if (this.isSearch) part('more').textContent = 'Search further'
  }

  /** @param {RecordList['misses']} before @param {Step} step */
  showMisses(before, step) {
    const [lacking, unfit] = [before.lacking + step.lacking, before.unfit + step.unfit]
    this.misses = { lacking, unfit, reason: before.reason || (step.first_unfit ?? '') }
    const records = (/** @type {number} */ count) => `${count.toLocaleString('en')} record${count === 1 ? '' : 's'}`
    const text = [
      lacking > 0 ? `A field of the filter is missing in ${records(lacking)}.` : '',
      unfit > 0 ? `The filter fails on ${records(unfit)}, such as ${this.misses.reason}.` : '',
    ]
      .join(' ')
      .trim()
    if (part('misses').textContent !== text) Object.assign(part('misses'), { hidden: !text, textContent: text })
  }

  /** @param {Step} step */
  showProgress({ left, reached_ms: ms }) {
    const count = (/** @type {number} */ number) => number.toLocaleString('en')
    const place = left > 0 && ms ? `, as far as ${wallTime(ms).slice(0, 19).replace('T', ' ')} ${zoneAt(ms)}` : ''
    const found = count(all(this.rows, 'tr[data-offset]').length)
    part('status').textContent =
      `Found ${found} in ${count(this.passed)} of ${count(this.passed + left)} offsets${place}`
    part('progress').setAttribute('value', String(this.passed / (this.passed + left || 1)))
  }
}

/** @param {string} id */
const part = id => find(document, `#${id}`, HTMLElement)

/** @param {unknown} error */
const reasonFor = error =>
  error instanceof Error && !(error instanceof TypeError || error instanceof DOMException)
    ? error.message
    : 'the node does not answer'

/** @param {string} text */
function showNotice(text) {
  if (part('notice').textContent !== text) Object.assign(part('notice'), { hidden: !text, textContent: text })
}

/** Puts a record's own page into a cell. @param {Element} cell @param {HTMLAnchorElement} link */
async function fill(cell, link) {
  try {
    const response = await ask(link.pathname + link.search, { headers: { accept: 'text/html' } })
    if (!response.ok) throw new Refusal(await reasonOf(response))
    const record = find(localize(parse(await response.text())), '#record', HTMLElement)
    record.removeAttribute('id')
    cell.replaceChildren(record)
  } catch (error) {
    const className = 'pad sentence muted'
    cell.replaceChildren(Object.assign(document.createElement('p'), { className, textContent: reasonFor(error) }))
  }
}

/** @param {RecordList} list @param {HTMLElement} card */
function startList(list, card) {
  on('click', '#pause', () => list.pause(!list.isPaused))
  on('click', '#more', () => {
    if (list.isLoading) return
    list.isPaused = true
    void list.load(PAGE_ROWS)
  })
  on('click', '#stop', () => {
    void list.follow()
    part('more').focus({ preventScroll: true })
  })
  on('click', 'tr[data-offset]', (row, event) => {
    const link = find(row, 'a', HTMLAnchorElement)
    if (leavesPage(event) || (event.target !== link && getSelection()?.isCollapsed === false)) return
    event.preventDefault()
    link.ariaExpanded = String(link.ariaExpanded !== 'true')
    if (link.ariaExpanded === 'false') return row.nextElementSibling?.remove()
    list.pause(true)
    const opened = find(parse('<tr class="opened"><td></td></tr>'), 'tr', HTMLElement)
    find(opened, 'td', HTMLTableCellElement).colSpan = row.childElementCount
    row.after(opened)
    void fill(find(opened, 'td', HTMLElement), link)
  })
  on('click', '.opened a[data-view]', async (link, event) => {
    const cell = link.closest('td')
    if (leavesPage(event) || !cell || !(link instanceof HTMLAnchorElement)) return
    event.preventDefault()
    await fill(cell, link)
    all(cell, `[aria-label="${link.ariaLabel}"]`)[0]?.focus()
  })
  // Otherwise new rows would push away the one that the keyboard is on.
  on('focusin', 'tr[data-offset] a:focus-visible', () => list.isPaused || list.pause(true))
  // A browser has only six connections to a node, so a hidden tab gives up its own.
  document.addEventListener('visibilitychange', () => list.pause(list.isPaused))
  const missing = Number(card.dataset.missing)
  void (missing > 0 && list.hasMore ? list.load(missing) : list.follow())
}

/** @param {HTMLFormElement} form */
function startFilter(form) {
  const time = find(form, '[name=time]', HTMLInputElement)
  time.value = wallTime(Number(time.dataset.ms) || Math.floor(Date.now() / 60_000 - 60) * 60_000)
  // The caret goes to the mistake that the node has found.
  const column = Number(/^the filter has a mistake at column (\d+)/.exec(part('notice').textContent ?? '')?.[1])
  if (column) {
    const where = find(form, '[name=where]', HTMLInputElement)
    const at = [...where.value].slice(0, column - 1).join('').length
    where.focus()
    where.setSelectionRange(at, at + 1)
  }
  form.addEventListener('submit', event => {
    event.preventDefault()
    location.assign(`?${new URLSearchParams(Object.entries(fieldsOf(form)).filter(([, value]) => value))}`)
  })
}

const [card, filter] = [document.getElementById('records'), document.getElementById('filter')]
if (card) startList(new RecordList(card), card)
if (filter instanceof HTMLFormElement) startFilter(filter)
document.addEventListener('click', ({ target }) => {
  for (const menu of all(document, '.menu[open]'))
    if (!(target instanceof Node && menu.contains(target))) menu.removeAttribute('open')
})
