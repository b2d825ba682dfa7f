import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { consoleTest, follow, hasTexts, HOSTILE, press, shows, until } from '../rig.js'

const NOON = Date.parse('2026-01-31T12:00:00Z')
const values = page => page.locator('td.value')
const numbers = (from, to) => Array.from({ length: Math.abs(to - from) + 1 }, (_, at) => from + (to < from ? -at : at))
const named = (from, to) => numbers(from, to).map(number => `n${number}`)

/** Sends records as `ottla produce -i jsonl` takes them. */
function send(cluster, topic, records, ...flags) {
  const lines = records.map(record => JSON.stringify(record)).join('\n')
  return cluster.ottla(['produce', topic, '-i', 'jsonl', ...flags], lines)
}

/** Noon is long past, so the usual retention would delete the records at its next check. */
const createNumbered = (cluster, topic) => cluster.ottla(['topic', 'create', topic, '-p', 3, '-c', 'retention.ms=-1'])

/** Record N has the time of N seconds after noon, and is in partition N % 3. */
const sendNumbered = (cluster, topic, from, to, more = () => ({})) => {
  const record = n => ({ partition: n % 3, timestamp: NOON + n * 1000, value: `n${n}`, ...more(n) })
  return send(cluster, topic, numbers(from, to).map(record), '--keep-partition', '--keep-timestamp')
}

const stored = async (cluster, topic) =>
  (await cluster.ottla(['consume', topic, '-e', '-o', 'jsonl'])).trim().split('\n').map(JSON.parse)
const content = ({ key, key_base64, value, value_base64, headers }) => ({
  key,
  key_base64,
  value,
  value_base64,
  headers,
})

async function download(page, name) {
  const [file] = await Promise.all([page.waitForEvent('download'), follow(page, name)])
  return readFileSync(await file.path())
}

consoleTest('records: the newest, new ones, a pause, older ones', async ({ page, cluster, open, check }) => {
  await createNumbered(cluster, 'flow')
  await sendNumbered(cluster, 'flow', 0, 119)
  await open('/console/topics/flow')
  await hasTexts(values(page), named(119, 70))
  await sendNumbered(cluster, 'flow', 120, 120)
  await hasTexts(values(page), named(120, 70))
  await check()
  await press(page, 'Pause')
  await sendNumbered(cluster, 'flow', 121, 125)
  await press(page, 'Older records')
  await hasTexts(values(page), named(120, 20))
  await press(page, 'Resume')
  await hasTexts(values(page), named(125, 20))
  // A burst replaces the list, and further records push rows out of it. Neither leaves a gap.
  for (const [from, to, last] of [
    [126, 400, 301],
    [401, 490, 301],
    [491, 520, 321],
  ]) {
    await press(page, 'Pause')
    await sendNumbered(cluster, 'flow', from, to)
    await press(page, 'Resume')
    await hasTexts(values(page), named(to, last))
  }
  await press(page, 'Older records')
  await hasTexts(values(page), named(520, 271))
})

consoleTest('records: seek by time in two zones, and by offset', async ({ cluster, as }) => {
  await createNumbered(cluster, 'seek')
  await sendNumbered(cluster, 'seek', 0, 29)
  const { page, open } = await as('admin', { timezoneId: 'America/Los_Angeles' })
  await open('/console/topics/seek')
  for (const [zone, typed, shown] of [
    ['local', '2026-01-31T04:00:25', '2026-01-31 04:00:25.000 UTC−8'],
    ['UTC', '2026-01-31T12:00:27', '2026-01-31 12:00:27.000 UTC'],
  ]) {
    await Promise.all([page.waitForEvent('load'), page.getByLabel('Time zone').selectOption(zone)])
    await page.getByLabel('Begin').selectOption('From a time')
    await page.locator('[name=time]').fill(typed)
    await Promise.all([page.waitForEvent('load'), press(page, 'Show')])
    await hasTexts(values(page), named(Number(typed.slice(-2)), 29))
    await hasTexts(page.locator('td.when').first(), [shown])
  }
  await page.getByLabel('Begin').selectOption('From an offset')
  await page.getByPlaceholder('Offset').fill('8')
  await page.getByPlaceholder('All partitions').fill('1')
  await Promise.all([page.waitForEvent('load'), page.keyboard.press('Enter')])
  await hasTexts(values(page), ['n25', 'n28'])
})

