import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { HOSTILE, SHOWN_HOSTILE, consoleTest, hasTexts, shows, until } from '../rig.js'

consoleTest('flow: a producer, its topic and a group, with rates', async ({ page, cluster, open, check, as, t }) => {
  await cluster.ottla(['topic', 'create', 'flow.a', 'flow.b', '-p', 2, '-r', 1])
  await cluster.ottla(['group', 'seek', 'flow.readers', '-t', 'flow.a', '--to', 0])
  await cluster.ottla(['group', 'seek', 'flow.others', '-t', 'flow.b', '--to', 0])
  const producer = cluster.kafka(HOSTILE).producer()
  await producer.connect()
  let isWriting = true
  const writing = (async () => {
    for (; isWriting; await sleep(100))
      await producer.send({ topic: 'flow.a', messages: [0, 1].map(partition => ({ partition, value: 'x' })) })
    await producer.disconnect()
  })()
  t.after(() => ((isWriting = false), writing))

  await open('/console/flow?q=flow.')
  const column = name => page.getByRole('list', { name }).locator('b')
  await hasTexts(column('Producers'), [SHOWN_HOSTILE])
  await hasTexts(column('Topics'), ['flow.a', 'flow.b'])
  await hasTexts(column('Groups'), ['flow.readers', 'flow.others'])
  const writer = async (headers = {}) => {
    const { table } = await (await cluster.fetch('/console/flow?q=flow.a&format=json', undefined, headers)).json()
    return table.rows.find(row => !row.is_group && row.records > 0)
  }
  const { name, user, records } = await until('the producer has a rate', writer)
  assert.deepEqual([name, user, records < 25], [HOSTILE, cluster.isSecure ? 'admin' : null, true])
  await page.getByRole('list', { name: 'Producers' }).getByRole('link').hover()
  await hasTexts(page.locator('li.dim b'), ['flow.b', 'flow.others'])
  await page.mouse.move(0, 0)
  await page.emulateMedia({ reducedMotion: 'reduce' })
  await check()
  await page.getByRole('searchbox').fill('flow.readers')
  await hasTexts(page.locator('.flow b'), [SHOWN_HOSTILE, 'flow.a', 'flow.readers'])

  if (!cluster.isSecure) return
  const bob = await as('bob')
  await bob.open('/console/flow?q=flow.')
  await shows(bob.page, 'Nothing matches')
  await cluster.ottla(['acl', 'allow', 'bob', '--operation', 'describe', '--topic', 'flow.a'])
  const seen = await until('bob sees the rate', () => writer({ authorization: `Basic ${btoa('bob:secret')}` }))
  assert.deepEqual([seen.name, seen.user], [null, null])
})
