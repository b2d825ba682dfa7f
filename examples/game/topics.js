// The game's topics. A room's actions and its chat have the room as their key, so all players see one order.
import { z } from 'zod'
import { json } from '../frame/formats.js'
import { Topic } from '../frame/topics.js'

/** @param {{ room: string }} value */
const byRoom = value => value.room
/** @param {{ player: string }} value */
const byPlayer = value => value.player
const name = z.string().trim().min(1).max(16)
const cell = { x: z.int(), y: z.int() }

export const Action = z.object({
  room: name,
  player: name,
  move: z.enum(['join', 'up', 'down', 'left', 'right']),
  at: z.int(),
})
/** @typedef {z.infer<typeof Action>} Action */
export const actions = new Topic('game.actions', json(Action), byRoom)

const Room = z.object({
  room: name,
  match: z.int(),
  moves: z.int(),
  /** The state of the room's own chance. */
  dice: z.int(),
  lastWinner: z.string(),
  coins: z.array(z.object(cell)),
  players: z.array(z.object({ player: name, ...cell, coins: z.int(), at: z.int() })),
})
/** @typedef {z.infer<typeof Room>} Room */
export const rooms = new Topic('game.rooms', json(Room), byRoom, { compact: true })

const Score = z.object({ player: name, coins: z.int(), won: z.boolean() })
/** @typedef {z.infer<typeof Score>} Score */
/** The results again, by player: a player may play in rooms of several partitions. */
export const scores = new Topic('game.scores', json(Score), byPlayer)

const Result = z.object({ room: name, match: z.int(), moves: z.int(), scores: z.array(Score) })
/** @typedef {z.infer<typeof Result>} Result */
export const results = new Topic('game.results', json(Result), byRoom)

const Standing = z.object({ player: name, wins: z.int(), matches: z.int(), coins: z.int() })
/** @typedef {z.infer<typeof Standing>} Standing */
export const leaderboard = new Topic('game.leaderboard', json(Standing), byPlayer, { compact: true })

const Statistics = z.object({ room: name, matches: z.int(), moves: z.int(), fewestMoves: z.int() })
/** @typedef {z.infer<typeof Statistics>} Statistics */
export const statistics = new Topic('game.statistics', json(Statistics), byRoom, { compact: true })

export const Chat = z.object({ room: name, player: name, text: z.string().min(1).max(500), at: z.int() })
/** @typedef {z.infer<typeof Chat>} Chat */
export const chat = new Topic('game.chat', json(Chat), byRoom)
