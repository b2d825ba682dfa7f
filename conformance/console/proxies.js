// The console, the registry and the REST proxy behind nginx, with the examples of the guide as they stand there.
// Chromium reaches nginx by a name and without TLS, so it sends no `Sec-Fetch-Site`.
import assert from 'node:assert/strict'
import { readFileSync, readdirSync } from 'node:fs'
import { request } from 'node:http'
import { after, before, test } from 'node:test'
import { startBrowser } from './browser.js'
import { Cluster, PATIENCE_MS, until } from './cluster.js'
import { BARE, KEEPING, STRIPPING, startNginx } from './nginx.js'
import { follow, press, shows } from './rig.js'

/** @typedef {import('playwright-core').Page} Page */

/** A value that looks like one of the console's links. */
const LINK_TEXT = '<a href="/console/topics"> href="/console/x"'

let browser, plain, prefixed
before(async () => {
  const flags = ['--no-proxy-server', '--host-resolver-rules=MAP *.test 127.0.0.1, MAP *.example 127.0.0.1']
  const settings = { 'ottla.http.path': '/kafka', 'ottla.http.allowed.hosts': 'kafka.example' }
  ;[browser, plain, prefixed] = await Promise.all([startBrowser(flags), Cluster.start(), Cluster.start({ settings })])
  for (const cluster of [plain, prefixed]) {
    await cluster.ottla(['produce', 'seen'], 'first\n')
    await cluster.ottla(['group', 'seek', 'readers', '-t', 'seen', '--to', 0])
    await cluster.fetch('/subjects/other-value/versions', { schema: '"string"' })
  }
})
after(async () => {
  await browser.close()
  for (const cluster of [plain, prefixed]) cluster.stop()
})

/** @param {import('node:test').TestContext} t @returns {Promise<{ page: Page, faults: string[] }>} */
async function openPage(t) {
  const [page, faults] = [await browser.newPage(), []]
  t.after(() => page.close())
  page.setDefaultTimeout(PATIENCE_MS)
  page.on('pageerror', error => faults.push(error.stack))
  page.on('response', answer => [403, 404].includes(answer.status()) && faults.push(answer.url()))
  return { page, faults }
}

/** The addresses of all links of a page. @param {Page} page @param {string} root @returns {Promise<string[]>} */
async function linksBelow(page, root) {
  const links = await page.evaluate(() =>
    ['href', 'src', 'action'].flatMap(name =>
      [...document.querySelectorAll(`[${name}]`)].map(one => new URL(one.getAttribute(name), location.href).href),
    ),
  )
  assert.deepEqual(
    links.filter(link => !link.startsWith(root)),
    [],
    page.url(),
  )
  return links
}

/** Creates a topic, follows, opens and searches its records. @param {Page} page @param {Cluster} cluster @param {string} root */
async function work(page, cluster, root) {
  const topic = `t${new URL(root).port}`
  await follow(page.getByRole('navigation', { name: 'Sections' }), 'Topics')
  await page.waitForLoadState()
  await page.locator('[data-open=create]').first().click()
  await page.locator('dialog#create [name=name]').fill(topic)
  await press(page.getByRole('dialog'), 'Create')
  await page.waitForURL(`${root}topics/${topic}`)
  await shows(page, /^Live$/)
  await cluster.ottla(['produce', topic], `other\n${LINK_TEXT}\n`)
  await page.locator('tr[data-offset="1"] td.offset a').click()
  await shows(page.locator('.opened'), LINK_TEXT)
  await linksBelow(page, root)
  await page.goto(`${root}topics/${topic}?q=href`)
  await shows(page, /^Found 1 in 2 of 2 offsets/)
  await page.goto(`${root}topics/${topic}/records/0/1`)
  await shows(page, LINK_TEXT)
  assert.equal(await page.locator('#unloaded').isVisible(), false)
}

