// A user's tests of a broker with HTTP.
import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { start, startWithHttp, type HttpBroker } from 'ottla'
import { LiveState, type KeyRecord } from 'ottla/live-state.mjs'

const WAIT_MS = 60_000

export async function brokersThatStartTogetherHaveTheirOwnUrls(): Promise<void> {
  const names = ['a', 'b', 'c', 'd']
  const brokers = await Promise.all(names.map(name => startWithHttp({ topics: { [name]: 1 } })))
  for (const [index, broker] of brokers.entries()) {
    assert.match(broker.httpUrl, /^http:\/\/127\.0\.0\.1:\d+$/)
    assert.deepEqual(await (await call(broker, 'GET', '/topics')).json(), [names[index]])
    await broker.stop()
  }
}

export async function theUrlHasTheConsoleAndTheRegistry(): Promise<void> {
  await using broker = await startWithHttp()
  const registered = await call(broker, 'POST', '/subjects/names-value/versions', { schema: '"string"' })
  assert.equal(((await registered.json()) as { id: number }).id, 1)
  assert.match(await (await call(broker, 'GET', '/console/')).text(), /<title>.*Ottla/)
}

export async function aBrokerWithoutAUrlIsAnError(): Promise<void> {
  await assert.rejects(startWithHttp({ settings: { 'ottla.http.listen': 'off' } }), /no HTTP address/)
  await assert.rejects(startWithHttp({ settings: { 'ottla.console.enable': false } }), /no HTTP address/)
  await using broker = await start()
  // @ts-expect-error Only `startWithHttp` returns a URL.
  assert.equal(broker.httpUrl, undefined)
}

export async function theModuleFollowsWrites(): Promise<void> {
  await using broker = await startWithHttp({ topics: { stock: 2 }, settings: { 'log.cleanup.policy': 'compact' } })
  await call(broker, 'PUT', '/topics/stock/keys/tea', { count: 5 })
  const changes = new EventEmitter()
  const records: KeyRecord[] = []
  const state = new LiveState({
    nodes: [broker.httpUrl],
    topics: ['stock'],
    query: new URLSearchParams({ where: 'value.count > 0' }),
    read(record: KeyRecord<{ count: number }>) {
      records.push(record)
      return record.value.count
    },
    onChange: () => changes.emit('change'),
  })
  const counts: Map<string, number> = state.map('stock')
  async function until(holds: () => boolean): Promise<void> {
    const signal = AbortSignal.timeout(WAIT_MS)
    while (!holds()) await once(changes, 'change', { signal })
  }

  try {
    await until(() => state.status === 'live')
    assert.deepEqual([...counts], [['tea', 5]])
    // The compiler requires each declared field here, and the comparison finds a field that is not declared.
    const { partition, timestamp } = records[0] ?? assert.fail('no record was read')
    const place = { topic: 'stock', partition, offset: 0, timestamp }
    const key = { key: 'tea', key_format: 'string', key_text: 'tea' }
    const declared: KeyRecord = { ...place, ...key, value: { count: 5 }, value_format: 'json', headers: [] }
    assert.deepEqual(records, [declared])

    await call(broker, 'PUT', '/topics/stock/keys/jam', { count: 7 })
    await call(broker, 'DELETE', '/topics/stock/keys/tea')
    await until(() => counts.has('jam') && !counts.has('tea'))
    assert.deepEqual([...counts], [['jam', 7]])

    await broker.stop()
    await until(() => state.status === 'connecting')
    assert.deepEqual([...counts], [['jam', 7]])
  } finally {
    state.close()
  }
  assert.equal(state.status, 'closed')
}

async function call(broker: HttpBroker, method: string, path: string, body?: object): Promise<Response> {
  const content = body && { headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) }
  const response = await fetch(broker.httpUrl + path, { method, ...content, signal: AbortSignal.timeout(WAIT_MS) })
  if (!response.ok) assert.fail(`${method} ${path}: ${response.status} ${await response.text()}`)
  return response
}
