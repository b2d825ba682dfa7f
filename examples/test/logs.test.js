import assert from 'node:assert/strict'
import { appendFileSync, copyFileSync, renameSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { machines, writer } from '../logs/generator.js'
import { application, incidents, LINE_BYTES, raw, security, system } from '../logs/topics.js'
import { appTest, sum, until } from './rig.js'

appTest(
  'logs',
  'each line is parsed or a dead letter, and the planted incidents are found and no others',
  async (rig, t) => {
    const write = writer(Infinity)
    const { next, planted } = machines(1)
    const file = join(process.env.LOG_DIR, 'app.log')
    const sent = []
    let [now, rotations] = [Date.now(), 0]
    async function log(lines) {
      sent.push(...lines.map(({ text }) => text.slice(0, LINE_BYTES)))
      await write(lines)
    }
    async function logAndRotate(count) {
      await log(Array.from({ length: count }, () => next((now += 10))).flat())
      if (++rotations % 2 === 0) renameSync(file, `${file}.${rotations}`)
      else {
        copyFileSync(file, `${file}.${rotations}`)
        truncateSync(file)
      }
      // A collector that falls far behind loses datagrams, and reads the rotated files out of their order.
      await until('the lines are in', () => rig.of(raw).length >= sent.length)
    }
    await log(['tcp', 'file'].map(via => ({ via, text: 'x'.repeat(20 * LINE_BYTES) })))
    await logAndRotate(3000)
    await rig.underFaults(['parser', 'detector', 'files'], () => logAndRotate(150))
    // A line counts only when it is complete.
    appendFileSync(file, '{"message":"first"}\n{"message":"in two ')
    await until('the first line is in', () => rig.of(application).some(({ message }) => message === 'first'))
    appendFileSync(file, 'parts"}\n')
    sent.push('{"message":"first"}', '{"message":"in two parts"}')
    await until('all lines are in', () => rig.of(raw).length >= sent.length)
    await rig.settle({ parser: [raw], detector: [application, system, security] })

    assert.deepEqual(
      rig
        .of(raw)
        .map(({ text }) => text)
        .sort(),
      sent.toSorted(),
    )
    const parsed = sum([application, system, security], topic => rig.of(topic).length)
    assert.equal(rig.deadLetters.length, planted.garbage + 2)
    assert.equal(parsed + rig.deadLetters.length, sent.length)
    assert.equal(rig.of(security).length, sent.filter(text => text.includes(' sshd ')).length)
    assert.equal(rig.of(system).length, sent.filter(text => / (kernel|systemd) /.test(text)).length)
    assert.deepEqual(
      rig
        .of(incidents)
        .map(({ kind, subject }) => `${kind} ${subject}`)
        .sort(),
      planted.incidents.toSorted(),
    )
    await rig.expectView(
      'search=two+PARTS',
      view => [view.totals.incidents, view.lines.map(({ message }) => message)],
      [planted.incidents.length, ['in two parts']],
    )
    t.diagnostic(
      `${sent.length} lines = ${parsed} parsed + ${rig.deadLetters.length} dead letters, ${rotations} rotations, ${planted.incidents.length} incidents`,
    )
  },
)
