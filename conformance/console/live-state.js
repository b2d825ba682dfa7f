// The page of the guide "Live state" in Chromium, behind the guide's nginx, on the first of three nodes.
// SCREENSHOTS=FOLDER saves a picture of each step.
import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { startBrowser } from './browser.js'
import { Cluster, until } from './cluster.js'
import { BARE, startNginx } from './nginx.js'

const guide = readFileSync(new URL('../../docs/guide/live-state.md', import.meta.url), 'utf8')
const PAGE = guide.match(/^```html\n(.*?)^```/ms)[1].replace('http://localhost:9404', '')

let browser, cluster, page
const faults = []
before(async () => {
  ;[browser, cluster] = await Promise.all([startBrowser(['--no-proxy-server']), Cluster.start({ count: 3 })])
  cluster.bootstrap = cluster.nodes.map(node => `127.0.0.1:${node.kafka}`).join()
  await cluster.ottla(['topic', 'create', 'stock', '-p', 2, '-r', 3, '-c', 'cleanup.policy=compact'])
  await write('tea:5\ncake:2\n')
  writeFileSync(join(cluster.dir, 'page.html'), PAGE)
  const port = await startNginx(cluster, `${BARE} location = /page.html { root ${cluster.dir}; }`)
  page = await browser.newPage({ viewport: { width: 560, height: 140 } })
  page.on('pageerror', error => faults.push(error.stack))
  await page.goto(`http://127.0.0.1:${port}/page.html`)
})
after(async () => {
  await browser.close()
  cluster.stop()
})

const write = lines => cluster.ottla(['produce', 'stock', '-K', ':', '-Z', '--no-schema'], lines)

let step = 0
/** Waits for a status. The values must be right at that moment. */
async function reaches(status, values) {
  const read = () => page.evaluate(() => ['#status', '#stock'].map(id => document.querySelector(id).textContent))
  let shown
  await until(`the page says ${status}`, async () => status.test((shown = await read())[0]))
  assert.deepEqual([JSON.parse(shown[1]), faults], [values, []])
  if (process.env.SCREENSHOTS) await page.screenshot({ path: join(process.env.SCREENSHOTS, `${++step}.png`) })
}

test('the page outlasts a restart, during which nginx answers 502', async () => {
  await reaches(/^live/, { cake: 2, tea: 5 })
  await cluster.kill(cluster.nodes[0])
  await reaches(/^connecting.*502/, { cake: 2, tea: 5 })
  await write('tea:4\ncake:\n')
  await cluster.startNode(cluster.nodes[0])
  await reaches(/^live/, { tea: 4 })
})

test('a restored topic replaces all keys', async () => {
  const backup = join(cluster.dir, 'backup')
  await cluster.ottla(['backup', 'create', backup])
  await write('milk:1\n')
  await page.getByText('milk').waitFor()
  await cluster.ottla(['topic', 'delete', 'stock'])
  await reaches(/^connecting.*stock/, { tea: 4, milk: 1 })
  await cluster.ottla(['backup', 'restore', backup, '--topic', 'stock'])
  await reaches(/^live/, { tea: 4 })
})

test('a node that is cut off from the others is not live', async () => {
  const signalOthers = signal => cluster.nodes.slice(1).forEach(node => node.process.kill(signal))
  signalOthers('SIGSTOP')
  await reaches(/^connecting.*no contact with the controller/, { tea: 4 })
  assert.equal((await cluster.fetch('/topics/stock/keys/tea')).status, 503)
  signalOthers('SIGCONT')
  await reaches(/^live/, { tea: 4 })
})

test('a silent connection is given up', async () => {
  await page.clock.install()
  await page.reload()
  await reaches(/^live/, { tea: 4 })
  cluster.nodes[0].process.kill('SIGSTOP')
  await page.clock.fastForward(30_000)
  await reaches(/^connecting.*silent/, { tea: 4 })
  cluster.nodes[0].process.kill('SIGCONT')
  await reaches(/^live/, { tea: 4 })
})
