import assert from 'node:assert/strict'
import { HOSTILE, SHOWN_HOSTILE, consoleTest, follow, hasTexts, press, shows } from '../rig.js'

const part = (page, name) => page.getByRole('region', { name, exact: true })

consoleTest('cluster: nodes, disks and the quorum', async ({ page, cluster, open, check }) => {
  await open('/console/cluster')
  await hasTexts(part(page, 'Nodes').locator('.badge'), cluster.isSecure ? ['up', 'up', 'down'] : ['up'])
  await shows(part(page, 'Disks'), 'data-1')
  await shows(part(page, 'Metadata quorum'), 'leader')
  await shows(page, cluster.isSecure ? 'nodes are down: 3' : 'All replicas of the topics that you may describe')
  await check()
})

consoleTest('cluster: a broker, and a change of its setting', async ({ page, cluster, open, check }) => {
  const { id, kafka } = cluster.nodes[cluster.isSecure ? 1 : 0]
  await cluster.ottla(['topic', 'create', 'hosted', '-p', 1])
  await open('/console/cluster')
  await follow(part(page, 'Nodes'), `Broker ${id}`)
  await shows(part(page, 'Listeners'), `127.0.0.1:${kafka}`)
  await shows(part(page, 'Disks'), `data-${id}`)
  await page.getByRole('searchbox').fill('hosted')
  await hasTexts(part(page, 'Partitions').getByRole('link').filter({ hasText: 'hosted' }), ['hosted'])
  await check()
  await follow(page, 'Settings')
  await page.getByRole('searchbox').fill('log.cleaner.backoff.ms')
  await press(page, 'Edit log.cleaner.backoff.ms')
  await page.getByRole('dialog').getByRole('textbox').fill('20s')
  await press(page, 'Save')
  await hasTexts(part(page, 'Settings').locator('.badge'), ['broker'])
  assert.match(await cluster.ottla(['config', 'get', 'log.cleaner.backoff.ms', '--broker', id]), /20000/)
  await check()
  await press(page, 'Reset log.cleaner.backoff.ms')
  await press(page.getByRole('dialog'), 'Reset')
  await hasTexts(part(page, 'Settings').locator('.badge'), [])
  await open('/console/brokers/3')
  await shows(page, cluster.isSecure ? 'broker 3 does not answer' : 'has no broker "3"')
})

consoleTest('cluster: the balancer', { only: 'one' }, async ({ page, cluster, open, check }) => {
  await cluster.ottla(['config', 'set', 'ottla.balance.interval.ms=200'])
  await open('/console/cluster')
  await page.getByRole('link', { name: "The balancer's moves" }).click()
  await shows(page, 'The balancer only advises.')
  await shows(page, 'No move is planned or under way.')
  await check()
  await cluster.ottla(['config', 'unset', 'ottla.balance.interval.ms'])
})

// kafkajs begins no transaction while any partition lacks a leader.
consoleTest('cluster: an open transaction', { only: 'one' }, async ({ page, cluster, open, check, t }) => {
  await cluster.ottla(['topic', 'create', 'open', '-r', 1])
  const producer = cluster.kafka().producer({ transactionalId: HOSTILE, transactionTimeout: 600_000 })
  t.after(() => producer.disconnect())
  await producer.connect()
  await (await producer.transaction()).send({ topic: 'open', messages: [{ value: 'x' }] })
  await open('/console/cluster')
  await shows(part(page, 'Open transactions'), SHOWN_HOSTILE)
  await check()
  await press(page, `Abort ${SHOWN_HOSTILE}`)
  await page.getByLabel('to confirm').fill(SHOWN_HOSTILE)
  await press(page.getByRole('dialog'), 'Abort')
  await shows(page, 'No transaction that you may describe is open.')
  assert.doesNotMatch(await cluster.ottla(['txn', 'describe', HOSTILE]), /Ongoing/)
})

consoleTest('cluster: replicas out of sync, and a move', { only: 'three' }, async ({ page, cluster, open, as }) => {
  await cluster.ottla(['topic', 'create', 'moving', '-r', 1])
  await cluster.ottla(['produce', 'moving'], `${'x'.repeat(500_000)}\n`.repeat(12))
  // The throttle keeps this move from ending.
  const plan = JSON.stringify({ version: 1, partitions: [{ topic: 'moving', partition: 0, replicas: [1, 2] }] })
  const connection = ['--bootstrap-server', cluster.bootstrap, '--command-config', cluster.clientFile]
  await cluster.ottla(
    [
      'kafka-reassign-partitions',
      ...connection,
      '--reassignment-json-file',
      '/dev/stdin',
      '--execute',
      '--throttle',
      1,
    ],
    plan,
  )
  await open('/console/cluster')
  await shows(part(page, 'Moves').getByRole('row', { name: 'moving / 0' }).locator('.badge.info'), /^[12]$/)
  const rows = topic => part(page, 'Replicas out of sync').getByRole('row').filter({ hasText: topic })
  await hasTexts(rows('spread').locator('.badge.bad'), ['3', '3', '3'])
  await shows(rows('lonely'), 'none')
  await press(page, 'Elect preferred leaders')
  await press(page, 'Elect')
  await shows(page, /^Elected \d+ leaders?\. The preferred replica of/)
  assert.equal((await (await as('ann')).open('/console/cluster')).status(), 403)
  await cluster.ottla(['topic', 'delete', 'moving'])
})
