import assert from 'node:assert/strict'
import { groupBy, openSender } from '../frame/sender.js'
import { bots } from '../game/generator.js'
import { newRoom, play } from '../game/rules.js'
import { actions, chat, leaderboard, results, scores, statistics } from '../game/topics.js'
import { appTest, lastBy, sum } from './rig.js'

appTest('game', 'the leaderboard equals a recount, and the chat of each room is in order', async (rig, t) => {
  const send = await openSender()
  const { next } = bots(1, 6)
  const sent = []
  let now = Date.now()
  const playOn = count => {
    const records = Array.from({ length: count }, () => next(now++)).flat()
    sent.push(...records)
    return send(records)
  }
  await send([
    { topic: actions.name, key: 'arena-1', value: '{"room":"arena-1","player":"cheat","move":"teleport","at":1}' },
  ])
  await playOn(3000)
  await rig.underFaults(['leaderboard', 'engine'], () => playOn(400))
  await rig.settle({ engine: [actions], leaderboard: [scores], statistics: [results] })

  const byRoom = records => groupBy(records, ({ room }) => room)
  const sentTo = ({ name }) => byRoom(sent.filter(({ topic }) => topic === name).map(({ value }) => JSON.parse(value)))
  const matches = [...sentTo(actions)].flatMap(([name, itsActions]) => {
    const room = newRoom(name)
    return itsActions.flatMap(action => play(room, action) ?? [])
  })
  assert.deepEqual(byRoom(rig.of(results)), byRoom(matches))
  const recount = [
    ...groupBy(
      matches.flatMap(({ scores }) => scores),
      ({ player }) => player,
    ),
  ].map(([player, all]) => ({
    player,
    wins: sum(all, ({ won }) => Number(won)),
    matches: all.length,
    coins: sum(all, ({ coins }) => coins),
  }))
  assert.deepEqual(lastBy(rig.of(leaderboard), leaderboard.key), lastBy(recount, leaderboard.key))
  assert.equal(
    sum([...lastBy(rig.of(statistics), statistics.key).values()], ({ moves }) => moves),
    sum(matches, ({ moves }) => moves),
  )
  assert.deepEqual(byRoom(rig.of(chat)), sentTo(chat))
  assert.equal(rig.deadLetters.length, 1)
  for (const [room, messages] of sentTo(chat))
    await rig.expectView(`room=${room}`, view => view.chat, messages.slice(-50))
  t.diagnostic(`${sent.length} events, ${matches.length} matches, ${rig.of(chat).length} chat messages`)
})
