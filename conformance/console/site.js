// The manual's site in Chromium: its search, its diagrams and its layout. `site/build` must have run.
// The site is served below a path, as the repository's host serves it.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { extname } from 'node:path'
import { after, before, test } from 'node:test'
import { startBrowser } from './browser.js'

const SITE = new URL('../../target/site/', import.meta.url)
const TYPES = { '.html': 'text/html', '.css': 'text/css', '.js': 'text/javascript', '.svg': 'image/svg+xml' }
/** What a newcomer types, and the page that must be among the first three results. */
const SEARCHES = {
  lag: 'guide/concepts',
  duplicates: 'guide/first-application',
  webhook: 'guide/webhooks',
  broker: 'guide/concepts',
  partition: 'guide/concepts',
  offset: 'guide/concepts',
  ordering: 'guide/concepts',
  'consumer group': 'guide/concepts',
  replay: 'guide/first-application',
  'exactly once': 'guide/first-application',
  rebalance: 'guide/groups',
  retention: 'guide/retention',
  docker: 'guide/containers',
  install: 'guide/install',
  password: 'guide/logins',
  backup: 'guide/backup',
  'getting started': 'index',
}
const DECISION_OR_GENERATED = /^(adr\/|reference\/(commands|configs|metrics)$)/

let browser, server, root
before(async () => {
  assert.ok(existsSync(new URL('index.html', SITE)), 'Run site/build first.')
  server = createServer(async (request, response) => {
    const { pathname } = new URL(request.url, 'http://localhost')
    const body = await readFile(new URL(pathname.replace(/^\/manual\//, './'), SITE)).catch(() => null)
    response.writeHead(body ? 200 : 404, { 'Content-Type': TYPES[extname(pathname)] ?? 'application/octet-stream' })
    response.end(body)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  root = `http://127.0.0.1:${server.address().port}/manual/`
  browser = await startBrowser(['--no-proxy-server', '--disable-background-networking'])
})
after(async () => {
  await browser?.close()
  server?.close()
})

test('a search puts the page that teaches ahead of decisions and generated references', async t => {
  const page = await open(t, 'index.html')
  await page.click('#mdbook-search-toggle')
  for (const [words, expected] of Object.entries(SEARCHES)) {
    await t.test(words, async () => {
      const first = (await search(page, words)).slice(0, 3)
      assert.ok(first.includes(expected), `${expected} is not among ${first}`)
      assert.ok(!first.some(name => DECISION_OR_GENERATED.test(name)), `the first results are ${first}`)
    })
  }
})

test('a search still finds a decision, and a key that only the reference has', async t => {
  const page = await open(t, 'guide/concepts.html')
  await page.click('#mdbook-search-toggle')
  assert.ok((await search(page, 'planted bugs')).includes('adr/0006-planted-bugs'))
  assert.ok((await search(page, 'add.partitions.to.txn.retry.backoff.ms')).includes('reference/configs'))
  await page.click('#mdbook-searchresults a[href*="reference/configs"]')
  await page.locator('h1', { hasText: 'Configuration keys' }).waitFor()
})

test('each diagram of the concepts loads, and has a text in its place', async t => {
  const page = await open(t, 'guide/concepts.html')
  const pictures = await page.$$eval('main img', all => all.map(one => [one.src, one.naturalWidth, one.alt]))
  assert.ok(pictures.length >= 5)
  for (const [source, width, text] of pictures) assert.ok(width > 0 && text.length > 40, source)
})

test('diagrams, programs and wide tables do not widen a page on a phone', async t => {
  const page = await open(t, 'index.html', { viewport: { width: 360, height: 740 } })
  const names = ['guide/concepts', 'guide/first-application', 'reference/configs', 'reference/metrics']
  const tooWide = []
  for (const name of names) {
    await page.goto(`${root}${name}.html`)
    if (await page.$eval('main', main => main.scrollWidth > main.clientWidth)) tooWide.push(name)
  }
  assert.deepEqual(tooWide, [])
})

/**
 * Opens a page. The test fails at its end if a script has thrown, a file was missing, or another host was asked.
 * @param {import('node:test').TestContext} t
 * @param {string} path
 * @param {import('playwright-core').BrowserContextOptions} options
 */
async function open(t, path, options = {}) {
  const page = await browser.newPage(options)
  const faults = []
  page.on('pageerror', error => faults.push(error.message))
  page.on('request', request => request.url().startsWith(root) || faults.push(`asks for ${request.url()}`))
  page.on('response', response => response.ok() || faults.push(`lacks ${response.url()}`))
  t.after(async () => {
    await page.close()
    assert.deepEqual(faults, [])
  })
  await page.goto(root + path)
  return page
}

/**
 * @param {import('playwright-core').Page} page
 * @param {string} words
 * @returns {Promise<string[]>} The page of each result, without `.html`.
 */
async function search(page, words) {
  await page.fill('#mdbook-searchbar', words)
  // mdBook searches when a key is released.
  await page.press('#mdbook-searchbar', 'End')
  await page.locator('#mdbook-searchresults-header', { hasText: `'${words}'` }).waitFor()
  const links = await page.$$eval('#mdbook-searchresults a', all => all.map(link => link.href))
  return links.map(link => link.slice(root.length).replace(/\.html.*/, ''))
}
