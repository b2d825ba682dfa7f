// Puts the pages that teach ahead of the others in mdBook's search, which has no weights for pages.
// `conformance/console/site.js` fails if a new release of mdBook no longer calls this.

/** @typedef {{ ref: string, score: number }} Hit A section of a page. */

{
  /** @type {[RegExp, number][]} The first pattern that matches a page's path gives the factor for its scores. */
  const WEIGHTS = [
    [/^guide\/(concepts|first-application)\./, 1.5],
    [/^(guide\/|(index|known-limits|repository\/index)\.)/, 1],
    [/^reference\/(commands|configs|metrics)\./, 0.15],
    [/^(reference\/|glossary\.|benchmarks\/)/, 0.3],
    [/^/, 0.1],
  ]

  const mdbook = /** @type {any} */ (window)
  const index = mdbook.elasticlunr.Index.prototype
  const search = index.search

  /** @param {Hit} hit */
  const weighted = hit => {
    const [, weight] = WEIGHTS.find(([pattern]) => pattern.test(mdbook.search.doc_urls[hit.ref])) ?? [null, 1]
    return { ...hit, score: hit.score * weight }
  }

  /** @param {unknown[]} query */
  index.search = function (...query) {
    /** @type {Hit[]} */
    const hits = search.apply(this, query).map(weighted)
    return hits.sort((one, other) => other.score - one.score)
  }
}