const pass = (path, target, more = '') => `location ${path} { proxy_pass http://127.0.0.1:9404${target}; ${more} }`
for (const [goal, nodeOf, locations, host, entry, root] of [
  ['a bare proxy_pass', () => plain, BARE, 'kafka.test', '/', '/console/'],
  [
    'a Host without its port',
    () => plain,
    pass('/', '', 'proxy_set_header Host $host;'),
    'kafka.test',
    '/',
    '/console/',
  ],
  ['a path that nginx passes on', () => prefixed, KEEPING, 'kafka.example', '/kafka/', '/kafka/console/'],
  ['a path that nginx removes', () => plain, STRIPPING, 'kafka.test', '/kafka', '/kafka/console/'],
  ['the console alone, and no header', () => plain, pass('/a/b/', '/console/'), 'kafka.test', '/a/b/', '/a/b/'],
])
  test(`the console works behind ${goal}`, async t => {
    const [site, { page, faults }] = [`http://${host}:${await startNginx(nodeOf(), locations)}`, await openPage(t)]
    await page.goto(site + entry)
    assert.equal(page.url(), site + root)
    await work(page, nodeOf(), site + root)
    assert.deepEqual(faults, [])
  })

test('no page has a link that leaves the path', async t => {
  const root = `http://kafka.test:${await startNginx(plain, pass('/kafka/', '/'))}/kafka/console/`
  const { page, faults } = await openPage(t)
  // One page of each kind is enough.
  const kindOf = link =>
    new URL(link).pathname.replace(/topics\/(?!seen\b)[^/]+.*|assets.*|\/(download|key|value)$/, '')
  const [open, kinds] = [[root, `${root}topics/seen`], new Set()]
  for (const link of open) {
    if (kinds.has(kindOf(link)) || kindOf(link) !== new URL(link).pathname || link.includes('format=')) continue
    kinds.add(kindOf(link))
    await page.goto(link)
    open.push(...(await linksBelow(page, root)))
  }
  for (const path of ['waits', 'access/check', 'schema', 'topics/seen/records/0/0'])
    assert.ok(kinds.has(`/kafka/console/${path}`), path)
  assert.deepEqual(faults, [])
})

