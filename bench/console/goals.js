// Measures the console's goals on one node, in Chromium. It reads /proc, so it needs Linux.
//   npm ci --prefix conformance/console
//   OTTLA=target/release/ottla node bench/console/goals.js [--topics N] [--gigabytes N] [--idle-seconds N] [PART…]
// The parts are idle, live, large and many; by default all run. The data goes to TMPDIR.
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { startBrowser } from '../../conformance/console/browser.js'
import { Cluster, until } from '../../conformance/console/cluster.js'

const number = value => ({ type: 'string', default: String(value) })
const options = { topics: number(10_000), gigabytes: number(10), 'idle-seconds': number(120) }
const { values: flags, positionals } = parseArgs({ options, allowPositionals: true })
const PAGES = [
  '',
  'topics',
  'topics?sort=-lag',
  'topics/t0',
  'topics/t0/groups',
  'groups',
  'flow',
  'schemas',
  'cluster',
  'access',
]

const median = numbers => numbers.toSorted((a, b) => a - b)[Math.floor(numbers.length / 2)]
const ms = millis => `${millis.toFixed(0)} ms`
let missed = 0

function report(measure, goal, measured, isMet) {
  missed += isMet === false ? 1 : 0
  console.log(`| ${measure} | ${goal} | ${measured} | ${isMet === undefined ? '' : isMet ? 'met' : 'MISSED'} |`)
}

/** The processor time of a node's threads whose names fit, in milliseconds. */
function cpuMs({ nodes: [{ process: node }] }, name = /./) {
  const threads = readdirSync(`/proc/${node.pid}/task`).map(id => `/proc/${node.pid}/task/${id}`)
  const chosen = threads.filter(thread => name.test(readFileSync(`${thread}/comm`, 'utf8')))
  return chosen.reduce((sum, thread) => sum + parseInt(readFileSync(`${thread}/schedstat`, 'utf8')) / 1e6, 0)
}

const residentMib = ({ nodes: [node] }) =>
  readFileSync(`/proc/${node.process.pid}/status`, 'utf8').match(/VmRSS:\s+(\d+)/)[1] / 1024

/** Times from the begin of a navigation until the scripts have run and `selector` is there. The first is without a cache. */
async function loads(cluster, path, selector = 'h1') {
  const [page, times] = [await browser.newPage(), []]
  await page.goto(`${cluster.url}/healthz`)
  for (let round = 0; round < 5; round++) {
    const answer = await page.goto(`${cluster.url}/console/${path}`)
    if (!answer.ok()) throw new Error(`${path} has status ${answer.status()}`)
    const [loaded, isThere] = await page.evaluate(
      selector => [
        performance.getEntriesByType('navigation')[0].domContentLoadedEventEnd,
        !!document.querySelector(selector),
      ],
      selector,
    )
    times.push(
      isThere ? loaded : await page.waitForSelector(selector).then(() => page.evaluate(() => performance.now())),
    )
    await sleep(400)
  }
  await page.close()
  return times
}

async function idle() {
  const clusters = []
  for (const enable of [true, false]) {
    const cluster = await Cluster.start({ settings: { 'ottla.console.enable': enable } })
    await cluster.ottla(['produce', 't'], 'a\nb')
    await cluster.ottla(['consume', 't', '-g', 'g', '-n', 1])
    clusters.push(cluster)
  }
  const before = clusters.map(cluster => cpuMs(cluster))
  await sleep(flags['idle-seconds'] * 1000)
  const [on, off] = clusters.map((cluster, at) => (cpuMs(cluster) - before[at]) / flags['idle-seconds'] / 10)
  const more = residentMib(clusters[0]) - residentMib(clusters[1])
  report('memory while nobody looks', '2 MiB more', `${more.toFixed(2)} MiB more`, more <= 2)
  report(
    'CPU while nobody looks',
    'not measurable',
    `${on.toFixed(3)} % of a core, ${off.toFixed(3)} % without`,
    on - off < 0.05,
  )
  for (const cluster of clusters) cluster.stop()
}

async function live() {
  const [cluster, page] = [await Cluster.start(), await browser.newPage()]
  await cluster.ottla(['topic', 'create', 't', '-p', 6])
  await cluster.ottla(['produce', 't'], 'first')
  await page.goto(`${cluster.url}/console/`)
  const sizes = await page.evaluate(() => performance.getEntries().map(entry => entry.transferSize ?? 0))
  const kb = sizes.reduce((sum, size) => sum + size) / 1000
  report('first page, compressed', '100 kB', `${kb.toFixed(1)} kB`, kb <= 100)
  await page.goto(`${cluster.url}/console/topics/t`)
  await page.getByText('Live', { exact: true }).waitFor()
  await page.evaluate(() => {
    const note = () => requestAnimationFrame(() => window.painted.push(Date.now()))
    window.painted = []
    new MutationObserver(note).observe(document.querySelector('tbody'), { childList: true })
  })
  const [producer, acknowledged] = [cluster.kafka().producer(), []]
  await producer.connect()
  for (let count = 0; count < 40; count++) {
    await producer.send({ topic: 't', messages: [{ value: `n${count}` }] })
    acknowledged.push(Date.now())
    await sleep(150 + Math.random() * 200)
    await until('the record is shown', () => page.evaluate(count => window.painted.length > count, count))
  }
  const times = (await page.evaluate(() => window.painted)).map((at, count) => at - acknowledged[count])
  report(
    'acknowledgement to screen',
    '100 ms',
    `median ${ms(median(times))}, worst ${ms(Math.max(...times))}`,
    median(times) <= 100,
  )
  await Promise.all([producer.disconnect(), page.close()])
  cluster.stop()
}

