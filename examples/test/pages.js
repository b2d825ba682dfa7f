// Starts each application as a person does, and uses its page in Chromium. With SCREENSHOTS=1 it renews the pictures.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { delimiter, join } from 'node:path'
import { after, describe, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { chromium } from 'playwright-core'
import UPNG from 'upng-js'
import { freePort } from '../frame/cluster.js'
import { endProcess } from '../frame/launch.js'
import { until } from './rig.js'

const { env } = process
const MARKUP = '<img src=x onerror=alert(1)>'
const here = path => fileURLToPath(new URL(path, import.meta.url))
const executablePath =
  env.CHROMIUM ??
  env.PATH.split(delimiter)
    .map(dir => join(dir, 'chromium'))
    .find(existsSync)
assert.ok(executablePath, 'Install Chromium, or set CHROMIUM to its path.')
const browser = await chromium.launch({ executablePath, args: ['--disable-gpu', '--disable-quic'] })
after(() => browser.close())

const card = (page, title) => page.getByRole('region', { name: title })
const press = (page, name) => page.getByRole('button', { name, exact: true }).click()
const shows = (place, text) => place.getByText(text).first().waitFor()
/** Lets the plots fill for a picture. */
const linger = seconds => sleep(env.SCREENSHOTS ? seconds * 1000 : 0)

function pageTest(app, flags, use) {
  test(app, { timeout: 300_000 }, async t => {
    const [port, syslogPort] = [await freePort(), await freePort()]
    const rate = env.RATE ?? (env.SCREENSHOTS ? 500 : 100)
    const args = [here('../frame/start.js'), app, '--port', port, '--rate', rate, ...flags]
    const started = spawn(process.execPath, args, { env: { ...env, SYSLOG_PORT: syslogPort } })
    const context = await browser.newContext({ viewport: { width: 1280, height: 720 } })
    let output = ''
    for (const stream of [started.stdout, started.stderr]) stream.on('data', text => (output += text))
    t.after(() => context.close().then(() => endProcess(started, 'SIGINT')))
    context.setDefaultTimeout(120_000)
    const errors = []
    context.on('weberror', error => errors.push(error.error().stack))
    context.on('console', message => message.type() === 'error' && errors.push(message.text()))
    async function open() {
      const page = await context.newPage()
      await page.goto(`http://localhost:${port}`)
      return page
    }
    try {
      await until(
        'the application has started',
        () => (assert.equal(started.exitCode, null, `${app} has ended: ${output}`), output.includes('Open http')),
      )
      const page = await open()
      await use(page, { open, syslogPort })
      assert.equal(await page.locator('img').count(), 0)
      if (env.SCREENSHOTS) await photograph(page, here(`../${app}/screenshot.png`))
      await page.setViewportSize({ width: 375, height: 720 })
      const width = () => page.locator('html').evaluate(root => root.scrollWidth)
      await until('the page fits a phone', async () => (await width()) <= 375)
      if (env.PHONE_SHOTS) await page.screenshot({ path: `${env.PHONE_SHOTS}/${app}.png`, fullPage: true })
      assert.match(output, /^Ottla's console: https?:\/\/127\.0\.0\.1:\d+\/console\/$/m)
      assert.deepEqual(errors, [])
      assert.doesNotMatch(output, /has ended/)
    } catch (error) {
      console.error(output, errors)
      throw error
    }
  })
}

describe('pages', { concurrency: env.SCREENSHOTS ? 1 : 2 }, () => {
  pageTest('shop', ['--secure'], async page => {
    const order = card(page, 'Your order')
    await linger(20)
    await until('an order is in stock', async () => {
      await press(page, 'Place order')
      await shows(order, /Card charged €49.90|Sold out/)
      if (await order.getByText('Card charged').isVisible()) return true
      await page.reload()
    })
    await shows(order, 'Delivered')
  })

  pageTest('trading', [], async page => {
    await press(page, 'KELP')
    const ticket = card(page, 'Trade KELP')
    await shows(card(page, 'Order book'), '€')
    await linger(35)
    await ticket.getByLabel('Limit').fill('1')
    await press(page, 'Buy')
    await press(page, 'Cancel 100')
    await shows(ticket, 'cancelled')
    await ticket.getByLabel('Limit').fill('9000')
    await press(page, 'Buy')
    await shows(ticket, /^100 shares/)
    await ticket.getByLabel('Limit').fill('')
    await ticket.getByLabel('Shares').fill('5000')
    await press(page, 'Sell')
    await shows(ticket, 'over the limit')
  })

  pageTest('sensors', [], async page => {
    const figure = async name => Number((await card(page, name).locator('strong').innerText()).replaceAll(',', ''))
    await page.getByRole('button', { name: 'truck-07' }).dispatchEvent('click')
    await page.locator('[aria-label=truck-07][aria-pressed=true]').waitFor()
    await linger(15)
    await press(page, 'Cut the uplink')
    await shows(card(page, 'Uplink'), 'Cut')
    await linger(4)
    await until('a backlog has grown', async () => (await figure('Waiting at the edge')) > 300)
    const all = (await figure('Readings at the centre')) + 300
    await press(page, 'Restore the uplink')
    await until('the backlog has arrived', async () => (await figure('Readings at the centre')) > all)
    await shows(card(page, /^Alerts/), 'too warm')
    await linger(10)
  })

  pageTest('logs', [], async (page, { syslogPort }) => {
    await shows(card(page, 'Latest incidents'), 'error burst')
    await page.getByLabel('Search').fill('onerror')
    await until('the collector listens', () =>
      once(connect(syslogPort, '127.0.0.1').end(`<11>1 - pc me - - - ${MARKUP}\n`), 'close').catch(() => false),
    )
    await shows(card(page, 'Live tail'), MARKUP)
    await page.getByLabel('Search').fill('')
    await press(page, 'security')
    await shows(card(page, 'Live tail'), 'Accepted publickey')
    await press(page, 'all')
    await linger(35)
  })

  pageTest('game', [], async (ann, { open }) => {
    const bob = await open()
    for (const [page, name] of [
      [ann, 'Ann'],
      [bob, 'Bob'],
    ]) {
      await page.getByLabel('Your name').fill(name)
      await press(page, 'Join')
      await ann.locator(`[data-player=${name}]`).waitFor()
    }
    for (const [page, other, text] of [
      [ann, bob, 'Ready?'],
      [bob, ann, env.SCREENSHOTS ? 'Go!' : MARKUP],
    ]) {
      await page.getByLabel('Message').fill(text)
      await press(page, 'Send')
      await shows(other.locator('.chat'), text)
    }
    await takeCoin(bob, 'Bob')
    while (!(await card(ann, 'Ann won').isVisible())) await takeCoin(ann, 'Ann')
    await card(bob, 'Ann won').waitFor()
    await shows(card(ann, 'Leaderboard'), 'Ann')
    for (let i = 0; env.SCREENSHOTS && i < 5; i++) await (i % 2 ? takeCoin(bob, 'Bob') : takeCoin(ann, 'Ann'))
    await linger(10)
  })
})

/** Walks to the nearest coin with the arrow keys, around the other player. */
async function takeCoin(page, name) {
  const cells = selector => page.locator(selector).evaluateAll(all => all.map(({ dataset }) => dataset.cell))
  const [[start], players, coins] = await Promise.all([`[data-player=${name}]`, '[data-player]', '.coin'].map(cells))
  const ways = new Map([[start, []]])
  for (const [cell, keys] of ways) {
    if (coins.includes(cell)) {
      for (const key of keys) await page.keyboard.press(`Arrow${key}`)
      return page.locator(`[data-player=${name}][data-cell="${cell}"]`).waitFor()
    }
    const [x, y] = cell.split(',').map(Number)
    for (const [key, to] of Object.entries({ Up: [x, y - 1], Down: [x, y + 1], Left: [x - 1, y], Right: [x + 1, y] })) {
      const free = to[0] >= 0 && to[0] < 14 && to[1] >= 0 && to[1] < 9 && !players.includes(String(to))
      if (free && !ways.has(String(to))) ways.set(String(to), [...keys, key])
    }
  }
}

/** A palette makes the file a third as large. */
async function photograph(page, path) {
  const image = UPNG.decode(await page.screenshot({ fullPage: true }))
  writeFileSync(path, Buffer.from(UPNG.encode(UPNG.toRGBA8(image), image.width, image.height, 256)))
}
