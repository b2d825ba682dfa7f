import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { consoleTest, follow, hasTexts, press, shows } from '../rig.js'

const values = page => page.locator('td.value')
const file = (name, buffer) => ({ name, mimeType: 'text/csv', buffer })
const utf16 = text => Buffer.from(`\ufeff${text}`, 'utf16le')

consoleTest('tables: load, filter, download, empty', { only: 'one' }, async ({ page, cluster, open, check }) => {
  await cluster.ottla(['topic', 'create', 'sheet'])
  await open('/console/topics/sheet')
  await press(page, 'Load table')
  const chooser = page.getByLabel('Choose CSV or JSON')
  await chooser.setInputFiles(file('bad.csv', Buffer.from('a,b\n1,2\n3')))
  await shows(page, 'row 3: it has 1 cell, but the header has 2; “Short rows” takes')
  await chooser.setInputFiles(file('s.csv', utf16('Orders\r\n\r\ncity;total\r\nKöln;120,5\r\nKöln;\r\nBonn;300\r\n')))
  await page.getByLabel('Decimal mark').selectOption('comma')
  await shows(page, 'cat s.csv | ottla produce sheet --input csv --decimal comma')
  await shows(page, 'columns city (text), total (number)')
  await shows(page, 'The file has 3 records.')
  await check()
  await press(page, 'Load')
  await shows(page, 'Sent 3 records.')

  const ask = async filter => {
    await page.getByLabel('Where').fill(filter)
    await Promise.all([page.waitForEvent('load'), press(page, 'Show')])
  }
  await ask('value.city = "Köln"')
  await shows(page, 'column 12: write == to compare')
  await ask('value.city == "Köln" && value.total > 100')
  await hasTexts(values(page), ['{"city":"Köln","total":120.5}'])
  await cluster.ottla(['produce', 'sheet'], '{"total":1}\n{"city":"K\\u00f6ln","total":101}')
  await shows(page, 'A field of the filter is missing in 2 records.')
  await page.getByText('Download', { exact: true }).click()
  const [saved] = await Promise.all([page.waitForEvent('download'), follow(page, 'CSV, decoded')])
  const rows = readFileSync(await saved.path(), 'utf8').trimEnd()
  assert.ok(rows.startsWith('\ufeffpartition,'))
  assert.deepEqual(
    rows.split('\r\n').map(row => row.split(',').slice(-2).join()),
    ['value.city,value.total', '"Köln",120.5', '"Köln",101'],
  )

  await page.getByLabel('Columns', { exact: true }).fill('total, city, absent')
  await ask('value.total > 200')
  await hasTexts(page.locator('td.field'), ['300', 'Bonn', '–'])
  await check()

  await press(page, 'Empty topic')
  await page.getByLabel('to remove the records').fill('sheet')
  await press(page, 'Empty')
  await shows(page, 'No records yet')
})

consoleTest('tables: the lines of a file in UTF-16', { only: 'one' }, async ({ page, cluster, open }) => {
  await cluster.ottla(['topic', 'create', 'wide'])
  await open('/console/topics/wide')
  await press(page, 'Send record')
  await page.getByLabel('Load a file').setInputFiles(file('f', utf16('Zoë\r\nBob\r\n')))
  await shows(page, 'value_base64')
  await page.getByLabel('One record for each line').check()
  await shows(page, "printf '%s\\n' 'Zoë' Bob | ottla produce wide")
  await press(page, 'Send')
  await hasTexts(values(page), ['Bob', 'Zoë'])
})
