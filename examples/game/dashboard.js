// The gateway between browsers and topics. It decides nothing, so any number of them can run side by side.
import { from, runDashboard } from '../frame/dashboard.js'
import { LiveTopic } from '../frame/live.js'
import { openSender } from '../frame/sender.js'
import { keepLast } from '../frame/series.js'
import { BOARD, newRoom } from './rules.js'
import { Action, actions, Chat, chat, leaderboard, rooms, statistics } from './topics.js'

/** @typedef {ReturnType<typeof view>} View */

const MESSAGES_KEPT = 50

const boards = new LiveTopic(rooms)
const standings = new LiveTopic(leaderboard)
const figures = new LiveTopic(statistics)
/** @type {Map<string, import('./topics.js').Chat[]>} */
const chats = new Map()

const sources = [
  from(chat, message => {
    const messages = chats.get(message.room) ?? []
    keepLast(messages, message, MESSAGES_KEPT)
    chats.set(message.room, messages)
  }),
]

/** @param {URLSearchParams} query */
function view(query) {
  const room = query.get('room') ?? 'lobby'
  const ranked = standings
    .values()
    .sort((a, b) => b.wins - a.wins || b.coins - a.coins)
    .map((standing, index) => ({ ...standing, rank: index + 1 }))
  return {
    board: BOARD,
    room: boards.get(room) ?? newRoom(room),
    chat: chats.get(room) ?? [],
    leaders: ranked.filter(({ rank, player }) => rank <= 6 || player === query.get('player')),
    statistics: figures
      .values()
      .sort((a, b) => b.matches - a.matches)
      .slice(0, 6),
  }
}

const send = await openSender()
await runDashboard({
  app: 'game',
  sources,
  states: [boards, standings, figures],
  view,
  everyMs: 50,
  actions: {
    move: body => send([actions.record({ ...Action.omit({ at: true }).parse(body), at: Date.now() })]),
    say: body => send([chat.record({ ...Chat.omit({ at: true }).parse(body), at: Date.now() })]),
  },
})
