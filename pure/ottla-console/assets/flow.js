// Dims all of the graph but the way through the box under the pointer, or with the focus.

function mark() {
  const chosen = document.querySelector('[data-box]:hover, [data-box]:has(:focus-visible)')?.getAttribute('data-box')
  const curves = [...document.querySelectorAll('[data-from]')]
  /** @type {Set<Element | string | null | undefined>} */
  const lit = new Set([chosen])
  for (const [near, far] of /** @type {const} */ ([
    ['data-from', 'data-to'],
    ['data-to', 'data-from'],
  ])) {
    const reached = new Set([chosen])
    // The curves stand in the order of their columns, so one pass finds each way.
    for (const curve of near === 'data-from' ? curves : [...curves].reverse()) {
      if (!reached.has(curve.getAttribute(near))) continue
      reached.add(curve.getAttribute(far))
      lit.add(curve).add(curve.getAttribute(far))
    }
  }
  for (const part of document.querySelectorAll('[data-from], [data-box]')) {
    part.classList.toggle('dim', Boolean(chosen) && !lit.has(part.getAttribute('data-box') ?? part))
  }
}

for (const type of ['pointerover', 'focusin', 'focusout', 'refreshed']) document.addEventListener(type, mark)