consoleTest('records: search in keys, values and headers', async ({ page, cluster, open, check }) => {
  await createNumbered(cluster, 'hay')
  const hidden = {
    5: { key: 'a Needle' },
    700: { value: `${'-'.repeat(900)}needle` },
    1500: { headers: { h: 'NEEDLE' } },
  }
  await sendNumbered(cluster, 'hay', 0, 2999, n => hidden[n])
  await open('/console/topics/hay?q=needle')
  await hasTexts(page.locator('mark'), ['NEEDLE', 'needle', 'Needle'])
  await shows(page, 'Found 3 in 3,000 of 3,000 offsets')
  await sendNumbered(cluster, 'hay', 3000, 3001, n => (n % 2 ? { value: 'nEEdle' } : {}))
  await hasTexts(page.locator('mark'), ['nEEdle', 'NEEDLE', 'needle', 'Needle'])
  await check()
  await open(`/console/topics/hay?from=oldest&in=value&regex=true&q=${encodeURIComponent('^n29.9$')}`)
  await hasTexts(
    values(page),
    numbers(0, 9).map(tens => `n29${tens}9`),
  )
  await open('/console/topics/hay?regex=true&q=(')
  await shows(page, 'this is not a regular expression')
})

consoleTest('records: a search obeys the quota, stops, and goes on', { only: 'three' }, async ({ cluster, as }) => {
  await cluster.ottla(['topic', 'create', 'slow'])
  await cluster.ottla(['produce', 'slow'], `needle\n${`${'x'.repeat(9999)}\n`.repeat(1200)}`)
  await cluster.ottla(['acl', 'allow', 'bob', '--topic', 'slow', '--operation', 'read'])
  await cluster.ottla(['quota', 'set', '--for-user', 'bob', 'consumer_byte_rate=200000'])
  const { page, open } = await as('bob')
  await open('/console/topics/slow?q=needle')
  await shows(page, /^Found 0 in [\d,]+ of 1,201 offsets, as far as/)
  await press(page, 'Stop')
  await cluster.ottla(['quota', 'delete', '--for-user', 'bob'])
  await press(page, 'Search further')
  await shows(page, 'Found 1 in 1,201 of 1,201 offsets')
})

