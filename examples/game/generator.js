// Plays bots that wander about and chat. A higher rate opens more rooms.
import { atRate, chance } from '../frame/generate.js'
import { openSender } from '../frame/sender.js'
import { settings } from '../frame/settings.js'
import { actions, chat } from './topics.js'

const BOTS = [
  'Badger',
  'Crane',
  'Ferret',
  'Gecko',
  'Heron',
  'Ibex',
  'Lynx',
  'Marten',
  'Newt',
  'Otter',
  'Puffin',
  'Stoat',
]
const PHRASES = ['good luck', 'that coin was mine', 'so close', 'nice move', 'one more round?', 'well played']
const MOVES = /** @type {const} */ (['up', 'down', 'left', 'right'])
const EVENTS_A_SECOND_IN_A_ROOM = 50

/** @param {number} seed @param {number} roomCount */
export function bots(seed, roomCount) {
  const { int, oneIn, pick } = chance(seed)
  const seats = Array.from({ length: roomCount * 4 }, (_, i) => ({
    room: `arena-${(i >> 2) + 1}`,
    player: `${BOTS[i % BOTS.length]} bot`,
    move: pick(MOVES),
  }))
  /** @param {number} at */
  function next(at) {
    const seat = seats[int(0, seats.length - 1)]
    if (oneIn(100)) return [chat.record({ room: seat.room, player: seat.player, text: pick(PHRASES), at })]
    if (oneIn(3)) seat.move = pick(MOVES)
    return [actions.record({ ...seat, at })]
  }
  return { next }
}

if (import.meta.main) {
  const { seed, rate } = settings()
  await atRate(bots(seed, Math.ceil(rate / EVENTS_A_SECOND_IN_A_ROOM)).next, await openSender())
}
