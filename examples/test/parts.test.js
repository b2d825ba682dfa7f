// The parts that need no broker.
import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { completesBurst } from '../frame/bursts.js'
import { BadRecord } from '../frame/formats.js'
import '../frame/kafkajs-fixes.cjs'
import { LiveState } from '../frame/live-state.mjs'
import { State } from '../frame/state.js'
import { Frames } from '../logs/frames.js'
import { parse } from '../logs/parse.js'
import { LINE_BYTES } from '../logs/topics.js'
import { emptyBook, match } from '../trading/book.js'

const read = path => readFileSync(new URL(path, import.meta.url), 'utf8')

test('the frame works when it is copied', () => {
  const files = readdirSync(new URL('../frame', import.meta.url)).filter(name => name.endsWith('js'))
  assert.deepEqual(
    files.filter(name => /from '\.\.\//.test(read(`../frame/${name}`))),
    [],
  )
  assert.equal(read('../frame/live-state.mjs'), read('../../shell/ottla-http-proxy/assets/live-state.mjs'))
})

test('kafkajs hides the records of two aborted transactions that overlap', () => {
  const Batch = createRequire(import.meta.url)('kafkajs/src/consumer/batch')
  // A capital is the abort marker of that producer.
  const messages = [...'abcBAa'].map((letter, offset) => ({
    offset: String(offset),
    isControlRecord: letter < 'a',
    key: letter < 'a' ? Buffer.alloc(4) : null,
    batchContext: { producerId: letter.toLowerCase(), inTransaction: true },
  }))
  const abortedTransactions = [
    { producerId: 'b', firstOffset: '1' },
    { producerId: 'a', firstOffset: '0' },
  ]
  assert.deepEqual(
    new Batch('t', '0', { messages, abortedTransactions }).messages.map(({ offset }) => offset),
    ['2', '5'],
  )
})

test('a restored state forgets an entry after its time, and says so with a null value', () => {
  const [state, restored] = [new State(), new State()]
  state.set('brief', 1, 1000)
  state.set('lasting', 2)
  for (const { key, value } of state.takeChanges()) restored.restore(key, Buffer.from(value))
  restored.expire(Date.now() + 2000)
  assert.deepEqual(restored.entries(), [['lasting', 2]])
  assert.deepEqual(restored.takeChanges(), [{ key: 'brief', value: null }])
})

test('a burst is found once, whatever the order of its events', () => {
  const found = times => {
    const recent = { times: [] }
    return times.filter(at => completesBurst(recent, at, { count: 3, withinMs: 10 }))
  }
  assert.deepEqual(found([0, 6, 12, 18, 24]), [])
  assert.deepEqual(found([10, 90, 0, 5, 6, 7, 91, 92]), [5, 92])
})

test('the best price trades first, and then the oldest order', () => {
  const book = emptyBook()
  const order = (id, kind, quantity, limitCents) =>
    match(book, { id, account: id, kind, symbol: 'X', quantity, limitCents, at: 0 })
  for (const [id, cents] of Object.entries({ dear: 103, old: 101, young: 101, cheap: 100, gone: 99 }))
    order(id, 'SELL', 10, cents)
  order('gone', 'CANCEL')
  assert.deepEqual(
    order('buyer', 'BUY', 35, 102).map(({ kind, orderId, shares, cents }) => `${kind} ${orderId} ${shares} ${cents}`),
    [
      'FILLED buyer 10 100',
      'FILLED cheap -10 100',
      'FILLED buyer 10 101',
      'FILLED old -10 101',
      'FILLED buyer 10 101',
      'FILLED young -10 101',
      'RESTING buyer 5 102',
    ],
  )
})

test('lines are the same wherever the stream is cut', () => {
  const long = `<${'x'.repeat(2 * LINE_BYTES)}`
  const stream = Buffer.from(`7 <1>a\nbcplain ü\n\n${long}\n${long.length} ${long}3 <2>12 monkeys\n`)
  for (const size of [7, 1000, LINE_BYTES, stream.length]) {
    const [frames, lines] = [new Frames({ counted: true }), []]
    for (let at = 0; at < stream.length; at += size) lines.push(...frames.push(stream.subarray(at, at + size)))
    assert.deepEqual(
      lines.map(line => (line.length > LINE_BYTES ? 'long' : String(line))),
      ['<1>a\nbc', 'plain ü', 'long', 'long', '<2>', '12 monkeys'],
    )
  }
})

test('the parser reads the lines of common programs', () => {
  const read = text => {
    const { at, host, service, level, message, attacker } = parse({ text, at: 7 })
    return [at, host, service, level, message, attacker].join('|')
  }
  assert.equal(
    read('<13>1 1970-01-01T01:00:01.000500+01:00 pc ann - - [timeQuality tzKnown="1"] hello'),
    '1000|pc|ann|info|hello|',
  )
  assert.equal(read('<11>Jan  2 03:04:05 pc cron[12]: no: way'), '7|pc|cron|error|no: way|')
  assert.equal(read('<12>Jan  2 03:04:05 cron: note: no host'), '7|-|cron|warn|note: no host|')
  assert.equal(read('{"level":50,"time":9,"hostname":"pc","name":"api","msg":"down"}'), '9|pc|api|error|down|')
  assert.match(
    read('1970-01-01T00:00:01Z pc sshd[1]: Failed password for x from 192.0.2.1 port 1 from 2001:db8::1 port 2 ssh2'),
    /\|2001:db8::1$/,
  )
  for (const text of ['', 'hello', '{"message":', '{"time":"soon"}']) assert.throws(() => read(text), BadRecord)
})

test('a page asks for each key of a list, and is not live while its events come late', async context => {
  let nowMs = 0
  let changed = () => {}
  const { readable, writable } = new TransformStream()
  const writer = writable.getWriter()
  context.mock.method(performance, 'now', () => nowMs)
  const headers = { 'content-type': 'text/event-stream' }
  const asking = context.mock.method(globalThis, 'fetch', async () => new Response(readable, { headers }))
  const query = { key: ['a', 'b'] }
  const state = new LiveState({ topics: ['t'], nodes: ['http://node'], query, onChange: () => changed() })
  context.after(() => state.close())
  const statusAfter = text =>
    new Promise(resolve => {
      changed = () => resolve(state.status)
      writer.write(new TextEncoder().encode(text))
    })
  const record = 'data: {"topic":"t","key_text":"a","value":1}\n\n'
  assert.equal(await statusAfter('event: ready\ndata: {"topic":"t"}\n\n'), 'live')
  assert.equal(asking.mock.calls[0].arguments[0], 'http://node/topics/t/events?from=state&key=a&key=b')
  nowMs = 30_000
  assert.equal(await statusAfter(`: 2000\n\n${record}`), 'loading')
  assert.equal(state.problem, 'the connection is slow: values may be 28 s old')
  assert.equal(await statusAfter(`: 29000\n\n${record}`), 'live')
})
