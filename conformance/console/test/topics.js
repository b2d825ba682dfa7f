import assert from 'node:assert/strict'
import { consoleTest, follow, hasTexts, press, shows } from '../rig.js'

consoleTest('topics: search, sort and pages', async ({ page, cluster, open, check }) => {
  const names = Array.from({ length: 52 }, (_, at) => `list.${String(at).padStart(2, '0')}`)
  await cluster.ottla(['topic', 'create', ...names, '-r', 1])
  await cluster.ottla(['produce', 'list.07'], 'x'.repeat(50_000))
  await open('/console/topics')
  const links = page.locator('tbody a')
  await page.keyboard.press('/')
  await page.keyboard.type('LIST.')
  await hasTexts(links, names.slice(0, 50))
  await follow(page, 'Next')
  await hasTexts(links, names.slice(50))
  await follow(page, 'Size')
  await hasTexts(links.first(), ['list.07'])
  await shows(page, '50.1 kB')
  await check()
  const csv = await (
    await cluster.fetch(await page.getByRole('link', { name: 'CSV' }).evaluate(link => link.pathname + link.search))
  ).text()
  assert.match(csv, /^"name","partitions",.*\r\n"list.07",1,1,1,50\d\d\d,/)
  assert.equal(csv.trim().split('\n').length, 53)
  await page.getByRole('searchbox').fill('<nothing>')
  await shows(page, 'No topic matches')
})

consoleTest('topics: a search that is typed before the scripts arrive', { only: 'one' }, async ({ page, cluster }) => {
  await cluster.ottla(['topic', 'create', 'early.one', 'early.two'])
  let release
  const typed = new Promise(resolve => (release = resolve))
  await page.route('**/console.js', route => typed.then(() => route.continue()))
  await page.goto(`${cluster.url}/console/topics`, { waitUntil: 'commit' })
  await page.getByRole('searchbox').fill('early.two')
  release()
  await hasTexts(page.locator('tbody a'), ['early.two'])
})

consoleTest('topics: create', async ({ page, cluster, open, check }) => {
  await open('/console/topics')
  await press(page, 'Create topic')
  await page.keyboard.type('made')
  await page.getByLabel('Partitions').fill('3')
  await page.getByLabel('Settings').fill('retention.ms=2d\nno.such=1')
  await press(page, 'Create')
  await shows(page.getByRole('alert'), 'no.such')
  await page.getByLabel('Settings').fill('retention.ms=2d')
  await shows(page, /^ottla topic create made --partitions 3 --config retention.ms=2d$/)
  await check()
  await press(page, 'Create')
  await shows(page, 'Created the topic made.')
  assert.match(await cluster.ottla(['topic', 'describe', 'made']), /172800000/)
})
