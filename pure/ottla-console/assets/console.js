// Starts the parts that every page has.
import { startActions } from './actions.js'
import { find, on, placed, post, recall, remember } from './dom.js'
import { startLive } from './live.js'
import { startPlots } from './plots.js'
import { isUtc, localize } from './times.js'

localize(document)
startActions()
startLive()
startPlots()

const zone = find(document, '#zone', HTMLSelectElement)
zone.value = isUtc ? 'UTC' : 'local'
zone.addEventListener('change', () => {
  remember('zone', zone.value)
  location.reload()
})

const theme = find(document, '#theme', HTMLSelectElement)
theme.value = recall('theme')
theme.addEventListener('change', () => remember('theme', (document.documentElement.dataset.theme = theme.value)))

// A logout also ends the other tabs, whose streams would go on.
const logouts = new BroadcastChannel(placed('/console/logout'))
const leave = () => location.assign(placed('/console/logged-out'))
logouts.addEventListener('message', leave)
on('click', '#log-out', async button => {
  const response = await post('/console/logout', {}).catch(() => null)
  if (!response?.ok) return void (button.textContent = 'Still logged in. Try again')
  logouts.postMessage(null)
  leave()
})

document.addEventListener('keydown', event => {
  const search = document.querySelector('main input[type=search]')
  const isTyping = event.target instanceof Element && event.target.closest('input, textarea, select, dialog')
  if (event.key !== '/' || isTyping || !(search instanceof HTMLInputElement)) return
  event.preventDefault()
  search.focus()
  search.select()
})
