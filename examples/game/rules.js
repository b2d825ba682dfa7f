// The rules: walk on a board and pick up coins. The first player with ten wins the match.
// They read no clock and keep their dice in the room, so the same actions give the same matches.

/** @typedef {import('./topics.js').Room} Room */

export const BOARD = { width: 14, height: 9, coinsToWin: 10, seats: 8 }
const COINS = 7
const IDLE_MS = 120_000
const STEPS = { join: [0, 0], up: [0, -1], down: [0, 1], left: [-1, 0], right: [1, 0] }

/** @param {string} name */
export function newRoom(name) {
  /** @type {Room} */
  const room = { room: name, match: 1, moves: 0, dice: 1, lastWinner: '', coins: [], players: [] }
  while (room.coins.length < COINS) room.coins.push(freeCell(room))
  return room
}

/**
 * Applies an action to the room, and returns the result if it ends the match.
 * @param {Room} room @param {import('./topics.js').Action} action @returns {import('./topics.js').Result | undefined}
 */
export function play(room, { player, move, at }) {
  room.players = room.players.filter(other => at - other.at < IDLE_MS)
  let me = room.players.find(other => other.player === player)
  if (!me && room.players.length >= BOARD.seats) return
  if (!me) room.players.push((me = { player, ...freeCell(room), coins: 0, at }))
  me.at = at
  const [x, y] = [me.x + STEPS[move][0], me.y + STEPS[move][1]]
  if (x < 0 || y < 0 || x >= BOARD.width || y >= BOARD.height || room.players.some(isAt(x, y))) return
  Object.assign(me, { x, y })
  room.moves++

  const coin = room.coins.findIndex(isAt(x, y))
  if (coin < 0) return
  room.coins[coin] = freeCell(room)
  if (++me.coins < BOARD.coinsToWin) return
  const scores = room.players.map(other => ({ player: other.player, coins: other.coins, won: other === me }))
  const result = { room: room.room, match: room.match, moves: room.moves, scores }
  for (const other of room.players) other.coins = 0
  Object.assign(room, { match: room.match + 1, moves: 0, lastWinner: player })
  return result
}

/** @param {number} x @param {number} y @returns {(thing: { x: number, y: number }) => boolean} */
const isAt = (x, y) => thing => thing.x === x && thing.y === y

/** @param {Room} room */
function freeCell(room) {
  for (;;) {
    room.dice = (room.dice * 48271) % 2147483647 // Lehmer's generator
    const [x, y] = [room.dice % BOARD.width, Math.floor(room.dice / BOARD.width) % BOARD.height]
    if (![...room.coins, ...room.players].some(isAt(x, y))) return { x, y }
  }
}
