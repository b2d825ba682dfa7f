// `npm install` runs this. It copies the module for live state into the frame, so that a copy of the frame is complete.
import { copyFileSync, existsSync } from 'node:fs'

const source = new URL('../../shell/ottla-http-proxy/assets/live-state.mjs', import.meta.url)
const copy = new URL('live-state.mjs', import.meta.url)

// Outside Ottla's repository the frame keeps the module that it has.
if (existsSync(source)) copyFileSync(source, copy)
else if (!existsSync(copy)) throw new Error('frame/live-state.mjs is missing: save it from /live-state.mjs of a node')
