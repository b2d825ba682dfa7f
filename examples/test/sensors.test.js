import assert from 'node:assert/strict'
import { once } from 'node:events'
import { client, withAdmin } from '../frame/client.js'
import { groupBy, openSender } from '../frame/sender.js'
import { settings } from '../frame/settings.js'
import { fleet } from '../sensors/generator.js'
import { alerts, EDGE_ONLY, readings, trends, WINDOW_MS } from '../sensors/topics.js'
import { appTest, lastBy, until } from './rig.js'

appTest('sensors', 'after a cut each reading is there once and in order, and no alert is missed', async (rig, t) => {
  const send = await openSender(client({ brokers: settings().edgeBrokers }))
  const { next, planted } = fleet(1)
  const sent = []
  let now = Date.now()
  const measure = (count, calm) => {
    const records = Array.from({ length: count }, () => next((now += 20), calm)).flat()
    sent.push(...records.filter(({ topic }) => topic === readings.name).map(({ value }) => JSON.parse(value)))
    return send(records)
  }
  await send([{ topic: readings.name, key: 'truck-01', value: '{"celsius":' }])
  const replicasOf = async name => {
    const { topics } = await withAdmin(rig.kafka, admin => admin.fetchTopicMetadata()).catch(() => ({ topics: [] }))
    return topics.find(topic => topic.name === name)?.partitions[0].replicas.length
  }
  assert.equal(
    await until('the pager has its dead letters', () => replicasOf(`dlq.${alerts.name}`)),
    await until('the alerts are described', () => replicasOf(alerts.name)),
  )
  await rig.underFaults(['alerts'], () => measure(150))
  const doomed = rig.processes.get('mirror')
  await measure(150)
  process.kill(Number(doomed.log.match(/is process (\d+)/)[1]), 'SIGKILL')
  await once(doomed, 'exit')
  const mirror = rig.run('mirror')
  await measure(150)
  await until('a new mirror has caught up', () => rig.of(readings).length >= sent.length)

  mirror.log = ''
  await send([EDGE_ONLY.uplink.record({ up: false })])
  await until('the uplink is cut', async () => (await measure(50), mirror.log.includes('the uplink is cut')))
  const beforeCut = sent.length
  await measure(3000)
  if (rig.nodes.length > 0) await until('the mirror waits', () => /waits for its target/.test(mirror.log))
  assert.ok(rig.of(readings).length <= beforeCut)
  await send([EDGE_ONLY.uplink.record({ up: true })])
  await measure(1000, true)
  await until('the backlog has arrived', () => rig.of(readings).length >= sent.length)
  await rig.settle({ alerts: [readings], trends: [readings] })

  const byDevice = records => groupBy(records, ({ device }) => device)
  assert.deepEqual(byDevice(rig.of(readings)), byDevice(sent))
  const names = list => list.map(({ device, kind }) => `${device} ${kind}`).sort()
  assert.equal(new Set(planted.map(({ kind }) => kind)).size, 3)
  assert.deepEqual(names(rig.of(alerts).filter(({ raised }) => raised)), names(planted))
  assert.deepEqual(names(rig.of(alerts).filter(({ raised }) => !raised)), names(planted))
  const paged = () => [...rig.processes.get('pager').log.matchAll(/paging for (\S+): (.*)/g)]
  await until('each alert is paged', () => paged().length >= planted.length)
  assert.deepEqual(names(paged().map(([, device, kind]) => ({ device, kind }))), names(planted))

  const windows = [...groupBy(sent, ({ device, at }) => `${device}/${at - (at % WINDOW_MS)}`)]
  assert.deepEqual(
    lastBy(
      rig.of(trends),
      ({ device, start }) => `${device}/${start}`,
      ({ count, max }) => [count, max],
    ),
    new Map(windows.map(([key, all]) => [key, [all.length, Math.max(...all.map(({ celsius }) => celsius))]])),
  )
  assert.ok(rig.of(trends).some(({ late }) => late > 0))
  assert.equal(rig.deadLetters.length, 2, 'one from each service')
  await rig.expectView('', view => [view.readings, view.backlog], [sent.length, 0])
  t.diagnostic(`${sent.length} readings, ${sent.length - beforeCut} of them after the cut, ${planted.length} alerts`)
})
