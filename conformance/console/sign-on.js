// The guide "Single sign-on" in Chromium. nginx shows three nodes below /kafka, and sends each request to the next one.
// SCREENSHOTS=FOLDER saves pictures.
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { promisify } from 'node:util'
import { freePort, neutralVariables } from '../../examples/frame/cluster.js'
import { startBrowser } from './browser.js'
import { Cluster, OTTLA, PASSWORD, PATIENCE_MS, until } from './cluster.js'
import { KEEPING, startNginx } from './nginx.js'
import { CLIENT_SECRET, passProvider, startProvider } from './providers.js'
import { follow, press, shows } from './rig.js'

const guide = readFileSync(new URL('../../docs/guide/sign-on.md', import.meta.url), 'utf8')
const [GRANT, SET_PROFILE, USE_PROFILE, LOG_IN, CREATE_TOPIC, LOG_OUT, ...further] = guide.match(/(?<=^\$ ottla ).*/gm)
assert.deepEqual(further, [])

// Each start of a node adds a listener for the exit.
process.setMaxListeners(20)

let browser, cluster, provider, settings, site
before(async () => {
  const port = await freePort()
  // The provider is at 127.0.0.1, so the callback comes from another site.
  site = `http://localhost:${port}/kafka`
  provider = await startProvider(`${site}/console/login/callback`)
  const { jwks_uri } = await (await fetch(`${provider.issuer}/.well-known/openid-configuration`)).json()
  const own = guide
    .replace('https://id.example.com/jwks', jwks_uri)
    .replace('SCRAM-SHA-512', 'PLAIN')
    .replaceAll('https://id.example.com', provider.issuer)
    .replaceAll('https://kafka.example.com', site)
  settings = {
    ...Object.fromEntries(own.match(/^[a-z.]+=.*/gm).map(line => line.split('='))),
    'ottla.http.path': '/kafka',
    'ottla.audit.topic': 'audit',
  }
  Object.assign(process.env, { CLIENT_SECRET, SESSION_SECRET: 's'.repeat(32) })
  // The pages of oidc-provider name a font on the internet.
  browser = await startBrowser([
    '--no-proxy-server',
    '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE localhost, EXCLUDE 127.0.0.1',
  ])
  cluster = await Cluster.start({ count: 3, isSecure: true, settings })
  await startNginx(cluster, KEEPING.replace('127.0.0.1:9404', 'nodes'), port)
  await cluster.ottla(GRANT.split(' '))
  await cluster.ottla(
    'acl allow ops --members --cluster --operation describe,describe-configs,alter-configs'.split(' '),
  )
  await cluster.ottla(['topic', 'create', 'shop.orders', '-p', 3, '-r', 3])
  const records = [0, 1, 2].map(partition => JSON.stringify({ partition, value: `order ${partition}` }))
  await cluster.ottla(['produce', 'shop.orders', '-i', 'jsonl', '--keep-partition'], records.join('\n'))
})
after(async () => {
  provider.stop()
  await browser.close()
  cluster.stop()
})

async function newPage(t, options) {
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, ...options })
  context.setDefaultTimeout(PATIENCE_MS)
  t.after(() => context.close())
  return context.newPage()
}

async function logIn(t, user, url = `${site}/console/topics/shop.orders`) {
  const page = await newPage(t)
  await page.goto(url)
  await passProvider(page, provider.issuer, user)
  return page
}

const picture = (page, name) =>
  process.env.SCREENSHOTS && page.screenshot({ path: join(process.env.SCREENSHOTS, `${name}.png`) })
const sessionOf = async page => (await page.context().cookies()).find(({ name }) => name.startsWith('ottla_session'))
const statusWith = async ({ name, value }, path = '/console/topics') =>
  (await fetch(site + path, { headers: { cookie: `${name}=${value}` } })).status

async function restart(node, changed) {
  node.process.kill()
  await until('the node has stopped', () => node.process.exitCode !== null)
  await cluster.startNode(node, { ...settings, ...changed })
}

