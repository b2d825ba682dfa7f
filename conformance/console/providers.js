// Two OpenID providers on loopback, with the same clients and people: oidc-provider, and Keycloak if KEYCLOAK names its folder.
import { spawn } from 'node:child_process'
import { generateKeyPairSync } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { join } from 'node:path'
import Provider from 'oidc-provider'
import { freePort } from '../../examples/frame/cluster.js'
import { PASSWORD, until } from './cluster.js'

export const CLIENT_SECRET = 'a+secret/with:signs%'
const DEPARTMENTS = Array.from({ length: 300 }, (_, number) => `department-of-the-company-${number}`)
const GROUPS = { ann: ['ops'], bob: [], admin: [], max: [...DEPARTMENTS, 'ops'] }

export const startProvider = callback => (process.env.KEYCLOAK ? startKeycloak : startOidcProvider)(callback)

async function startOidcProvider(callback) {
  const port = await freePort()
  const issuer = `http://127.0.0.1:${port}`
  const device = ['urn:ietf:params:oauth:grant-type:device_code', 'refresh_token']
  const provider = new Provider(issuer, {
    clients: [
      { client_id: 'ottla', client_secret: CLIENT_SECRET, redirect_uris: [callback] },
      { client_id: 'ottla-cli', token_endpoint_auth_method: 'none', grant_types: device, response_types: [] },
    ],
    jwks: { keys: [generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' })] },
    claims: { profile: ['preferred_username'], groups: ['groups'] },
    conformIdTokenClaims: false,
    pkce: { required: () => true },
    features: { deviceFlow: { enabled: true }, revocation: { enabled: true } },
    // The console gets the name and the groups only from the userinfo endpoint. The groups of zoe are left out.
    findAccount: (context, sub) => ({
      accountId: sub,
      claims(use) {
        if (use === 'id_token' && context.oidc.client.clientId === 'ottla') return { sub }
        const elsewhere = { _claim_names: { groups: 'src1' }, _claim_sources: { src1: { endpoint: issuer } } }
        return { sub, preferred_username: sub, ...(sub === 'zoe' ? elsewhere : { groups: GROUPS[sub] }) }
      },
    }),
  })
  const server = createServer(provider.callback())
  await once(server.listen(port, '127.0.0.1'), 'listening')
  return { issuer, stop: () => server.close().closeAllConnections() }
}

async function startKeycloak(callback) {
  const home = process.env.KEYCLOAK
  const config = { 'claim.name': 'groups', 'full.path': 'false', 'id.token.claim': 'true' }
  const protocolMappers = [
    { name: 'groups', protocol: 'openid-connect', protocolMapper: 'oidc-group-membership-mapper', config },
  ]
  const attributes = { 'pkce.code.challenge.method': 'S256', 'oauth2.device.authorization.grant.enabled': 'true' }
  const realm = {
    realm: 'shop',
    enabled: true,
    revokeRefreshToken: true,
    groups: GROUPS.max.map(name => ({ name })),
    clients: [
      { clientId: 'ottla', secret: CLIENT_SECRET, redirectUris: [callback], protocolMappers, attributes },
      { clientId: 'ottla-cli', publicClient: true, protocolMappers, attributes },
    ],
    users: Object.entries(GROUPS).map(([username, groups]) => ({
      username,
      groups,
      enabled: true,
      firstName: username,
      lastName: 'Test',
      email: `${username}@example.com`,
      realmRoles: ['offline_access'],
      credentials: [{ type: 'password', value: PASSWORD }],
    })),
  }
  mkdirSync(join(home, 'data/import'), { recursive: true })
  writeFileSync(join(home, 'data/import/shop-realm.json'), JSON.stringify(realm))
  const port = await freePort()
  const flags = [
    'start-dev',
    '--db=dev-mem',
    '--import-realm',
    '--http-host=127.0.0.1',
    `--http-port=${port}`,
    '--log-level=warn',
  ]
  const child = spawn(join(home, 'bin/kc.sh'), flags, { stdio: 'inherit', detached: true })
  // The script may run Java as its child, so the signal goes to their process group.
  const stop = () => {
    if (child.exitCode !== null || !process.listeners('exit').includes(stop)) return
    process.off('exit', stop)
    process.kill(-child.pid, 'SIGKILL')
  }
  process.on('exit', stop)
  const issuer = `http://127.0.0.1:${port}/realms/shop`
  await until('Keycloak answers', async () => (await fetch(issuer).catch(() => null))?.ok)
  return { issuer, stop }
}

/** Fills in the provider's forms, until it sends the browser elsewhere or has no further button. */
export async function passProvider(page, issuer, user) {
  const button = page.getByRole('button', { name: /^(Sign.in|Continue|Yes)$/i })
  const isThere = () => new URL(page.url()).origin === new URL(issuer).origin
  // The page of a device code submits itself.
  await button.waitFor()
  for (let forms = 0; forms < 5 && isThere() && (await button.count()); forms++) {
    for (const field of await page.locator('input:is([name=login], [name=username]):visible').all())
      await field.fill(user)
    for (const field of await page.locator('input[name=password]').all()) await field.fill(PASSWORD)
    await page.waitForLoadState()
    await Promise.all([page.waitForEvent('load'), button.click()])
  }
}
