// Runs `ottla mirror`, which copies the edge node's topics to the centre, exactly once.
// In production the edge node does that itself, with the settings ottla.mirror.to and ottla.mirror.topics.
import { spawn } from 'node:child_process'
import { OTTLA } from '../frame/cluster.js'
import { endProcess } from '../frame/launch.js'
import { isStopping, log, onStop, stop } from '../frame/lifetime.js'
import { settings } from '../frame/settings.js'
import { commandLogin } from './login.js'
import { FORWARDED } from './topics.js'
import { openUplink } from './uplink.js'

const { brokers, edgeBrokers, mirrorPort } = settings()
const switched = await openUplink(signal => mirror.kill(signal))
const { config, env } = commandLogin()
const flags = [
  'mirror',
  `--from=${edgeBrokers}`,
  `--to=${switched ?? brokers}`,
  `--metrics=127.0.0.1:${mirrorPort}`,
  `--with-parent=${process.pid}`,
  ...(config ? [`--from-config=${config}`, `--to-config=${config}`] : []),
  ...FORWARDED.map(({ name }) => name.replaceAll('.', '\\.')),
]
// A pipe keeps the mirror's progress line out of a terminal that all services share.
const mirror = spawn(OTTLA, flags, { env, stdio: ['ignore', 'ignore', 'pipe'], detached: true })
mirror.stderr.pipe(process.stderr)
log(`ottla mirror is process ${mirror.pid}`)
mirror.on('exit', code => isStopping() || stop(code ?? 0))
onStop(() => (mirror.kill('SIGCONT'), endProcess(mirror, 'SIGTERM')))
