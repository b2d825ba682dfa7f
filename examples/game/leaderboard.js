// Adds up each player's scores. A sum is wrong for ever if a record counts twice, so this needs the transaction.
import { on, runService } from '../frame/service.js'
import { leaderboard, scores } from './topics.js'

await runService({ name: 'game.leaderboard', inputs: [on(scores, add)], outputs: [leaderboard] })

/** @param {import('./topics.js').Score} score @param {import('../frame/service.js').Context<import('./topics.js').Standing>} context */
function add({ player, coins, won }, { state, emit }) {
  const before = state.get(player) ?? { wins: 0, matches: 0, coins: 0 }
  const standing = { player, wins: before.wins + Number(won), matches: before.matches + 1, coins: before.coins + coins }
  state.set(player, standing)
  emit(leaderboard, standing)
}
