// The dialogs of changes. The node plans a change while the user types, and makes it when the form is sent.
import { all, find, on, parse, placed, post, reasonOf, recall, remember } from './dom.js'
import { refresh } from './live.js'
import { localize, readTime } from './times.js'
import { startFiles } from './files.js'

/** @typedef {{ command: string, preview?: string, message?: string, location?: string }} Outcome */

const TYPING_PAUSE_MS = 150
const TOAST_MS = 12_000

let typing = 0
let toastEnd = 0
let planning = new AbortController()

/** The fields that are shown. @param {HTMLFormElement} form @returns {Record<string, string>} */
export function fieldsOf(form) {
  /** @type {Record<string, string>} */
  const fields = {}
  for (const [name, value] of new FormData(form)) {
    const field = form.elements.namedItem(name)
    if (typeof value !== 'string' || (field instanceof Element && field.closest('[data-when][hidden]'))) continue
    fields[name] = field instanceof HTMLInputElement && field.type === 'datetime-local' ? readTime(value) : value
  }
  return fields
}

/** Shows each element with `data-when="field=a|b"` only while the field has one of the values. @param {HTMLFormElement} form */
export function showChosen(form) {
  const values = new FormData(form)
  for (const part of all(form, '[data-when]')) {
    const [name = '', wanted = ''] = part.dataset.when?.split('=') ?? []
    part.hidden = !wanted.split('|').includes(String(values.get(name) ?? ''))
  }
}

/** @param {string} id @param {Record<string, string>} values */
export function openDialog(id, values) {
  const dialog = find(document, `dialog#${id}`, HTMLDialogElement)
  const form = find(dialog, 'form', HTMLFormElement)
  form.reset()
  for (const [name, value] of Object.entries(values)) {
    const field = form.elements.namedItem(name)
    if (field && 'value' in field) field.value = value
    for (const place of all(form, `[data-show="${name}"]`)) place.textContent = value
  }
  showChosen(form)
  showPlan(form, { command: '' }, '')
  dialog.showModal()
  void plan(form)
}

/** @param {HTMLFormElement} form */
async function plan(form) {
  planning.abort()
  const { signal } = (planning = new AbortController())
  try {
    const response = await post(`${form.dataset.action}?preview=true`, fieldsOf(form), signal)
    const outcome = response.ok ? await response.json() : { fault: await reasonOf(response) }
    showPlan(form, outcome, outcome.fault ?? '')
  } catch {
    if (!signal.aborted) showPlan(form, { command: '' }, 'the node does not answer')
  }
}

/** @param {HTMLFormElement} form @param {Outcome} outcome @param {string} fault */
function showPlan(form, { command, preview }, fault) {
  find(form, '[data-command]', HTMLElement).textContent = command ?? ''
  find(form, '[data-preview]', HTMLElement).replaceChildren(localize(parse(preview ?? '')))
  showFault(form, fault, 'hint')
}

/** @param {HTMLFormElement} form @param {string} fault @param {string} look */
function showFault(form, fault, look) {
  Object.assign(find(form, '[data-fault]', HTMLElement), { textContent: fault, className: `sentence name ${look}` })
}

/** @param {HTMLFormElement} form */
async function send(form) {
  clearTimeout(typing)
  if ('onlyPreview' in form.dataset) return plan(form)
  if (form.ariaBusy) return
  planning.abort()
  form.ariaBusy = 'true'
  try {
    const response = await post(form.dataset.action ?? '', fieldsOf(form))
    if (!response.ok) return showFault(form, await reasonOf(response), 'notice bad')
    /** @type {Outcome} */
    const outcome = await response.json()
    form.closest('dialog')?.close()
    if (outcome.location) {
      remember('outcome', JSON.stringify(outcome), 'sessionStorage')
      return location.assign(placed(outcome.location))
    }
    showToast(outcome)
    await refresh()
  } catch {
    showFault(form, 'the node did not answer; check whether the change was made before you try again', 'notice bad')
  } finally {
    form.ariaBusy = null
  }
}

/** @param {Outcome} outcome */
function showToast({ message, command }) {
  const toast = find(document, '#toast', HTMLElement)
  toast.replaceChildren(
    Object.assign(document.createElement('p'), { textContent: message, className: 'name' }),
    Object.assign(document.createElement('pre'), { textContent: command, className: 'code', tabIndex: 0 }),
    parse('<button class="small" data-close>Dismiss</button>'),
  )
  clearTimeout(toastEnd)
  const end = () => {
    if (toast.matches(':hover, :focus-within')) toastEnd = window.setTimeout(end, TOAST_MS)
    else toast.replaceChildren()
  }
  toastEnd = window.setTimeout(end, TOAST_MS)
}

/** Copies `data-copy`, or else the code beside the button. @param {HTMLElement} button */
async function copy(button) {
  const code = button.parentElement?.querySelector('pre')
  const path = button.dataset.copy
  const text = path ? location.origin + placed(path) : (code?.textContent ?? '')
  try {
    await navigator.clipboard.writeText(text)
  } catch {
    // A page without TLS has no clipboard, unless it is on localhost.
    if (code && !path) return getSelection()?.selectAllChildren(code)
    return void prompt('Copy this link', text)
  }
  button.classList.add('copied')
  setTimeout(() => button.classList.remove('copied'), 1500)
}

export function startActions() {
  startFiles((form, fault) => {
    clearTimeout(typing)
    planning.abort()
    showPlan(form, { command: '' }, '')
    showFault(form, fault, 'notice bad')
  })
  on('click', '[data-open]', button => {
    const given = [...button.attributes].filter(({ name }) => name.startsWith('data-set-'))
    openDialog(button.dataset.open ?? '', Object.fromEntries(given.map(({ name, value }) => [name.slice(9), value])))
  })
  on('click', 'dialog [data-close]', button => button.closest('dialog')?.close())
  on('click', '#toast [data-close]', button => button.parentElement?.replaceChildren())
  on('click', '[data-copy]', copy)
  on('input', 'form', form => {
    if (!(form instanceof HTMLFormElement)) return
    showChosen(form)
    clearTimeout(typing)
    if (form.dataset.action) typing = window.setTimeout(plan, TYPING_PAUSE_MS, form)
  })
  on('submit', 'form[data-action]', (form, event) => {
    event.preventDefault()
    if (form instanceof HTMLFormElement) void send(form)
  })
  for (const form of document.forms) showChosen(form)
  const outcome = recall('outcome', 'sessionStorage')
  remember('outcome', '', 'sessionStorage')
  if (outcome) showToast(JSON.parse(outcome))
}
