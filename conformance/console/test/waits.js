import assert from 'node:assert/strict'
import { consoleTest, shows, until } from '../rig.js'

consoleTest('waits: a quota is the longest wait, on the page and in the command', async rig => {
  const { page, cluster, open, check, as, t } = rig
  await cluster.ottla(['topic', 'create', 'throttled', '-r', 1])
  await cluster.ottla(['quota', 'set', '--for-client', 'throttled', 'producer_byte_rate=1000'])
  t.after(() => cluster.ottla(['quota', 'delete', '--for-client', 'throttled']))
  await open('/console/waits')
  const config = ['--command-config', cluster.clientFile, '--command-property', 'client.id=throttled']
  const producing = [
    'kafka-console-producer',
    '--bootstrap-server',
    cluster.bootstrap,
    '--topic',
    'throttled',
    ...config,
  ]
  // The second record waits for minutes, and ends with the cluster.
  cluster.ottla(producing, `${'x'.repeat(200_000)}\n`.repeat(2)).catch(() => {})
  const longest = page.getByRole('region', { name: 'Produce' }).locator('tbody tr').first()
  await shows(longest, 'ottla quota list')
  await check()
  if (cluster.isSecure) return assert.equal((await (await as('ann')).open('/console/waits')).status(), 403)
  await until('the command names the quota', async () =>
    /^WAIT .*\nquota +1 /m.test(await cluster.ottla(['cluster', 'why-slow', '--seconds', 0.3])),
  )
})
