// Simulates a bad uplink: while the switch is off, all connections to the centre break. Leave this out in production.
import net from 'node:net'
import tls from 'node:tls'
import { follow } from '../frame/consumer.js'
import { log, onStop } from '../frame/lifetime.js'
import { EDGE_ONLY } from './topics.js'

/** @param {import('kafkajs').Kafka} edge @returns {import('kafkajs').ISocketFactory} */
export function switchedSockets(edge) {
  const { uplink } = EDGE_ONLY
  /** @type {Set<net.Socket>} */
  const sockets = new Set()
  /** @param {net.Socket} socket */
  const cut = socket => socket.destroy(new Error('the uplink is cut'))
  let up = true
  const reader = follow({ kafka: edge, topics: [uplink.name], lingerMs: 0 }, async (_, message) => {
    up = (await uplink.read(message)).up
    log(`the uplink is ${up ? 'up' : 'cut'}`)
    if (!up) sockets.forEach(cut)
  })
  onStop(reader.close)
  return ({ host, port, ssl, onConnect }) => {
    if (!up) return cut(new net.Socket())
    const socket = ssl ? tls.connect({ host, port, ...ssl }, onConnect) : net.connect({ host, port }, onConnect)
    sockets.add(socket)
    return socket.on('close', () => sockets.delete(socket))
  }
}