test('a login outlasts a restart, returns to its page, has the rights of its group at all nodes, and ends', async t => {
  const page = await newPage(t)
  await page.goto(`http://127.0.0.1:${cluster.nodes[1].http}/console/topics/shop.orders/partitions?page=1`)
  await picture(page, 'provider')
  await restart(cluster.nodes[2])
  await passProvider(page, provider.issuer, 'ann')
  assert.equal(page.url(), `${site}/console/topics/shop.orders/partitions?page=1`)
  await follow(page, 'Records')
  for (const text of ['Logged in as sso:ann', 'order 0', 'order 1', 'order 2']) await shows(page, text)
  await picture(page, 'logged-in')
  for (const [name, path, text] of [
    ['right', 'access/check?user=sso:ann&name=shop.orders', 'Membership in the group ops gives this right.'],
    ['no-right', 'access/check?user=sso:bob&name=shop.orders', 'Membership in the group ops would give this right.'],
    ['broker', 'brokers/2', 'data-2'],
    ['broker-settings', 'brokers/2/settings?q=oidc', 'hidden'],
  ]) {
    await page.goto(`${site}/console/${path}`)
    await shows(page, text)
    await picture(page, name)
  }
  const session = await sessionOf(page)
  assert.deepEqual([session.httpOnly, session.sameSite, session.path], [true, 'Lax', '/kafka/console'])
  const changed = { ...session, value: session.value.replace(/^./, first => (first === 'A' ? 'B' : 'A')) }
  assert.deepEqual(
    [await statusWith(session), await statusWith(changed), await statusWith(session, '/topics')],
    [200, 401, 401],
  )
  const otherTab = await page.context().newPage()
  await otherTab.goto(`${site}/console/topics/shop.orders`)
  await press(page, 'Log out')
  for (const tab of [page, otherTab]) await shows(tab, 'You are logged out')
  await picture(page, 'logged-out')
  assert.equal(await sessionOf(page), undefined)
  await follow(page, 'Topics')
  await page.locator('input[name=password]').waitFor()
})

test('each person gets in with their rights, or is told why not', async t => {
  await shows(await logIn(t, 'max'), 'order 2')
  const bob = await logIn(t, 'bob')
  await shows(bob, 'User:sso:bob may not')
  await shows(bob, 'Log out')
  const admin = await logIn(t, 'admin')
  await shows(admin, 'User:sso:admin may not')
  // Keycloak never leaves groups out.
  if (!process.env.KEYCLOAK) await shows(await logIn(t, 'zoe'), '_claim_names')
})

test('a callback works once, and leads to no other site', async t => {
  const page = await newPage(t)
  await page.goto(`${site}/console/login?to=${encodeURIComponent('/\\other.test')}`)
  const asked = page.waitForRequest(/login\/callback\?/)
  await passProvider(page, provider.issuer, 'ann')
  assert.equal(page.url(), `${site}/console/`)
  const callback = await asked
  const { cookie } = await callback.allHeaders()
  for (const headers of [{}, { cookie }, { cookie }, { cookie }]) {
    const replay = await fetch(callback.url(), { headers, redirect: 'manual' })
    assert.deepEqual([replay.status, replay.headers.getSetCookie()], [403, []])
  }
})

test('ten tabs log in at once after their session has ended', async t => {
  const page = await logIn(t, 'ann')
  await page.context().clearCookies({ name: /^ottla_session/ })
  await shows(page, 'the session has ended. Reload the page to log in')
  const urls = Array.from({ length: 10 }, (_, tab) => `${site}/console/topics?q=${tab}`)
  const tabs = await Promise.all(urls.map(() => page.context().newPage()))
  await Promise.all(tabs.map((tab, at) => tab.goto(urls[at])))
  assert.deepEqual(
    tabs.map(tab => tab.url()),
    urls,
  )
})

