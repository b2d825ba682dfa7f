import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { Cluster, consoleTest, follow, hasTexts, shows } from '../rig.js'

const CHANGES = /^(Send|Delete|Create|Edit|Add)/

consoleTest('rights: a user sees and does what the ACLs allow', { only: 'three' }, async ({ cluster, as }) => {
  assert.equal((await fetch(`${cluster.url}/console/topics`)).status, 401)
  await cluster.ottla(['topic', 'create', 'ann.own', 'ann.seen', 'ann.secret'])
  await cluster.ottla(['produce', 'ann.own'], 'first\nsecond')
  await cluster.ottla(['consume', 'ann.own', '-g', 'secret', '-n', 1])
  await cluster.ottla(['acl', 'allow', 'ann', '--topic', 'ann.own', '--operation', 'read'])
  await cluster.ottla(['acl', 'allow', 'ann', '--topic', 'ann.seen', '--operation', 'describe'])
  const { page, open } = await as('ann')
  await open('/console/topics?q=ann.')
  await hasTexts(page.locator('tbody a'), ['ann.own', 'ann.seen'])
  for (const path of ['', 'topics', 'topics/ann.own/groups', 'topics/ann.own/settings', 'topics/ann.own/records/0/0']) {
    await open(`/console/${path}`)
    assert.doesNotMatch(await page.content(), /secret|lonely|retention\.ms/, path)
    assert.equal(await page.getByRole('button', { name: CHANGES }).count(), 0, path)
  }
  await open('/console/topics/ann.seen')
  await shows(page, 'you need the right READ')
  for (const path of ['ann.secret', 'ann.none', 'ann.seen/records/0/0'])
    assert.equal((await open(`/console/topics/${path}`)).status(), 403, path)
  const authorization = `Basic ${btoa('ann:secret')}`
  for (const path of [
    '',
    '/ann.own/send',
    '/ann.own/delete',
    '/ann.own/settings',
    '/ann.own/partitions',
    '/ann.seen/records',
  ])
    assert.equal((await cluster.fetch(`/console/topics${path}`, { name: 'x' }, { authorization })).status, 403, path)
  assert.equal(
    (await cluster.fetch('/console/topics/ann.seen/download?format=csv', null, { authorization })).status,
    403,
  )

  await open('/console/topics/ann.own')
  await shows(page, 'Live')
  await cluster.ottla(['acl', 'deny', 'ann', '--topic', 'ann.own', '--operation', 'read'])
  await shows(page.locator('#notice'), /may not read/i)
})

consoleTest('rights: another site may link to a page, and do nothing else', { only: 'one' }, async rig => {
  const { page, cluster } = rig
  const html = `<a href="${cluster.url}/console/topics">link</a>
    <form method="post" enctype="text/plain" action="${cluster.url}/console/topics">
    <input name='{"name":"forged","x":"' value='"}'><button>post</button></form>`
  const site = createServer((_, answer) => answer.setHeader('content-type', 'text/html').end(html))
  await once(site.listen(0, '127.0.0.1'), 'listening')
  rig.t.after(() => site.close().closeAllConnections())
  await page.goto(`http://127.0.0.1:${site.address().port}`)
  await follow(page, 'link')
  await shows(page, 'Create topic')
  await page.goBack()
  await page.getByText('post').click()
  await shows(page, 'may not call this node')
  const plain = await cluster.fetch('/console/topics', { name: 'forged' }, { 'content-type': 'text/plain' })
  assert.equal(plain.status, 415)
  assert.match(plain.headers.get('content-security-policy'), /^default-src 'self';.* frame-ancestors 'none'/)
  assert.doesNotMatch(await cluster.ottla(['topic', 'list']), /forged/)
})

consoleTest('rights: a read-only console without downloads, and its node’s end', { only: 'one' }, async ({ as, t }) => {
  const settings = { 'ottla.console.read.only': true, 'ottla.console.downloads.enable': false }
  const cluster = await Cluster.start({ settings })
  t.after(() => cluster.stop())
  await cluster.ottla(['produce', 'kept'], 'one')
  assert.equal((await cluster.fetch('/console/topics/kept/delete', { confirm: 'kept' })).status, 403)
  for (const path of ['download?format=json', 'records/0/0/value'])
    assert.equal((await cluster.fetch(`/console/topics/kept/${path}`)).status, 403)
  const { page, open } = await as('admin', { url: cluster.url })
  for (const path of ['', '/kept/settings', '/kept/partitions', '/kept/records/0/0', '/kept']) {
    await open(`/console/topics${path}`)
    await shows(page, 'read-only')
    assert.equal(
      await page
        .getByRole('button', { name: CHANGES })
        .or(page.getByText(/^(Download|Save)$/))
        .count(),
      0,
    )
  }
  await shows(page, 'Live')
  await cluster.kill(cluster.nodes[0])
  await shows(page, 'This page is out of date: the node does not answer.')
  await cluster.startNode(cluster.nodes[0], settings)
  await cluster.ottla(['produce', 'kept'], 'two')
  await hasTexts(page.locator('td.value'), ['two', 'one'])
  await page.locator('#stale').waitFor({ state: 'hidden' })
})
