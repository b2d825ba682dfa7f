// Uses the installed package as its users do. `tsc` has checked the programs and written them to built/.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { test } from 'node:test'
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

/** @param {string} flags @param {string[]} files */
function compile(flags, files) {
  const words = `--noEmit --strict --skipLibCheck false --target es2022 ${flags}`.split(' ')
  const { status, stdout } = spawnSync('node_modules/.bin/tsc', [...words, ...files], { encoding: 'utf8' })
  assert.deepEqual({ flags, status, stdout }, { flags, status: 0, stdout: '' })
}
