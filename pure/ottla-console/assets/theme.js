// Runs before the first paint, so that a chosen theme does not flash. It needs no other script.
try {
  document.documentElement.dataset.theme = localStorage.getItem('ottla.theme') ?? ''
} catch {
  // The browser forbids storage, so the system's theme holds.
}

// Without its scripts a page looks whole, and searches nothing.
addEventListener(
  'error',
  ({ target }) => {
    if (target instanceof HTMLScriptElement) document.documentElement.dataset.unloaded = ''
  },
  true,
)
