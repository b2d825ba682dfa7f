// Starts Chromium.
import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { chromium } from 'playwright-core'

/** @param {string[]} flags Further ones for Chromium. */
export function startBrowser(flags = []) {
  const inPath = process.env.PATH.split(delimiter).map(dir => join(dir, 'chromium'))
  const executablePath = process.env.CHROMIUM ?? inPath.find(existsSync)
  if (!executablePath) throw new Error('Install Chromium, or set CHROMIUM to its path.')
  return chromium.launch({ executablePath, args: ['--disable-gpu', '--disable-quic', ...flags] })
}
