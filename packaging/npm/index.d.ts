export interface Options {
  /** Keys of server.properties. */
  settings?: Record<string, string | number | boolean>
  /** Topics to create, with their numbers of partitions. */
  topics?: Record<string, number>
  /** Time limit for the start; 30,000 by default. */
  timeoutMs?: number
}

export interface Broker {
  /** host:port of the first listener. */
  readonly bootstrapServers: string
  /** The broker's log so far. */
  log(): string
  /** Stops the broker and deletes its data. */
  stop(): Promise<void>
  [Symbol.asyncDispose](): Promise<void>
}

export interface HttpBroker extends Broker {
  /** The URL of the console, the schema registry, the REST proxy and live state, such as `http://127.0.0.1:40123`. */
  readonly httpUrl: string
}

/** Starts a broker on a free port. Rejects with the broker's own message if it does not start. */
export function start(options?: Options): Promise<Broker>

/** Like `start`, and the broker also serves HTTP on a free port. Rejects if a setting turns off HTTP or the console. */
export function startWithHttp(options?: Options): Promise<HttpBroker>

/** Path of the binary. */
export const binary: string
