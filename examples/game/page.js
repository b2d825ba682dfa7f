import { useEffect, useState } from 'preact/hooks'
import { act, Bars, Card, count, html, Page, show, submitted, Table, Tabs, useView } from '../frame/page/parts.js'

/** @typedef {import('./dashboard.js').View} View */

const ROOMS = ['lobby', 'arena-1', 'arena-2', 'arena-3']
const TONES = ['blue', 'red', 'green', 'violet', 'teal', 'grey']
const CELL = 50
/** @type {Record<string, string>} */
const KEYS = {
  ArrowUp: 'up',
  ArrowDown: 'down',
  ArrowLeft: 'left',
  ArrowRight: 'right',
  w: 'up',
  s: 'down',
  a: 'left',
  d: 'right',
}

/** Each request waits for the one before it, or two quick moves could swap. @type {Promise<unknown>} */
let requests = Promise.resolve()
/** @param {string} name @param {object} body */
const actInOrder = (name, body) => (requests = requests.then(() => act(name, body)))

show(function Game() {
  const [room, setRoom] = useState(ROOMS[0])
  const [player, setPlayer] = useState(sessionStorage.getItem('player') ?? '')
  const live = useView({ room, player })
  /** @param {string} move */
  const move = move => actInOrder('move', { room, player, move })
  useEffect(() => {
    if (!player) return
    sessionStorage.setItem('player', player)
    move('join')
    let waiting = 0
    /** @param {KeyboardEvent} event */
    async function onKey(event) {
      if (!KEYS[event.key] || event.ctrlKey || event.metaKey || event.target instanceof HTMLInputElement) return
      event.preventDefault()
      // A held key must not queue up moves that go on after its release.
      if (event.repeat && waiting > 0) return
      waiting++
      await move(KEYS[event.key])
      waiting--
    }
    addEventListener('keydown', onKey)
    return () => removeEventListener('keydown', onKey)
  }, [room, player])

  const say = submitted(({ text }, form) => {
    actInOrder('say', { room, player, text })
    form.reset()
    form.querySelector('input')?.blur()
  })
  /** @param {View} view */
  const body = view => html`
    <${Card}
      title="Match ${view.room.match}${view.room.lastWinner && `. ${view.room.lastWinner} won the last one`}"
      span="8"
      tools=${html`<${Tabs} names=${ROOMS} chosen=${room} onChoose=${setRoom} />`}
    >
      <${Board} view=${view} />
    <//>
    <${Card} title="Players and chat" span="4">
      ${
        !player &&
        html`<form onSubmit=${submitted(({ name }) => setPlayer(name.trim()))}>
          <input name="name" placeholder="Your name" aria-label="Your name" maxlength="16" required /><button>
            Join
          </button>
        </form>`
      }
      <${Bars}
        most=${view.board.coinsToWin}
        rows=${view.room.players.map(({ player, coins }, seat) => [player, coins, TONES[seat % TONES.length]])}
      />
      <p class="hint">
        Move with the arrow keys. The first with ${view.board.coinsToWin} coins wins. Open a second tab for a second
        player.
      </p>
      ${player && html`<div class="row">${Object.entries({ left: '←', up: '↑', down: '↓', right: '→' }).map(([way, arrow]) => html`<button class="quiet" aria-label=${way} onClick=${() => move(way)}>${arrow}</button>`)}</div>`}
      <div class="chat">${view.chat.toReversed().map(({ player, text }) => html`<p><b>${player}</b> ${text}</p>`)}</div>
      ${
        player &&
        html`<form onSubmit=${say}>
          <input
            name="text"
            placeholder="Message"
            aria-label="Message"
            maxlength="500"
            autocomplete="off"
            required
          /><button>Send</button>
        </form>`
      }
    <//>
    <${Card} title="Leaderboard" span="6">
      <${Table}
        head=${['#', 'Player', 'Matches', 'Coins', 'Wins']}
        rows=${view.leaders.map(leader => [leader.rank, leader.player === player ? html`<b class="blue">${player}</b>` : leader.player, count(leader.matches), count(leader.coins), count(leader.wins)])}
      />
    <//>
    <${Card} title="Match statistics" span="6">
      <${Table}
        head=${['Room', 'Matches', 'Moves a match', 'Fewest moves']}
        rows=${view.statistics.map(({ room, matches, moves, fewestMoves }) => [room, count(matches), count(Math.round(moves / matches)), count(fewestMoves)])}
      />
    <//>
  `
  return html`<${Page} title="Game" about="A race for coins, with chat and a leaderboard" live=${live} body=${body} />`
})

/** @param {{ view: View }} props */
function Board({ view: { board, room } }) {
  const cells = Array.from({ length: board.width * board.height }, (_, i) => ({
    x: i % board.width,
    y: Math.floor(i / board.width),
  }))
  /** @param {{ x: number, y: number }} cell */
  const at = ({ x, y }) => ({ transform: `translate(${(x + 0.5) * CELL}px, ${(y + 0.5) * CELL}px)` })
  return html`<svg class="board" viewBox="-8 -16 ${board.width * CELL + 16} ${board.height * CELL + 24}" font-size="12">
    <g>
      ${cells.map(cell => html`<rect class="cell" x="-23" y="-23" width="46" height="46" rx="6" style=${at(cell)} />`)}
    </g>
    <g>
      ${room.coins.map(coin => html`<circle class="coin" r="10" style=${at(coin)} data-cell="${coin.x},${coin.y}" />`)}
    </g>
    <g>
      ${room.players.map(
        (one, seat) =>
          html` <g
            key=${one.player}
            class="moving ${TONES[seat % TONES.length]}"
            style=${at(one)}
            data-player=${one.player}
            data-cell="${one.x},${one.y}"
          >
            <circle class="piece" r="17" /><text y="-22">${one.player}</text>
          </g>`,
      )}
    </g>
  </svg>`
}
