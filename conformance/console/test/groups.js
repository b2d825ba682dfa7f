import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { HOSTILE, SHOWN_HOSTILE, consoleTest, follow, hasTexts, press, shows } from '../rig.js'

/** Ten records: one five days old, the others three. */
async function fill(cluster, topic) {
  await cluster.ottla(['topic', 'create', topic, '-r', 1])
  const ages = [5, ...Array(9).fill(3)].map(days => Date.now() - days * 86_400_000)
  const producer = cluster.kafka().producer()
  await producer.connect()
  await producer.send({ topic, messages: ages.map(time => ({ value: 'x', timestamp: String(time) })) })
  await producer.disconnect()
}

const seek = (cluster, group, topic, to) => cluster.ottla(['group', 'seek', group, '-t', topic, '--to', to])
const committed = async (cluster, group) =>
  JSON.parse(await cluster.ottla(['group', 'describe', group, '-o', 'json'])).partitions.map(one => one.committed)

consoleTest('groups: the worst first, a reset after its preview, a delete', async ({ page, cluster, open, check }) => {
  const odd = `lag.${HOSTILE}\r\n`
  await fill(cluster, 'lag.a')
  await Promise.all(
    Object.entries({ 'lag.done': 10, 'lag.late': 7, [odd]: 0 }).map(([group, to]) => seek(cluster, group, 'lag.a', to)),
  )
  await open('/console/groups?q=lag.')
  const shown = `lag.${SHOWN_HOSTILE}\\r\\n`
  await hasTexts(page.locator('tbody td:first-child'), [shown, 'lag.late', 'lag.done'])
  await hasTexts(page.locator('tbody td:nth-last-child(-n+2)'), ['10', '5 d', '3', '3 d', '0', '0 s'])
  await check()

  await follow(page, shown)
  await press(page, 'Reset offsets')
  await page.getByLabel('Move to').selectOption('before')
  await page.getByLabel('Records in each partition').fill('4')
  await shows(page, 'reads 0 records again and skips 6')
  await check()
  assert.deepEqual(await committed(cluster, odd), [0])
  const command = await page.locator('dialog[open] [data-command]').textContent()
  await page.keyboard.press('Enter')
  await shows(page, 'Reset the offsets of 1 partition.')
  assert.deepEqual(await committed(cluster, odd), [6])
  await seek(cluster, odd, 'lag.a', 0)
  await cluster.shell(command)
  assert.deepEqual(await committed(cluster, odd), [6])

  await press(page, 'Delete')
  await press(page.getByRole('dialog'), 'Delete')
  await shows(page, 'type the exact name')
  await page.getByRole('dialog').getByLabel('to confirm').fill(shown)
  await page.keyboard.press('Enter')
  await shows(page, 'Deleted the group')
  await page.getByRole('searchbox').fill('lag.')
  await hasTexts(page.locator('tbody td:first-child'), ['lag.late', 'lag.done'])
  await open('/console/group?id=nobody')
  await shows(page, 'there is no group nobody')
})

consoleTest('groups: members, and a group that stands still', async ({ page, cluster, open, check, t }) => {
  await fill(cluster, 'still')
  await seek(cluster, 'still', 'still', 5)
  const consumer = cluster.kafka(HOSTILE).consumer({ groupId: 'still', maxWaitTimeInMs: 100 })
  t.after(() => consumer.disconnect())
  await consumer.subscribe({ topic: 'still' })
  await consumer.run({ autoCommit: false, eachMessage: async () => {} })
  await open('/console/group?id=still')
  await shows(page.getByRole('region', { name: 'Members' }), SHOWN_HOSTILE)
  await check()
  await press(page, 'Reset offsets')
  await shows(page, 'The group has 1 member.')
  await press(page, 'Reset')
  await shows(page.getByRole('alert'), 'stop the members')
  await page.keyboard.press('Escape')
  await shows(page, 'Trend: stalled')
})

consoleTest(
  'groups: a queue without members falls behind, and removed records stay visible',
  { only: 'one' },
  async ({ page, cluster, open, check }) => {
    await fill(cluster, 'left')
    await cluster.ottla(['queue', 'work', 'left', '-g', 'left.jobs', '-n', 1, '--', 'true'])
    await seek(cluster, 'left.late', 'left', 1)
    const admin = cluster.kafka().admin()
    await admin.connect()
    await admin.fetchTopicOffsets('left')
    await admin.deleteTopicRecords({ topic: 'left', partitions: [{ partition: 0, offset: '4' }] })
    await admin.disconnect()
    await seek(cluster, 'left.late', 'left', 10)
    await open('/console/groups?q=left.')
    await hasTexts(page.locator('tbody td:first-child .badge.warn'), ['3 removed unread', '3 removed unread'])
    await shows(page.locator('tbody .trend.warn'), 'stalled')
    await check()
    await follow(page, 'left.late')
    await shows(page, 'before the group had read them: 3.')
    await check()
  },
)

consoleTest('groups: a user sees and does only what the ACLs allow', { only: 'three' }, async ({ cluster, as }) => {
  await Promise.all(['hers', 'hidden'].map(topic => fill(cluster, topic)))
  await seek(cluster, 'ann.g', 'hers', 8)
  await Promise.all(['ann.g', 'theirs'].map(group => seek(cluster, group, 'hidden', 0)))
  await cluster.ottla(['acl', 'allow', 'ann', '--operation', 'describe', '--group', 'ann.g', '--topic', 'hers'])
  const { page, open } = await as('ann')
  await open('/console/groups')
  await hasTexts(page.locator('tbody td:is(:first-child, :nth-last-child(2))'), ['ann.g', '2'])
  for (const path of ['groups?', 'flow?', 'group?id=ann.g&'])
    for (const format of ['html', 'json']) {
      const text = await (await open(`/console/${path}format=${format}`)).text()
      assert.match(text, /hers/)
      assert.doesNotMatch(text, /topics\/hidden|"hidden",|theirs|data-open/)
    }
  assert.equal((await open('/console/group?id=theirs')).status(), 403)
  const authorization = `Basic ${btoa('ann:secret')}`
  const form = { group: 'ann.g', to: 'beginning', confirm: 'ann.g' }
  for (const action of ['reset', 'delete'])
    assert.equal((await cluster.fetch(`/console/group/${action}`, form, { authorization })).status, 403)
  assert.deepEqual(await committed(cluster, 'ann.g'), [8, 0])
})

consoleTest(
  'groups: a share group with held and rejected records',
  { only: 'one' },
  async ({ page, cluster, open, check, t }) => {
    await fill(cluster, 'jobs')
    const work = ['queue', 'work', 'jobs', '-g', 'workers', '--from', 'beginning']
    await cluster.ottla([...work, '-n', 1, '--', 'true'])
    // Each command holds its record until the test ends.
    const flag = cluster.write('holding', {})
    const script = '[ "$OTTLA_QUEUE_OFFSET" = 1 ] && exit 65; while [ -e "$0" ]; do sleep 0.2; done'
    const working = cluster.ottla([...work, '-n', 3, '-j', 2, '--', 'sh', '-c', script, flag])
    t.after(() => (rmSync(flag), working))
    await open('/console/groups?q=workers')
    await shows(page.getByRole('table'), 'share')
    await follow(page, 'workers')
    const number = name => page.locator('.stats div').filter({ hasText: name }).locator('dd')
    await hasTexts(number('Given up'), ['1'])
    await hasTexts(number('Held by workers'), ['2'])
    await hasTexts(number('Unread records'), ['8'])
    await check()
  },
)