test('the commands log in by the device flow, renew the login together, and log out', async t => {
  const env = { ...neutralVariables(), XDG_CONFIG_HOME: cluster.dir }
  const own = line =>
    line.replace('https://id.example.com', provider.issuer).replace(/kafka.example.com:9092/, cluster.bootstrap)
  const run = line => promisify(execFile)(OTTLA, own(line).split(' '), { env, timeout: PATIENCE_MS })
  await run(SET_PROFILE)
  await run(USE_PROFILE)
  const login = run(LOG_IN)
  let said = ''
  login.child.stderr.on('data', text => (said += text))
  await logIn(
    t,
    'ann',
    await Promise.race([login, until('the command shows a link', () => said.match(/Open (\S+) in/)?.[1])]),
  )
  assert.equal((await login).stdout, 'work is logged in as sso:ann\n')
  const file = join(cluster.dir, 'ottla/logins/work.json')
  const age = () => writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file)), received_ms: 0 }))
  age()
  await Promise.all(
    [
      CREATE_TOPIC,
      ...cluster.nodes.map(node => `topic create shop.${node.id} --profile work -b 127.0.0.1:${node.kafka}`),
    ].map(run),
  )
  age()
  assert.equal((await run('consume shop.orders -e')).stdout.match(/order/g).length, 3)
  await assert.rejects(run('topic create salaries'), /authoriz/i)
  assert.equal(statSync(file).mode & 0o777, 0o600)
  const line = await until(
    'the change is audited',
    async () => (await cluster.ottla(['consume', 'audit', '-e'])).match(/.*TOPIC:shop.returns.*/)?.[0],
  )
  const { principal, groups, granted_by } = JSON.parse(line)
  assert.deepEqual([principal, groups, granted_by], ['User:sso:ann', ['ops'], ['ops']])
  age()
  const copy = readFileSync(file)
  await run(LOG_OUT)
  assert.equal(JSON.parse(readFileSync(file)).refresh_token, null)
  await assert.rejects(run('topic list'), /run `ottla login`/)
  writeFileSync(file, copy)
  await assert.rejects(run('topic list'), /invalid_grant.*run `ottla login`/)
})

test('a group cannot be denied, and is a user without --members', async () => {
  const flags = ['--bootstrap-server', cluster.bootstrap, '--command-config', cluster.clientFile]
  await assert.rejects(
    cluster.ottla(['kafka-acls', ...flags, '--add', '--deny-principal', 'Group:ops', '--topic', 'x']),
  )
  assert.doesNotMatch(await cluster.ottla(['acl', 'list']), /DENY/)
  assert.match(await cluster.ottla('acl allow Group:ops --topic x --operation read'.split(' ')), /User:Group:ops/)
})

test("without the prefix, nobody gets the name of the nodes' user", async t => {
  for (const node of cluster.nodes) await restart(node, { 'ottla.oauthbearer.name.prefix': '' })
  const admin = await logIn(t, 'admin')
  await shows(admin, "the name of a node's own user")
  assert.equal(await sessionOf(admin), undefined)
})

test('a copy of a cookie expires', async t => {
  for (const node of cluster.nodes) await restart(node, { 'ottla.console.session.ms': 10_000 })
  const page = await newPage(t)
  await page.goto(`${site}/console/topics`)
  const answered = page.waitForResponse(/login\/callback\?/)
  await passProvider(page, provider.issuer, 'ann')
  const [, name, value] = (await (await answered).headerValue('set-cookie')).match(/(ottla_session[^=]*)=([^;]*)/)
  await until('the session has ended', async () => (await statusWith({ name, value })) === 401)
})

test('a password works while the provider is down', async t => {
  provider.stop()
  await until('all nodes know it', async () => {
    const ask = node => fetch(`http://127.0.0.1:${node.http}/console/login?to=`, { redirect: 'manual' })
    return (await Promise.all(cluster.nodes.map(ask))).every(answer => answer.status === 503)
  })
  const page = await newPage(t, { httpCredentials: { username: 'admin', password: PASSWORD } })
  await page.goto(`${site}/`)
  await shows(page, 'cannot reach the provider')
  await picture(page, 'provider-down')
  await follow(page, 'Use a password')
  await follow(page, 'Topics')
  await follow(page, 'shop.orders')
  for (const text of ['Logged in as admin', 'order 1']) await shows(page, text)
})

test('a node refuses sign-on without an authorizer', async () => {
  const own = Object.entries(settings).filter(([key]) => /^(config|ottla.console)/.test(key))
  await assert.rejects(Cluster.start({ settings: Object.fromEntries(own) }), /everybody whom the provider knows/)
  const check = ['config', 'check', '--config', cluster.write('open', Object.fromEntries(own))]
  await assert.rejects(promisify(execFile)(OTTLA, check), ({ stdout, stderr }) =>
    /everybody whom/.test(stdout + stderr),
  )
})
