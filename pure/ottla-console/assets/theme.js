// Runs before the first paint, so that a chosen theme does not flash.
try {
  document.documentElement.dataset.theme = localStorage.getItem('ottla.theme') ?? ''
} catch {
  // The browser forbids storage, so the system's theme holds.
}
