// The server of a page. It folds topics into a view, pushes the view to browsers, and turns their actions into records.
// The view lives in memory: after a restart the server reads the topics again.
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { prettifyError, ZodError } from 'zod'
import { client } from './client.js'
import { follow } from './consumer.js'
import { BadRecord } from './formats.js'
import { log, onStop } from './lifetime.js'
import { followState } from './live.js'
import { Series } from './series.js'
import { settings } from './settings.js'
import { deadLetterTopic, loadSchemas } from './topics.js'

/** @typedef {import('node:http').IncomingMessage} Request */
/** @typedef {import('node:http').ServerResponse} Response */
/** @typedef {{ topic: import('./topics.js').Topic<any>, fold: (value: any) => void }} Source */
/** @typedef {{ perSecond: number, behindMs: number, deadLetters: number, lastError: string, status: string, problem: string }} Health */

const BODY_BYTES = 16 << 10
const LIBRARIES = { preact: 'preact', 'preact/hooks': 'preact/hooks', htm: 'htm', uplot: 'uplot/dist/uPlot.esm.js' }

/** @template T @param {import('./topics.js').Topic<T>} topic @param {(value: T) => void} fold @returns {Source} */
export const from = (topic, fold) => ({ topic, fold })

/**
 * @param {object} page
 * @param {string} page.app
 * @param {Source[]} page.sources
 * @param {import('./live.js').LiveTopic<any>[]} [page.states] Compacted topics, which a node folds for the page.
 * @param {(query: URLSearchParams) => object} page.view
 * @param {Record<string, (body: unknown) => Promise<object | void>>} [page.actions] Each serves `POST /NAME`.
 * @param {number} [page.everyMs] The time between two views.
 */
export async function runDashboard({ app, sources, states = [], view, actions = {}, everyMs = 250 }) {
  await loadSchemas([...sources, ...states].map(({ topic }) => topic))
  const health = readSources(app, sources, states, Math.min(100, everyMs / 2))
  const files = pageFiles(app)

  /** @param {Request} request @param {Response} response */
  async function answer(request, response) {
    // The page has no login. It refuses other host names, by which other sites could reach it.
    if (!/^(localhost|127\.0\.0\.1)(:\d+)?$/.test(request.headers.host ?? ''))
      return reply(response, 403, 'Use localhost.')
    const { pathname, searchParams } = new URL(request.url ?? '/', 'http://localhost')
    const [file, action] = [files.get(pathname), pathname.slice(1)]
    if (file) return response.writeHead(200, file.headers).end(file.body)
    if (pathname === '/events') return stream(response, everyMs, () => ({ ...view(searchParams), health: health() }))
    if (request.method !== 'POST' || !Object.hasOwn(actions, action)) return reply(response, 404, 'No such page.')
    // A form on another site cannot send this type.
    if (request.headers['content-type'] !== 'application/json') return reply(response, 415, 'Send application/json.')
    if (!(Number(request.headers['content-length']) <= BODY_BYTES))
      return reply(response, 413, `Send at most ${BODY_BYTES} bytes.`)
    reply(response, 200, (await actions[action](await json(request))) ?? {})
  }

  const server = createServer((request, response) =>
    answer(request, response).catch(error => {
      if (error instanceof ZodError) return reply(response, 400, prettifyError(error))
      if (error instanceof SyntaxError) return reply(response, 400, error.message)
      log(`cannot answer ${request.url}: ${error.stack}`)
      reply(response, 500, 'The server has failed. See its log.')
    }),
  )
  server.listen(settings().port, '127.0.0.1', () => process.send?.('listening'))
  onStop(() => server.close().closeAllConnections())
}

/**
 * @param {string} app @param {Source[]} sources @param {import('./live.js').LiveTopic<any>[]} states
 * @param {number} lingerMs @returns {() => Health}
 */
function readSources(app, sources, states, lingerMs) {
  const byName = new Map(sources.map(source => [source.topic.name, source]))
  const traffic = new Series(1000, 10)
  let [deadLetters, lastError] = [0, '']
  const topics = [...byName.keys(), deadLetterTopic(app).name]
  /** @param {number} timestamp */
  function count(timestamp) {
    traffic.add(Date.now(), 'records')
    traffic.add(Date.now(), 'ageMs', Date.now() - timestamp)
  }
  const state = states.length > 0 ? followState(states, count) : { status: 'live', problem: '' }
  const reader = follow({ kafka: client(), topics, lingerMs }, async (topic, message) => {
    count(Number(message.timestamp))
    const source = byName.get(topic)
    if (!source) {
      deadLetters++
      lastError = `${message.headers?.source}: ${message.headers?.error}`
      return
    }
    try {
      source.fold(await source.topic.read(message))
    } catch (error) {
      // The service that reads the topic writes the dead letter.
      if (!(error instanceof BadRecord)) throw error
    }
  })
  onStop(reader.close)
  return () => {
    const [records, ageMs] = traffic
      .columns(['records', 'ageMs'])
      .slice(1)
      .map(column => column.slice(-3).reduce((a, b) => a + b))
    return {
      perSecond: Math.round(records / 3),
      behindMs: Math.round(ageMs / (records || 1)),
      deadLetters,
      lastError,
      status: state.status,
      problem: state.problem,
    }
  }
}

/** Server-sent events. A slow browser misses views, and nothing queues up for it. @param {Response} response @param {number} everyMs @param {() => object} view */
function stream(response, everyMs, view) {
  response.writeHead(200, { 'Content-Type': 'text/event-stream', 'Cache-Control': 'no-store' }).write('retry: 500\n\n')
  const push = () => response.writableNeedDrain || response.write(`data: ${JSON.stringify(view())}\n\n`)
  const timer = setInterval(push, everyMs)
  response.on('close', () => clearInterval(timer))
  push()
}

/** @param {Response} response @param {number} status @param {object | string} body A string is an error. */
function reply(response, status, body) {
  if (!response.headersSent) response.writeHead(status, { 'Content-Type': 'application/json' })
  response.end(JSON.stringify(typeof body === 'string' ? { error: body } : body))
}

/** All files that the server hands out. The browser loads the libraries as they are, so there is no build step. @param {string} app */
function pageFiles(app) {
  /** @param {string} name */
  const read = name => readFileSync(new URL(import.meta.resolve(name)), 'utf8')
  const imports = JSON.stringify({
    imports: Object.fromEntries(Object.keys(LIBRARIES).map(name => [name, `/lib/${name}`])),
  })
  const policy = `default-src 'self' data:; script-src 'self' 'sha256-${createHash('sha256').update(imports).digest('base64')}'`
  const files = [
    [
      '/',
      'text/html',
      read('./page/index.html')
        .replaceAll('APP', app)
        .replace('<!-- imports -->', `<script type="importmap">${imports}</script>`),
    ],
    ['/style.css', 'text/css', read('uplot/dist/uPlot.min.css') + read('./page/style.css')],
    ['/frame/page/parts.js', 'text/javascript', read('./page/parts.js')],
    [`/${app}/page.js`, 'text/javascript', read(`../${app}/page.js`)],
    ...Object.entries(LIBRARIES).map(([name, file]) => [`/lib/${name}`, 'text/javascript', read(file)]),
  ]
  return new Map(
    files.map(([path, type, body]) => [
      path,
      { body, headers: { 'Content-Type': `${type}; charset=utf-8`, 'Content-Security-Policy': policy } },
    ]),
  )
}
