// Reads an answer that comes as lines of JSON.
import { post, reasonOf } from './dom.js'

/** The node has refused a request, and would refuse it again. */
export class Refusal extends Error {}

/** The node sends a line at least every few seconds. */
const SILENCE_MAX_MS = 30_000

/**
 * Calls `take` with each value. An empty line only shows that the connection lives.
 * @template T
 * @param {string} path @param {unknown} body @param {AbortSignal} signal @param {(value: T) => void} take
 */
export async function readLines(path, body, signal, take) {
  const silence = new AbortController()
  const watch = () => window.setTimeout(() => silence.abort(), SILENCE_MAX_MS)
  let timer = watch()
  try {
    const response = await post(path, body, AbortSignal.any([signal, silence.signal]))
    if (!response.ok || !response.body) throw new (response.status < 500 ? Refusal : Error)(await reasonOf(response))
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
    for (let rest = '', piece; !(piece = await reader.read()).done;) {
      clearTimeout(timer)
      timer = watch()
      const lines = (rest + piece.value).split('\n')
      rest = lines.pop() ?? ''
      for (const line of lines.filter(Boolean)) {
        signal.throwIfAborted()
        const value = JSON.parse(line)
        if (value.error_code) throw new (String(value.error_code)[0] === '4' ? Refusal : Error)(value.message)
        take(value)
      }
    }
  } finally {
    clearTimeout(timer)
  }
}
