// Takes syslog and JSON lines by UDP and TCP, and stores each line as it came. Parsing comes later, so that a new
// parser can read the old lines again.
import { createSocket } from 'node:dgram'
import { createServer } from 'node:net'
import { log, onStop } from '../frame/lifetime.js'
import { openSender } from '../frame/sender.js'
import { settings } from '../frame/settings.js'
import { Frames } from './frames.js'
import { lineRecord } from './topics.js'

/** UDP cannot slow a sender down. While the cluster is away, datagrams beyond this are dropped. */
const WAITING_BYTES = 32 << 20
const FLUSH_EVERY_MS = 50

const { syslogHost, syslogPort } = settings()
const send = await openSender()

const tcp = createServer(async socket => {
  const source = `tcp:${socket.remoteAddress}:${socket.remotePort}`
  const frames = new Frames({ counted: true })
  try {
    // Nothing is read during a send, so TCP slows the sender down.
    for await (const chunk of socket) await send(frames.push(chunk).map(line => lineRecord(source, line)))
    if (frames.rest().length > 0) await send([lineRecord(source, frames.rest())])
  } catch (error) {
    log(`${source}: ${/** @type {Error} */ (error).message}`)
  }
})

/** @type {import('../frame/topics.js').Outgoing[]} */
const waiting = []
let [waitingBytes, dropped] = [0, 0]
const udp = createSocket({ type: syslogHost.includes(':') ? 'udp6' : 'udp4', recvBufferSize: 4 << 20 })
udp.on('message', (datagram, { address }) => {
  if (waitingBytes > WAITING_BYTES) return dropped++
  const record = lineRecord(`udp:${address}`, datagram.at(-1) === 10 ? datagram.subarray(0, -1) : datagram)
  waitingBytes += record.value?.length ?? 0
  waiting.push(record)
})

async function flush() {
  const records = waiting.splice(0)
  await send(records)
  for (const { value } of records) waitingBytes -= value?.length ?? 0
  if (records.length > 0 && dropped > 0) {
    log(`LOST: ${dropped} datagrams, because the cluster did not keep up`)
    dropped = 0
  }
}
setInterval(flush, FLUSH_EVERY_MS)

udp.bind(syslogPort, syslogHost, () =>
  tcp.listen(syslogPort, syslogHost, () => log(`listens on ${syslogHost}:${syslogPort}, UDP and TCP`)),
)
onStop(() => {
  tcp.close()
  udp.close()
  return flush()
})
