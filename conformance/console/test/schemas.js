import assert from 'node:assert/strict'
import { HOSTILE, SHOWN_HOSTILE, consoleTest, follow, hasTexts, press, shows } from '../rig.js'

const order = (...fields) => JSON.stringify({ type: 'record', name: 'Order', doc: HOSTILE, fields })
const id = { name: 'id', type: 'long' }

consoleTest('schemas: add, try, compare, set the level, delete', async ({ page, cluster, open, check, as }) => {
  const dialog = page.getByRole('dialog')
  await open('/console/schemas')
  await press(page, 'Add schema')
  await dialog.getByLabel('Subject').fill(HOSTILE)
  await dialog.getByRole('textbox', { name: 'Schema' }).fill(order(id))
  await shows(dialog, 'It is the first version')
  await press(dialog, 'Add')
  await shows(page, 'The schema is version 1')

  await press(page, 'Try a new version')
  await shows(dialog, 'This is version 1.')
  await dialog.getByRole('textbox').fill('{')
  await dialog.getByRole('alert').filter({ hasText: /./ }).waitFor()
  await dialog.getByRole('textbox').fill(order(id, { name: 'note', type: 'string' }))
  await shows(dialog, 'READER_FIELD_MISSING_DEFAULT_VALUE')
  await check()
  await press(dialog, 'Close')

  await press(page, 'Add version')
  await dialog.getByRole('textbox').fill(order({ name: 'note', type: 'string', default: '' }))
  await shows(dialog, 'Compatible at the level BACKWARD.')
  const command = await dialog.locator('[data-command]').textContent()
  if (cluster.isSecure) await press(dialog, 'Add')
  else await cluster.shell(command).then(() => page.reload())
  await shows(page, 'Version 2 reads data of version 1.')
  await shows(page, 'Version 1 cannot read data of version 2.')
  await shows(page.locator('del'), '"id"')
  await shows(page.locator('ins'), '"note"')
  await check()

  await press(page, 'Set compatibility')
  await dialog.getByLabel('Level').selectOption('FULL')
  await press(dialog, 'Set')
  await shows(page, 'compatibility FULL')
  if (cluster.isSecure) {
    const [ann, address] = [await as('ann'), new URL(page.url())]
    assert.equal((await ann.open(address.pathname + address.search)).status(), 403)
    await ann.open('/console/schemas?q=onerror')
    await shows(ann.page, 'No subject matches')
  }
  await follow(page.locator('.crumbs'), 'Schemas')
  await page.getByRole('searchbox').fill('onerror')
  await hasTexts(page.locator('tbody td').filter({ hasNotText: /^\d+$/ }), [SHOWN_HOSTILE, 'AVRO', 'FULL'])
  await follow(page, SHOWN_HOSTILE)
  await press(page, 'Delete')
  await dialog.getByLabel('to confirm').fill(SHOWN_HOSTILE)
  await press(dialog, 'Delete')
  await shows(page, 'Deleted =1+1')
  assert.ok(!(await (await cluster.fetch('/subjects')).json()).includes(HOSTILE))
})

consoleTest('schemas: links from a topic and a record', { only: 'one' }, async ({ page, cluster, open, check }) => {
  for (const subject of ['a-linked-value', 'linked-value'])
    await cluster.fetch(`/subjects/${subject}/versions`, { schema: '"float"' })
  await cluster.ottla(['topic', 'create', 'linked', '-p', 1])
  await cluster.ottla(['produce', 'linked', '--schema=linked-value'], '1.25\n')
  await open('/console/topics/linked/records/0/0')
  await check()
  await page.getByRole('link', { name: /^linked-value, version 1$/ }).click()
  await page.waitForURL(/subject=linked-value&version=1/)
  await page.setViewportSize({ width: 360, height: 740 })
  await open('/console/topics/linked')
  const [record, button] = [page.getByText('1.25'), page.getByRole('button', { name: 'Empty topic' })]
  assert.ok((await record.boundingBox()).y < (await button.boundingBox()).y, 'on a phone, the records come first')
  await page.locator('.tabs').getByRole('link', { name: 'Schemas' }).click()
  await hasTexts(page.locator('#subjects tbody a'), ['linked-value'])
})
