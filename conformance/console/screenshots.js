// Photographs the console under load.
//   node screenshots.js --guide           renews the pictures of docs/guide/console.md
//   node screenshots.js FOLDER [PATH…]    each page on a desktop, light and dark, and on a phone
// LOAD_SECONDS is the time that the plots get to fill. CONSOLE_URL takes a running node in the place of a new one.
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import UPNG from 'upng-js'
import { startBrowser } from './browser.js'
import { Cluster } from './cluster.js'
import { startLoad } from './load.js'

const PAGES = ['', 'topics', 'topics/orders', 'groups', 'flow', 'schemas', 'cluster', 'waits', 'access']
const LOOKS = { light: [1440, 900, 'light'], dark: [1920, 1080, 'dark'], phone: [360, 780, 'light'] }

async function startNode() {
  const cluster = await Cluster.start()
  await startLoad(cluster)
  await sleep(1000 * (process.env.LOAD_SECONDS ?? 110))
  return cluster.url
}

/** A path that ends with `#open` opens a record. A palette makes the file a third as large. */
async function photograph(path, [width, height, colorScheme], file) {
  const page = await browser.newPage({ viewport: { width, height }, colorScheme, reducedMotion: 'reduce' })
  await page.goto(`${url}/console/${path}`)
  await sleep(1500)
  if (path.endsWith('#open')) {
    await page.getByRole('button', { name: 'Pause' }).click()
    await page.locator('td.offset a').nth(2).click()
    await page.locator('.record').waitFor()
  }
  const image = UPNG.decode(await page.screenshot())
  writeFileSync(file, Buffer.from(UPNG.encode(UPNG.toRGBA8(image), width, height, 256)))
  await page.close()
}

const [folder, ...paths] = process.argv.slice(2)
if (!folder) throw new Error('name a folder, or --guide')
const url = process.env.CONSOLE_URL ?? (await startNode())
const browser = await startBrowser()
if (folder === '--guide') {
  const inGuide = name => fileURLToPath(new URL(`../../docs/guide/${name}.png`, import.meta.url))
  await photograph('', [1360, 960, 'light'], inGuide('console'))
  await photograph('topics/orders#open', [1360, 960, 'dark'], inGuide('console-records'))
} else {
  mkdirSync(folder, { recursive: true })
  for (const path of paths.length > 0 ? paths : PAGES)
    for (const [name, look] of Object.entries(LOOKS))
      await photograph(path, look, join(folder, `${path.replace(/\W+/g, '-') || 'overview'}-${name}.png`))
}
await browser.close()
process.exit()
