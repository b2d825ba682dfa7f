// The referee. Browsers send only moves; the order of the room's partition decides who reaches a coin first.
import { on, runService } from '../frame/service.js'
import { newRoom, play } from './rules.js'
import { actions, results, rooms, scores } from './topics.js'

await runService({
  name: 'game.engine',
  inputs: [on(actions, apply)],
  outputs: [rooms, results, scores],
  beforeCommit: ({ state, emit }) => state.changed().forEach(([, room]) => emit(rooms, room)),
  lingerMs: 0,
})

/** @param {import('./topics.js').Action} action @param {import('../frame/service.js').Context<import('./topics.js').Room>} context */
function apply(action, { state, emit }) {
  const room = state.get(action.room) ?? newRoom(action.room)
  const result = play(room, action)
  state.set(action.room, room)
  if (!result) return
  emit(results, result)
  for (const score of result.scores) emit(scores, score)
}
