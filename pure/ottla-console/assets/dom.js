// Finds, parses and patches elements, and keeps choices. HTML comes only from the node's templates.

/** The node writes each path as if the console were here. */
const WRITTEN_ROOT = '/console/'
/** A proxy may show it anywhere. This file is `assets/VERSION/dom.js` below it. */
const ROOT = new URL('../../', import.meta.url).pathname

/** The browser's path for one that the node has written. One that is the browser's already stays. @param {string} path */
export function placed(path) {
  const isPlaced = !path.startsWith(WRITTEN_ROOT) || (ROOT.startsWith(WRITTEN_ROOT) && path.startsWith(ROOT))
  return isPlaced ? path : ROOT + path.slice(WRITTEN_ROOT.length)
}

/**
 * The element that a template is known to have.
 * @template {Element} T
 * @param {ParentNode} root @param {string} selector @param {new () => T} kind @returns {T}
 */
export function find(root, selector, kind) {
  const found = root.querySelector(selector)
  if (found instanceof kind) return found
  throw new Error(`the page has no ${selector}`)
}

/** @param {ParentNode} root @param {string} selector @returns {HTMLElement[]} */
export function all(root, selector) {
  return [...root.querySelectorAll(selector)].filter(one => one instanceof HTMLElement)
}

/**
 * Handles an event of all elements that fit, also of those that come later.
 * @template {keyof DocumentEventMap} K
 * @param {K} type @param {string} selector @param {(element: HTMLElement, event: DocumentEventMap[K]) => void} handle
 */
export function on(type, selector, handle) {
  document.addEventListener(type, event => {
    const element = event.target instanceof Element && event.target.closest(selector)
    if (element instanceof HTMLElement) handle(element, event)
  })
}

/** Whether a click asks for a new tab or window. @param {MouseEvent} event */
export const leavesPage = event => event.ctrlKey || event.metaKey || event.shiftKey || event.altKey

/** @param {string} html */
export function parse(html) {
  const template = document.createElement('template')
  template.innerHTML = html
  for (const name of ['href', 'src', 'action'])
    for (const link of template.content.querySelectorAll(`[${name}^="${WRITTEN_ROOT}"]`))
      link.setAttribute(name, placed(link.getAttribute(name) ?? ''))
  return template.content
}

/** Makes `old` look like `fresh`. Equal parts stay, with their focus and selection. @param {Node} old @param {Node} fresh */
export function patch(old, fresh) {
  if (old.isEqualNode(fresh)) return
  if (old.nodeName !== fresh.nodeName) return void old.parentNode?.replaceChild(fresh, old)
  if (!(old instanceof Element && fresh instanceof Element)) return void (old.nodeValue = fresh.nodeValue)
  if (old instanceof HTMLDetailsElement) fresh.toggleAttribute('open', old.open)
  for (const name of old.getAttributeNames()) if (!fresh.hasAttribute(name)) old.removeAttribute(name)
  for (const { name, value } of fresh.attributes) if (old.getAttribute(name) !== value) old.setAttribute(name, value)
  const [olds, news] = [[...old.childNodes], [...fresh.childNodes]]
  news.forEach((child, at) => (olds[at] ? patch(olds[at], child) : old.append(child)))
  for (const child of olds.slice(news.length)) child.remove()
}

/** The reason that an answer with an error gives. @param {Response} response @returns {Promise<string>} */
export async function reasonOf(response) {
  const text = await response.text()
  const isJson = response.headers.get('content-type')?.includes('json')
  const reason = isJson ? JSON.parse(text).message : parse(text).getElementById('failure')?.textContent
  if (!reason && response.status === 413)
    return 'a proxy refuses a request of this size; in nginx, raise client_max_body_size'
  return reason ?? `the node or a proxy answers with status ${response.status}`
}

/**
 * `fetch` with a whole address. A relative one fails on a page that was opened with a password in its address. The
 * header tells the node that the request comes from its own page, also behind a proxy.
 * @param {string} path @param {RequestInit} [options]
 */
export function ask(path, options) {
  const headers = new Headers(options?.headers)
  headers.set('ottla-script', 'true')
  return fetch(location.origin + placed(path), { ...options, headers })
}

/** @param {string} path @param {unknown} body @param {AbortSignal} [signal] */
export const post = (path, body, signal) =>
  ask(path, { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify(body), signal })

/** @param {string} name @param {'localStorage' | 'sessionStorage'} place */
export function recall(name, place = 'localStorage') {
  try {
    return window[place].getItem(`ottla.${name}`) ?? ''
  } catch {
    return ''
  }
}

/** @param {string} name @param {string} value @param {'localStorage' | 'sessionStorage'} place */
export function remember(name, value, place = 'localStorage') {
  try {
    window[place].setItem(`ottla.${name}`, value)
  } catch {
    // The browser forbids storage, so the choice ends with the page.
  }
}
