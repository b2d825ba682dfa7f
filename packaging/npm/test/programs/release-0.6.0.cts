// A program for the package of release 0.6.0. It must keep compiling and running as it is.
import assert = require('node:assert/strict')
import ottla = require('ottla')

const standIn: ottla.Broker = {
  bootstrapServers: 'localhost:9092',
  log: () => '',
  stop: async () => {},
  [Symbol.asyncDispose]: async () => {},
}
export const startStandIn: typeof ottla.start = async _options => standIn

export async function run(): Promise<void> {
  for (const path of ['ottla/', 'ottla/index', 'ottla/index.js']) assert.equal(require(path), ottla)
  for (const path of ['ottla/package', 'ottla/package.json']) assert.equal(require(path).name, 'ottla')
  assert.equal(require.resolve('ottla/bin/ottla'), ottla.binary)

  const options: ottla.Options = { topics: { orders: 1 }, settings: { 'num.partitions': 2 }, timeoutMs: 60_000 }
  await using broker = await ottla.start(options)
  assert.deepEqual(Object.keys(broker), ['bootstrapServers', 'log', 'stop'])
  assert.match(broker.bootstrapServers, /^127\.0\.0\.1:\d+$/)
  assert.doesNotMatch(broker.log(), /http:/)
}
