// Simulates a bad uplink: while the switch is off, all connections to the centre break. Leave this out in production.
import { once } from 'node:events'
import net from 'node:net'
import { client } from '../frame/client.js'
import { follow } from '../frame/consumer.js'
import { log, onStop } from '../frame/lifetime.js'
import { settings } from '../frame/settings.js'
import { EDGE_ONLY } from './topics.js'

/**
 * Returns the addresses that lead through the switch. The nodes of `npm start` advertise them on a listener of their own.
 * Another centre has no such addresses, so the switch pauses the mirror by a signal.
 * @param {(signal: NodeJS.Signals) => unknown} signalMirror
 */
export async function openUplink(signalMirror) {
  const { uplink } = EDGE_ONLY
  const { edgeBrokers, uplinkPorts } = settings()
  /** @type {Set<net.Socket>} */
  const sockets = new Set()
  let up = true
  for (const [switched, port] of uplinkPorts) {
    const server = net.createServer({ noDelay: true }, near => {
      if (!up) return near.destroy()
      const far = net.connect({ host: '127.0.0.1', port, noDelay: true })
      const close = () => (sockets.delete(near), near.destroy(), far.destroy())
      for (const socket of [near, far]) socket.on('error', close).on('close', close)
      sockets.add(near)
      near.pipe(far).pipe(near)
    })
    await once(server.listen(switched, '127.0.0.1'), 'listening')
  }
  const edge = client({ brokers: edgeBrokers })
  const reader = follow({ kafka: edge, topics: [uplink.name], lingerMs: 0 }, async (_, message) => {
    up = (await uplink.read(message)).up
    if (uplinkPorts.length === 0) signalMirror(up ? 'SIGCONT' : 'SIGSTOP')
    if (!up) sockets.forEach(socket => socket.destroy())
    log(`the uplink is ${up ? 'up' : 'cut'}`)
  })
  onStop(reader.close)
  return uplinkPorts.length > 0 ? uplinkPorts.map(([switched]) => `127.0.0.1:${switched}`) : undefined
}
