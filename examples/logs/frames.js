// Cuts a stream of bytes into lines.
import { LINE_BYTES } from './topics.js'

export class Frames {
  /** The beginning of the next line. */
  #pending = Buffer.alloc(0)
  /** The rest of an overlong line is still coming: this many bytes, or all up to a line feed. @type {number | 'line'} */
  #skip = 0

  /**
   * @param {object} options
   * @param {boolean} [options.counted] Also accepts syslog's `LENGTH <MESSAGE` (RFC 6587).
   * @param {boolean} [options.skipping] Begins inside an overlong line.
   */
  constructor({ counted = false, skipping = false }) {
    this.counted = counted
    if (skipping) this.#skip = 'line'
  }

  /** The lines that `chunk` completes. An overlong line comes once, with its beginning. @param {Buffer} chunk */
  push(chunk) {
    let bytes = Buffer.concat([this.#pending, chunk])
    const lines = []
    while (bytes.length > 0) {
      const prefix = this.counted && !this.#skip ? /^([1-9]\d{0,8}) </.exec(bytes.toString('latin1', 0, 11)) : null
      const start = prefix ? prefix[1].length + 1 : 0
      const length = prefix ? Number(prefix[1]) : this.#skip || 'line'
      const end = length === 'line' ? bytes.indexOf('\n') : start + length
      const complete = end >= 0 && end <= bytes.length
      if (!complete && !this.#skip && bytes.length - start <= LINE_BYTES) break
      if (!this.#skip) lines.push(bytes.subarray(start, complete ? end : undefined))
      this.#skip = complete ? 0 : length === 'line' ? 'line' : end - bytes.length
      bytes = bytes.subarray(complete ? end + Number(length === 'line') : bytes.length)
    }
    this.#pending = bytes
    return lines.filter(line => line.length > 0)
  }

  /** The last line, if the stream ends without a line feed. */
  rest() {
    return this.#pending
  }

  /** Whether the stream is inside an overlong line. */
  get skipping() {
    return this.#skip !== 0
  }
}