consoleTest('records: odd and hostile ones stay as they are', async ({ page, cluster, open, check }) => {
  await cluster.ottla(['topic', 'create', 'odd'])
  const [all, long] = [Buffer.from(numbers(0, 255)), Buffer.from('0020000000000001', 'hex')]
  const headers = [
    { key: HOSTILE, value: HOSTILE },
    { key: 'null', value: null },
    { key: 'bytes', value_base64: '/wA=' },
  ]
  await send(cluster, 'odd', [
    { key: HOSTILE, value: HOSTILE, headers },
    { key_base64: long.toString('base64'), value_base64: all.toString('base64') },
    { key: '', value: null },
    { value: `{"id":9007199254740993,"text":${JSON.stringify(HOSTILE)}}` },
    { value: 'two\r\nlines' },
  ])
  const originals = await stored(cluster, 'odd')
  await open('/console/topics/odd')
  for (const text of ['(9007199254740993) 00 20 00', '{"id":9007199254740993,', 'null', 'empty', 'two\\r\\nlines'])
    await shows(page.locator('tbody'), text)
  await follow(page, '0')
  await hasTexts(page.locator('.value-part pre'), [HOSTILE.replace('\u202e', '\\u{202e}')])
  await check()
  await follow(page, 'Value as Hex')
  await shows(page, '0000  3d 31 2b 31')

  await page.getByText('Download').click()
  const csv = (await download(page, 'CSV, decoded')).toString()
  assert.ok(csv.includes(`,"'${HOSTILE.replaceAll('"', '""')}",text,`) && !/(^|,)"?=/m.test(csv), csv)
  assert.match((await download(page, 'JSON, decoded')).toString(), /"value":\{"id":9007199254740993,/)
  const lines = (await download(page, 'JSON lines, the exact bytes')).toString().trim().split('\n')
  assert.deepEqual(lines.map(JSON.parse), originals)

  // Both the form and the command that it shows send the same record again.
  for (const { offset } of originals) {
    await open(`/console/topics/odd/records/0/${offset}`)
    await press(page, 'Edit and resend')
    await press(page, 'Send')
    await cluster.shell(await page.locator('#toast pre').textContent())
  }
  const copies = (await stored(cluster, 'odd')).slice(originals.length)
  assert.deepEqual(copies.map(content), originals.flatMap(one => [one, one]).map(content))
})

consoleTest('records: one of 10 MB is cut, and can be saved', { only: 'one' }, async ({ page, cluster, open }) => {
  await cluster.ottla(['topic', 'create', 'large', '-c', 'max.message.bytes=12MB'])
  const large = `${'large '.repeat(1_666_666)}end.`
  const producer = cluster.kafka().producer()
  await producer.connect()
  for (const value of ['before', large, 'after']) await producer.send({ topic: 'large', messages: [{ value }] })
  await producer.disconnect()
  await open('/console/topics/large')
  await hasTexts(page.locator('td.size'), ['5 B', '10 MB', '6 B'])
  await follow(page, '1')
  await shows(page, 'The value is stored whole, with 10 MB.')
  assert.ok((await download(page, 'Save the bytes of the value')).toString() === large)
  await open('/console/topics/large/records/0/3')
  await shows(page, 'partition 0 has no record at offset 3')
})

consoleTest('records: Avro and Protobuf are read, searched and resent', async ({ page, cluster, open }) => {
  const fields = [{ name: 'total', type: 'long' }]
  for (const [topic, schemaType, schema] of [
    ['Avro', 'AVRO', JSON.stringify({ type: 'record', name: 'Order', fields })],
    ['Protobuf', 'PROTOBUF', 'syntax = "proto3"; message Order { int32 total = 1; }'],
  ]) {
    await cluster.ottla(['topic', 'create', topic])
    const { id } = await (await cluster.fetch(`/subjects/${topic}-value/versions`, { schemaType, schema })).json()
    const send = value => cluster.fetch(`/console/topics/${topic}/send`, { value, value_format: 'schema', lines: 'on' })
    assert.equal((await send('{"total":4711}\n{"total":5}')).status, 200)
    assert.equal((await send('{"total":"many"}')).status, 422)
    await open(`/console/topics/${topic}?q=4711`)
    await hasTexts(values(page), [`${topic} {"total":4711}`])
    await follow(page, '0')
    await shows(page, `schema ${id}`)
    await press(page, 'Edit and resend')
    await page.getByRole('textbox', { name: 'Value', exact: true }).fill('{\n  "total": 47110\n}')
    await press(page, 'Send')
    const command = await page.locator('#toast pre').textContent()
    assert.match(command, /--schema=\w+-value@1/)
    await cluster.shell(command)
    const [, , ours, its] = await stored(cluster, topic)
    assert.deepEqual(content(ours), content(its))
    await press(page, 'Resume')
    await hasTexts(page.locator('td.value bdi'), ['{"total":47110}', '{"total":47110}', '{"total":4711}'])
  }
})

consoleTest('records: a resend loses nothing', { only: 'one' }, async ({ page, cluster, open }) => {
  await cluster.ottla(['topic', 'create', 'whole'])
  const schema = { schemaType: 'PROTOBUF', schema: 'syntax = "proto3"; message Known { int32 a = 1; }' }
  const { id } = await (await cluster.fetch('/subjects/whole-value/versions', schema)).json()
  // The schema does not know the field 2.
  const value = Buffer.from([0, 0, 0, 0, 0, 0, 8, 1, 16, 7])
  value.writeInt32BE(id, 1)
  const headers = numbers(0, 10_000).map(() => ({ key: 'h', value: '' }))
  await send(cluster, 'whole', [{ value_base64: value.toString('base64') }, { value: 'many', headers }], '--no-schema')
  await open('/console/topics/whole/records/0/0')
  await press(page, 'Edit and resend')
  await press(page, 'Send')
  await shows(page, 'Sent the record to partition 0 at offset 2.')
  const copy = await cluster.fetch('/console/topics/whole/records/0/2/value')
  assert.deepEqual(Buffer.from(await copy.arrayBuffer()), value)
  // The node keeps only the first 10,000 headers, and counts the others.
  await open('/console/topics/whole/records/0/1')
  await shows(page, 'and 9801 more')
  assert.equal(await page.getByRole('button', { name: 'Edit and resend' }).count(), 0)
})

consoleTest('records: send by keyboard, and from a file', async ({ page, cluster, open, check }) => {
  await cluster.ottla(['topic', 'create', 'typed'])
  await open('/console/topics/typed')
  await shows(page, 'No records yet')
  const isOnButton = () => page.evaluate(() => document.activeElement.textContent === 'Send record')
  await until('the button has the focus', async () => (await page.keyboard.press('Tab'), isOnButton()))
  await page.keyboard.press('Enter')
  await page.keyboard.type('first')
  await page.keyboard.press('Shift+Tab')
  await page.keyboard.press('Shift+Tab')
  await page.keyboard.type('k')
  await shows(page, "printf '%s\\n' first | ottla produce typed --key k --no-schema")
  await check()
  await page.keyboard.press('Enter')
  await shows(page, 'Sent the record to partition 0 at offset 0.')
  assert.ok(await isOnButton())
  await page.keyboard.press('Enter')
  await page.getByLabel('One record for each line').check()
  await page
    .getByLabel('Load a file')
    .setInputFiles({ name: 'f', mimeType: 'text/plain', buffer: Buffer.from('a\nb\n') })
  await shows(page, "printf '%s\\n' a b | ottla produce typed")
  await press(page, 'Send')
  await hasTexts(values(page), ['b', 'a', 'first'])
})

consoleTest('records: aborted ones on request, marked', { only: 'one' }, async ({ page, cluster, open, check }) => {
  await cluster.ottla(['topic', 'create', 'deals'])
  const producer = cluster.kafka().producer({ transactionalId: 'deals', maxInFlightRequests: 1 })
  await producer.connect()
  for (const end of ['commit', 'abort', 'commit']) {
    const transaction = await producer.transaction()
    await transaction.send({ topic: 'deals', messages: [{ value: end }] })
    await transaction[end]()
  }
  await producer.disconnect()
  await open('/console/topics/deals')
  await hasTexts(values(page), ['commit', 'commit'])
  await open('/console/topics/deals?uncommitted=true')
  await hasTexts(values(page), ['commit', 'aborted abort', 'commit'])
  await check()
  await follow(page, '2')
  await shows(page, 'The transaction of this record was aborted.')
})

consoleTest('records: a partition without a leader hides no others', { only: 'three' }, async ({ page, open }) => {
  await open('/console/topics/lonely')
  await shows(page, /^The records of partition \d are missing here: no leader answers/)
  await until('two records are shown', async () => (await values(page).count()) === 2)
  await open('/console/topics/spread')
  await until('three records are shown', async () => (await values(page).count()) === 3)
  await follow(page, 'Partitions')
  await shows(page, '3 out of sync')
})

consoleTest('records: the last of each key, in pages', async ({ page, cluster, open, check }) => {
  await cluster.ottla(['topic', 'create', 'accounts', '-c', 'cleanup.policy=compact'])
  await cluster.fetch('/subjects/accounts-key/versions', { schema: '"string"' })
  const value = JSON.stringify({
    name: 'Annabelle',
    city: 'Wolverhampton',
    subscription: 'professional',
    newsletter: true,
    department: 'purchasing',
  })
  await cluster.ottla(
    ['produce', 'accounts', '--key-schema', '-K', '='],
    numbers(100, 219)
      .map(n => `"user${n}"=${value}\n`)
      .join(''),
  )
  const firstKey = page.locator('tbody tr:first-child td:first-child bdi')
  await open('/console/topics/accounts/keys?prefix=user')
  for (const [link, key] of [
    ['Later keys', 'user150'],
    ['Later keys', 'user200'],
    ['Earlier keys', 'user150'],
    ['Earlier keys', 'user100'],
  ]) {
    await page.getByRole('link', { name: link }).click()
    await hasTexts(firstKey, [key])
  }
  await check()
})
