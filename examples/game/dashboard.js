// The gateway between browsers and topics. It decides nothing, so any number of them can run side by side.
import { from, runDashboard } from '../frame/dashboard.js'
import { openSender } from '../frame/sender.js'
import { keepLast } from '../frame/series.js'
import { BOARD, newRoom } from './rules.js'
import { Action, actions, Chat, chat, leaderboard, rooms, statistics } from './topics.js'

/** @typedef {ReturnType<typeof view>} View */

const MESSAGES_KEPT = 50

/** @type {Map<string, import('./topics.js').Room>} */
const boards = new Map()
/** @type {Map<string, import('./topics.js').Chat[]>} */
const chats = new Map()
/** @type {Map<string, import('./topics.js').Standing>} */
const standings = new Map()
/** @type {Map<string, import('./topics.js').Statistics>} */
const figures = new Map()

const sources = [
  from(rooms, room => boards.set(room.room, room)),
  from(leaderboard, standing => standings.set(standing.player, standing)),
  from(statistics, room => figures.set(room.room, room)),
  from(chat, message => {
    const messages = chats.get(message.room) ?? []
    keepLast(messages, message, MESSAGES_KEPT)
    chats.set(message.room, messages)
  }),
]

/** @param {URLSearchParams} query */
function view(query) {
  const room = query.get('room') ?? 'lobby'
  const ranked = [...standings.values()]
    .sort((a, b) => b.wins - a.wins || b.coins - a.coins)
    .map((standing, index) => ({ ...standing, rank: index + 1 }))
  return {
    board: BOARD,
    room: boards.get(room) ?? newRoom(room),
    chat: chats.get(room) ?? [],
    leaders: ranked.filter(({ rank, player }) => rank <= 6 || player === query.get('player')),
    statistics: [...figures.values()].sort((a, b) => b.matches - a.matches).slice(0, 6),
  }
}

const send = await openSender()
await runDashboard({
  app: 'game',
  sources,
  view,
  everyMs: 50,
  actions: {
    move: body => send([actions.record({ ...Action.omit({ at: true }).parse(body), at: Date.now() })]),
    say: body => send([chat.record({ ...Chat.omit({ at: true }).parse(body), at: Date.now() })]),
  },
})
