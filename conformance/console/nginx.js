// Runs nginx with the examples of the guide as they stand there.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { freePort } from '../../examples/frame/cluster.js'
import { until } from './cluster.js'

/** @typedef {import('./cluster.js').Cluster} Cluster */

const guide = readFileSync(new URL('../../docs/guide/proxy.md', import.meta.url), 'utf8')
const [BARE, KEEPING, STRIPPING, ...further] = [...guide.matchAll(/^```nginx\n(.*?)^```/gms)].map(match => match[1])
assert.deepEqual(further, [])
export { BARE, KEEPING, STRIPPING }

/**
 * Starts nginx before the first node. The upstream `nodes` takes all nodes in turn.
 * @param {Cluster} cluster @param {string} locations @param {number} [port] @returns {Promise<number>} Its port.
 */
export async function startNginx(cluster, locations, port) {
  port ??= await freePort()
  const upstream = `upstream nodes { ${cluster.nodes.map(node => `server 127.0.0.1:${node.http} max_fails=0;`).join(' ')} }`
  const file = join(cluster.dir, `nginx-${port}.conf`)
  const folders = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi'].map(name => `${name}_temp_path ${file}.${name};`)
  const server = `server { listen 127.0.0.1:${port}; ${locations.replaceAll('9404', cluster.nodes[0].http)} }`
  const main = `daemon off; master_process off; pid ${file}.pid; events {}`
  writeFileSync(file, `${main} http { access_log off; log_not_found off; ${folders.join(' ')} ${upstream} ${server} }`)
  cluster.own(spawn('nginx', ['-e', 'stderr', '-p', cluster.dir, '-c', file], { stdio: 'inherit' }))
  await until('nginx answers', () => fetch(`http://127.0.0.1:${port}/healthz`).catch(() => false))
  return port
}