test('scripts reach the node only through dom.js, which knows the path', () => {
  const folder = new URL('../../pure/ottla-console/assets/', import.meta.url)
  const asksItself = name => /\bfetch\(|XMLHttpRequest|EventSource/.test(readFileSync(new URL(name, folder), 'utf8'))
  assert.deepEqual(readdirSync(folder).filter(asksItself), ['dom.js'])
})

for (const [goal, nodeOf, locations, subject] of [
  ['passes on', () => prefixed, KEEPING, 'a%2Fb.proto'],
  ['removes', () => plain, STRIPPING, 'a'],
])
  test(`the registry and the REST proxy work below a path that nginx ${goal}`, async () => {
    const base = `http://127.0.0.1:${await startNginx(nodeOf(), locations)}/kafka`
    const call = async (url, body) => {
      const headers = { 'content-type': 'application/vnd.kafka.json.v2+json' }
      const answer = await fetch(url, body && { method: 'POST', headers, body: JSON.stringify(body) })
      const text = await answer.text()
      assert.ok(answer.ok, `${url}: ${text}`)
      return text && JSON.parse(text)
    }
    await nodeOf().fetch(`/subjects/${subject}/versions`, { schema: '"long"' })
    assert.equal((await call(`${base}/subjects/${subject}/versions/1`)).subject, decodeURIComponent(subject))
    assert.match(await nodeOf().ottla(['schema', 'list', '--registry', base]), /other-value/)
    await call(`${base}/topics/rest`, { records: [{ value: 7 }] })
    const { base_uri } = await call(`${base}/consumers/g`, {
      name: 'i',
      format: 'json',
      'auto.offset.reset': 'earliest',
    })
    assert.equal(base_uri, `${base}/consumers/g/instances/i`)
    await call(`${base_uri}/subscription`, { topics: ['rest'] })
    assert.equal(
      (await until('a record comes', async () => (await call(`${base_uri}/records?max_bytes=1`))[0])).value,
      7,
    )
    const clusters = await call(`${base}/v3/clusters`)
    assert.equal(clusters.metadata.self, `${base}/v3/clusters`)
    assert.equal((await call(clusters.data[0].topics.related)).kind, 'KafkaTopicList')
    assert.deepEqual((await call(`${base}/openapi.json`)).servers, [{ url: base }])
  })

test('the page and the log name the setting that is missing', async t => {
  const { page } = await openPage(t)
  const port = await startNginx(plain, BARE)
  for (const [url, advice] of [
    [`http://kafka.test:${port}/kafka/`, 'set ottla.http.path=/kafka'],
    [`http://kafka.test:${port}/a/b/console/topics`, 'set ottla.http.path=/a/b'],
    [`http://kafka.example:${port}/console/topics/seen`, 'add it to ottla.http.allowed.hosts'],
  ]) {
    await page.goto(url)
    await shows(page, advice)
    await until(`the log says: ${advice}`, () => readFileSync(plain.nodes[0].log, 'utf8').includes(advice))
  }
  const broken = await startNginx(plain, `${BARE} location ~ /records\\.js$ { return 404; }`)
  await page.goto(`http://kafka.test:${broken}/console/topics/seen`)
  await shows(page, 'scripts of this page did not load')
})

test('a page of another site changes and reads nothing', async t => {
  const { page } = await openPage(t)
  const url = `http://kafka.test:${await startNginx(plain, BARE)}/console/topics`
  await page.goto(`http://other.test:${await startNginx(plain, 'location / { return 200 "other"; }')}/`)
  const outcomes = await page.evaluate(async url => {
    const [json, body] = [{ 'content-type': 'application/json' }, '{"name":"foreign"}']
    const attempts = [
      { headers: { 'ottla-script': 'true' } },
      { method: 'POST', body, headers: { ...json, 'ottla-script': 'true' } },
      { method: 'POST', body, headers: { ...json, 'x-forwarded-host': location.host } },
      { method: 'POST', body, headers: { ...json, 'ottla-script': 'true' }, mode: 'no-cors' },
    ]
    return Promise.all(
      attempts.map(options =>
        fetch(url, options).then(
          ({ type }) => type,
          () => 'refused',
        ),
      ),
    )
  }, url)
  assert.deepEqual(outcomes, ['refused', 'refused', 'refused', 'opaque'])
  assert.doesNotMatch(await plain.ottla(['topic', 'list']), /foreign/)
})

test("an origin is the node's own if the proxy names it, and only a setting removes a path", async () => {
  const status = (cluster, path, headers) =>
    new Promise((resolve, reject) => {
      const options = {
        host: '127.0.0.1',
        port: cluster.nodes[0].http,
        path,
        headers: { host: 'kafka:9404', ...headers },
      }
      request(options, answer => resolve(answer.resume().statusCode))
        .on('error', reject)
        .end()
    })
  const from = (origin, host) => ({ origin, 'x-forwarded-host': host })
  for (const [cluster, path, headers, expected] of [
    [plain, '/console/topics', from('http://kafka.test:8080', 'kafka.test:8080'), 200],
    [plain, '/subjects', { ...from('http://kafka.test:8080', 'kafka.test'), 'x-forwarded-port': 8080 }, 200],
    [plain, '/subjects', { origin: 'http://kafka.test', forwarded: 'host="kafka.test:80"' }, 200],
    [plain, '/console/topics', from('http://kafka.test:8081', 'kafka.test:8080'), 403],
    [plain, '/subjects', { origin: 'http://other.test', 'ottla-script': 'true' }, 403],
    [plain, '/subjects', { ...from('http://other.example', 'other.example'), authorization: 'Basic YTpi' }, 403],
    [plain, '/x/subjects', { 'x-forwarded-prefix': '/x' }, 404],
    [prefixed, '/subjects', {}, 200],
    [prefixed, '/kafkasubjects', {}, 404],
  ])
    assert.equal(await status(cluster, path, headers), expected, `${path} ${JSON.stringify(headers)}`)
})
