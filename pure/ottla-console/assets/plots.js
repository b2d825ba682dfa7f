// Shows the values of a plot at the pointer.
import { all, find } from './dom.js'
import { wallTime, zoneAt } from './times.js'

/** The width of a plot's coordinates. */
const WIDTH = 1000

export function startPlots() {
  const tip = Object.assign(document.createElement('div'), { className: 'tip', hidden: true, ariaHidden: 'true' })
  document.body.append(tip)
  document.addEventListener('pointermove', ({ target, clientX }) => {
    for (const cursor of document.querySelectorAll('.plot .cursor')) cursor.setAttribute('d', '')
    const drawing = target instanceof Element ? target.closest('.plot svg') : null
    const plot = drawing?.parentElement
    tip.hidden = !plot?.dataset.points
    if (!drawing || !plot?.dataset.points) return
    const box = drawing.getBoundingClientRect()
    const distance = (/** @type {string[]} */ [x]) => Math.abs(Number(x) - ((clientX - box.left) / box.width) * WIDTH)
    const points = plot.dataset.points.split(';').map(point => point.split('|'))
    const [x, ms, ...texts] = points.reduce((best, point) => (distance(point) < distance(best) ? point : best))
    find(drawing, '.cursor', SVGElement).setAttribute('d', `M${x} 0V200`)
    const values = all(plot, '.legend').map((legend, at) => {
      const copy = /** @type {HTMLElement} */ (legend.cloneNode(true))
      find(copy, 'b', HTMLElement).textContent = texts[at] ?? ''
      return copy
    })
    tip.replaceChildren(`${wallTime(Number(ms)).slice(11, 19)} ${zoneAt(Number(ms))}`, ...values)
    const at = box.left + (Number(x) / WIDTH) * box.width
    tip.style.left = `${Math.max(4, Number(x) > WIDTH / 2 ? at - tip.offsetWidth - 10 : at + 10)}px`
    tip.style.top = `${box.top + 4}px`
  })
  document.addEventListener('scroll', () => (tip.hidden = true))
}
