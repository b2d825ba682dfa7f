import { readFileSync } from 'node:fs'
import { consoleTest, HOSTILE, SHOWN_HOSTILE, shows, until } from '../rig.js'

/** The machine's own disk may be short of space. */
const WELL = /^The cluster is healthy|^1 disk is nearly full/

consoleTest('overview: an empty cluster shows how to send a record', { only: 'one' }, async rig => {
  const { page, cluster, open, check } = rig
  await until('the banner names the console', () =>
    readFileSync(cluster.nodes[0].log, 'utf8').includes(`\n  console     ${cluster.url}\n`),
  )
  await open('/')
  await shows(page, WELL)
  for (const code of ['kafkajs', 'confluent_kafka', 'KafkaProducer', 'ClientOptions']) await shows(page, code)
  await check()
  await cluster.shell(await page.getByText('echo hello').textContent())
  await shows(page, 'Busiest topics')
})

consoleTest('overview: health, traffic and the worst lag', async ({ page, cluster, open, check }) => {
  const hourAgo = JSON.stringify({ value: 'old', timestamp: Date.now() - 3_600_000 })
  await cluster.ottla(['produce', 'waiting', '-i', 'jsonl', '--keep-timestamp'], `${hourAgo}\n`.repeat(3))
  await cluster.ottla(['consume', 'waiting', '-g', HOSTILE, '-n', 1])
  await open('/console/')
  await shows(page, cluster.isSecure ? '1 partition has no leader.' : WELL)
  await shows(page.getByRole('row').filter({ hasText: SHOWN_HOSTILE }), /^6\d(\.\d)? min$/)
  await shows(page.locator('figure', { hasText: 'Furthest behind' }).locator('.legend'), /^6\d(\.\d)? min$/)
  await until('each plot has a point above zero', async () => {
    const { plots } = await (await cluster.fetch('/console/?format=json')).json()
    return plots.every(({ lines }) => lines[0].points.some(([, value]) => value > 0))
  })
  await page.getByRole('img', { name: /^Furthest behind/ }).hover()
  await shows(page.locator('.tip'), /\d\d:\d\d:\d\d UTC/)
  await check()
})
