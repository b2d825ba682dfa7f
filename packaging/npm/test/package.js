// Uses the installed package as its users do. `tsc` has checked the programs and written them to built/.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { copyFileSync, readdirSync } from 'node:fs'
import { basename } from 'node:path'
import { test } from 'node:test'
import { build } from 'vite'
import * as http from './built/http.mjs'
import * as released from './built/release-0.6.0.cjs'

const PAGE = 'programs/page.mts'

test('a program for release 0.6.0 runs', released.run)
for (const [name, run] of Object.entries(http)) test(name, run)

test('the package has no file of these tests', () => {
  const files = ['LICENSE', 'bin', 'index.d.ts', 'index.js', 'live-state.d.mts', 'live-state.mjs', 'package.json']
  assert.deepEqual(readdirSync('node_modules/ottla').sort(), files)
})

test('the types pass with each module resolution, with and without the types of browsers and of Node.js', () => {
  const programs = readdirSync('programs').map(name => `programs/${name}`)
  compile('--module node16 --lib es2022,dom --types node', programs)
  compile('--module preserve --moduleResolution bundler --lib es2022 --types node', programs)
  compile('--module preserve --moduleResolution bundler --lib es2022,dom --typeRoots none', [PAGE])
  compile('--module nodenext --lib es2022 --typeRoots none', [PAGE])
})

test('a saved copy of the module passes strict tsc', () => {
  copyFileSync('node_modules/ottla/live-state.mjs', 'saved.mjs')
  const flags = '--allowJs --checkJs --noUncheckedIndexedAccess --exactOptionalPropertyTypes --module nodenext'
  compile(`${flags} --lib es2022 --types node`, ['saved.mjs'])
  compile(`${flags} --lib es2022,dom --typeRoots none`, ['saved.mjs'])
})

test('a bundle for browsers has only the page and the module', async () => {
  const rollupOptions = { input: PAGE, preserveEntrySignatures: 'strict' }
  // Without inlining, each file that the bundler takes for an asset is an output of its own.
  const { output } = await build({ logLevel: 'error', build: { write: false, assetsInlineLimit: 0, rollupOptions } })
  assert.deepEqual(
    output.map(file => file.moduleIds?.map(id => basename(id)) ?? file.fileName),
    [['live-state.mjs', 'page.mts']],
  )
})

/** @param {string} flags @param {string[]} files */
function compile(flags, files) {
  const words = `--ignoreConfig --noEmit --strict --skipLibCheck false --target es2022 ${flags}`.split(' ')
  const { status, stdout } = spawnSync('node_modules/.bin/tsc', [...words, ...files], { encoding: 'utf8' })
  assert.deepEqual({ flags, status, stdout }, { flags, status: 0, stdout: '' })
}