async function large() {
  const [cluster, bytes] = [await Cluster.start(), flags.gigabytes * 1e9]
  await cluster.ottla(['topic', 'create', 'large', 'beside', '-p', 12])
  await cluster.ottla(['perf', 'produce', 'large', '-n', Math.round(bytes / 1000), '--record-bytes', 1000])
  const times = await loads(cluster, 'topics/large', 'tr[data-offset]:nth-child(50)')
  report(
    `newest 50 of ${flags.gigabytes} GB`,
    '200 ms',
    `median ${ms(median(times))}, first ${ms(times[0])}`,
    median(times) <= 200,
  )
  async function search() {
    const path = '/console/topics/large?q=no+such+text'
    const { places } = await (await cluster.fetch(`${path}&format=json`)).json()
    const lines = await (await cluster.fetch(path.replace('?', '/records?'), { next: places.next })).text()
    const last = JSON.parse(lines.trim().split('\n').at(-1))
    if (last.left !== 0 || last.notice) throw new Error(`the search has not ended: ${JSON.stringify(last)}`)
  }
  const [began, used] = [performance.now(), cpuMs(cluster)]
  await search()
  const [byClock, byCpu] = [performance.now() - began, cpuMs(cluster) - used].map(millis => bytes / millis / 1000)
  report(
    'search',
    '300 MB/s on one core',
    `${byClock.toFixed(0)} MB/s; ${byCpu.toFixed(0)} MB a second of CPU`,
    Math.min(byClock, byCpu) >= 300,
  )
  const p99 = async () =>
    JSON.parse(await cluster.ottla(['perf', 'produce', 'beside', '-s', 10, '-r', 2000, '-o', 'json'])).latency_ms.p99
  const alone = await p99()
  let beside
  const measuring = p99().then(millis => (beside = millis))
  while (beside === undefined) await Promise.race([search().catch(error => beside ?? Promise.reject(error)), measuring])
  report(
    'produce p99 beside a search',
    'at most doubled',
    `${alone} ms alone, ${beside} ms beside`,
    beside <= 2 * alone,
  )
  cluster.stop()
}

/** Group N commits offset 0 in the ten partitions of topic N, by OffsetCommit v2. */
async function commitAll(cluster, count) {
  const int = (value, size) =>
    Buffer.from(
      BigInt.asUintN(size * 8, BigInt(value))
        .toString(16)
        .padStart(size * 2, '0'),
      'hex',
    )
  const text = value => Buffer.concat([int(value.length, 2), Buffer.from(value)])
  const partitions = Array.from({ length: 10 }, (_, index) => [int(index, 4), int(0, 8), text('')]).flat()
  const socket = connect(cluster.nodes[0].kafka, '127.0.0.1')
  await once(socket, 'connect')
  socket.resume()
  for (let at = 0; at < count; at++) {
    const head = [int(8, 2), int(2, 2), int(at, 4), text('bench'), text(`g${at}`), int(-1, 4), text(''), int(-1, 8)]
    const body = Buffer.concat([...head, int(1, 4), text(`t${at}`), int(10, 4), ...partitions])
    socket.write(Buffer.concat([int(body.length, 4), body]))
  }
  await until(
    'all groups exist',
    async () => (await (await cluster.fetch('/console/?format=json')).json()).groups >= count,
  )
  socket.destroy()
}

async function many() {
  const [cluster, count] = [await Cluster.start(), Number(flags.topics)]
  const names = Array.from({ length: count }, (_, at) => `t${at}`)
  for (let at = 0; at < count; at += 500)
    await cluster.ottla(['topic', 'create', ...names.slice(at, at + 500), '-p', 10])
  await cluster.ottla(['produce', 't0'], 'a\nb')
  await cluster.ottla(['consume', 't0', '-g', 'g0', '-n', 1])
  await commitAll(cluster, count)
  // The node drops its numbers after half a minute, so the first page has to wait for new ones.
  await sleep(35_000)
  const used = cpuMs(cluster, /^ottla-console/)
  await sleep(flags['idle-seconds'] * 1000)
  const percent = (cpuMs(cluster, /^ottla-console/) - used) / flags['idle-seconds'] / 10
  report(
    `CPU while nobody looks, ${count} topics and groups`,
    'not measurable',
    `${percent.toFixed(3)} % of a core`,
    percent < 0.1,
  )
  for (const path of PAGES) {
    const measure = `/console/${path} with ${count} topics and groups`
    await loads(cluster, path).then(
      times => report(measure, '300 ms', `median ${ms(median(times))}, first ${ms(times[0])}`, median(times) <= 300),
      error => report(measure, '300 ms', error.message, false),
    )
  }
  cluster.stop()
}

const parts = { idle, live, large, many }
const browser = await startBrowser()
console.log('| measure | goal | measured | |\n|--|--|--|--|')
for (const name of positionals.length > 0 ? positionals : Object.keys(parts)) await parts[name]()
await browser.close()
process.exit(missed > 0 ? 1 : 0)
