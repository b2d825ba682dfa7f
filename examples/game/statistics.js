// Counts each room's matches and their lengths.
import { on, runService } from '../frame/service.js'
import { results, statistics } from './topics.js'

await runService({ name: 'game.statistics', inputs: [on(results, add)], outputs: [statistics] })

/** @param {import('./topics.js').Result} result @param {import('../frame/service.js').Context<import('./topics.js').Statistics>} context */
function add({ room, moves }, { state, emit }) {
  const before = state.get(room) ?? { matches: 0, moves: 0, fewestMoves: moves }
  const after = {
    room,
    matches: before.matches + 1,
    moves: before.moves + moves,
    fewestMoves: Math.min(before.fewestMoves, moves),
  }
  state.set(room, after)
  emit(statistics, after)
}
