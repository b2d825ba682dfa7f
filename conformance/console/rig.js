// Runs each test in Chromium: on one node, and on three with logins and ACLs of which one is killed.
// ONLY=PATTERN chooses tests by their goals, and CLUSTERS=one or CLUSTERS=three the cluster.
import assert from 'node:assert/strict'
import { after, before, describe, test } from 'node:test'
import axe from 'axe-core'
import { startBrowser } from './browser.js'
import { Cluster, PASSWORD, PATIENCE_MS, until } from './cluster.js'

export { Cluster, until }

/** Text that is markup, a formula, a shell command and a path at once. */
export const HOSTILE = `=1+1"'><img src=x onerror=alert(1)></script>$(id)&amp;/../?#%2f\u202e`
/** As a page shows it in the name of a group, a client, a subject or a user. */
export const SHOWN_HOSTILE = HOSTILE.replace('\u202e', '\\u202e')

const tests = []

/** `only` is `one` or `three`. Tests share their cluster, so each names its own topics. */
export function consoleTest(goal, ...rest) {
  const [body, { only } = {}] = rest.reverse()
  if (new RegExp(process.env.ONLY ?? '').test(goal)) tests.push({ goal, only, body })
}

export function runAll() {
  let browser
  before(async () => (browser = await startBrowser()))
  after(() => browser.close())
  for (const kind of (process.env.CLUSTERS ?? 'one,three').split(',')) {
    describe(kind === 'one' ? 'one node' : 'three nodes with logins, one killed', () => {
      let cluster
      before(async () => (cluster = await (kind === 'one' ? Cluster.start() : startDamaged())))
      after(() => cluster.stop())
      for (const { goal, body } of tests.filter(({ only }) => (only ?? kind) === kind))
        test(goal, { timeout: 6 * PATIENCE_MS }, t => run(t, browser, cluster, body))
    })
  }
}

/** The topic `spread` has a replica on each node, and `lonely` has one partition on each. */
async function startDamaged() {
  const cluster = await Cluster.start({ count: 3, isSecure: true })
  await cluster.ottla(['topic', 'create', 'spread', '-p', 3, '-r', 3])
  await cluster.ottla(['topic', 'create', 'lonely', '-p', 3, '-r', 1])
  const lines = [0, 1, 2].map(partition => JSON.stringify({ partition, value: `in ${partition}` })).join('\n')
  for (const topic of ['spread', 'lonely'])
    await cluster.ottla(['produce', topic, '-i', 'jsonl', '--keep-partition'], lines)
  // The registry's topic needs all three nodes for its creation.
  await cluster.fetch('/subjects/spread-key/versions', { schema: '"string"' })
  await cluster.kill(cluster.nodes[2])
  await until('the node is fenced', async () => {
    const { health } = await (await cluster.fetch('/console/?format=json')).json()
    return health.further.includes('1 broker is down.')
  })
  return cluster
}

async function run(t, browser, cluster, body) {
  const errors = []
  /** A browser of its own. `options` are those of Playwright's contexts; `url` names another node. */
  async function as(username, { url = cluster.url, ...options } = {}) {
    const httpCredentials = username && { username, password: PASSWORD }
    const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, httpCredentials, ...options })
    t.after(() => context.close())
    context.setDefaultTimeout(PATIENCE_MS)
    context.on('weberror', error => errors.push(error.error().stack))
    context.on('dialog', dialog => (errors.push(`a script has run: ${dialog.message()}`), dialog.dismiss()))
    // A refused request is an answer, and the page shows it.
    context.on('console', message => {
      if (message.type() === 'error' && !/^Failed to load resource/.test(message.text())) errors.push(message.text())
    })
    context.on('response', answer => {
      const isMissing = answer.url().includes('/assets/') && !answer.ok()
      if (answer.status() === 500 || isMissing) errors.push(`${answer.status()} for ${answer.url()}`)
    })
    const page = await context.newPage()
    return { page, open: path => page.goto(url + path), check: () => check(page) }
  }
  await body({ ...(await as('admin')), as, cluster, t })
  assert.deepEqual(errors, [])
}

/** The page has no foreign element, fits a phone and a large screen, and axe-core finds nothing serious. */
async function check(page) {
  assert.equal(await page.locator('img:not(.brand img), body script').count(), 0)
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(axe.source)
  const usual = page.viewportSize()
  for (const [width, colorScheme] of [
    [360, 'dark'],
    [1920, 'light'],
  ]) {
    await page.setViewportSize({ width, height: usual.height })
    await page.emulateMedia({ colorScheme })
    const faults = await page.evaluate(async () => {
      // A row that has just arrived would still fade from the colour of the other theme.
      for (const animation of document.getAnimations()) animation.cancel()
      // The rows of a table are alike, and axe-core takes long for each.
      const context = { exclude: ['tbody tr:nth-child(n+9)'] }
      const { violations } = await window.axe.run(context, { resultTypes: ['violations'], preload: false })
      const serious = violations.filter(({ impact }) => ['serious', 'critical'].includes(impact))
      const faults = serious.map(({ id, nodes: [{ html, failureSummary }] }) => `${id}: ${html} ${failureSummary}`)
      return document.documentElement.scrollWidth > innerWidth ? [...faults, 'the page scrolls sideways'] : faults
    })
    assert.deepEqual(faults, [], `${page.url()} at ${width} px`)
  }
  await page.setViewportSize(usual)
}

/** An element may be there before the scripts of its page, also on the page that the click opens. */
async function click(element) {
  await element.waitFor()
  await element.page().waitForLoadState()
  await element.click()
  await element.page().waitForLoadState()
}

export const press = (place, name) => click(place.getByRole('button', { name, exact: true }))
export const follow = (place, name) => click(place.getByRole('link', { name, exact: true }))
export const shows = (place, text) => place.getByText(text).filter({ visible: true }).first().waitFor()

/** Waits until the elements have exactly these texts. */
export async function hasTexts(locator, expected) {
  let seen
  const isSame = async () => JSON.stringify((seen = await locator.allTextContents())) === JSON.stringify(expected)
  await until('the texts are right', isSame).catch(() => assert.deepEqual(seen, expected))
}
