// The types of live-state.mjs. They need neither the DOM library nor the types of Node.js.

/**
 * Keeps the current values of compacted topics in maps, and connects again after any failure.
 * `Value` is what the maps keep. Nothing checks that the records have this type, unless `read` does.
 */
export class LiveState<Value = unknown> {
  constructor(options: Options<Value>)
  /** The maps are current only while this is `live`. Until then they keep their last values. */
  readonly status: Status
  /** Why the status is not `live`, if that is known, or which records the filter cannot judge. */
  readonly problem: string
  /** The values of a topic by the text forms of their keys. It is always the same map. Throws for a topic that is not in `topics`. */
  map(topic: string): Map<string, Value>
  /** Ends the stream. Until then it keeps Node.js running. */
  close(): void
}

export interface Options<Value = unknown> {
  /** The names of compacted topics. */
  topics: readonly string[]
  /** The URLs to try in turn. */
  nodes: readonly string[]
  /** Further parameters, such as `key`, `prefix` and `where`. A list repeats its parameter. */
  query?: Query | undefined
  /** Options for fetch, such as a login, or a function that returns them for each attempt. */
  request?: FetchOptions | (() => FetchOptions | Promise<FetchOptions>) | undefined
  /** What a map keeps of a record: by default its value. With undefined, the key is left out. */
  read?: ((record: KeyRecord<any>) => Value | undefined) | undefined
  /** Called after the status or some values have changed. */
  onChange?: ((state: LiveState<Value>) => void) | undefined
}

export type Status = 'connecting' | 'loading' | 'live' | 'closed'

/** The last record of a key. */
export interface KeyRecord<Value = unknown> {
  topic: string
  partition: number
  offset: number
  /** Milliseconds since 1970. */
  timestamp: number
  key: unknown
  /** How `key` was decoded, such as `string`, or `binary` for base64. */
  key_format: string
  /** The key of this record in a map. */
  key_text: string
  value: Value
  /** How `value` was decoded, such as `json`, or `binary` for base64. */
  value_format: string
  /** The values are base64. */
  headers: { name: string; value: string | null }[]
}

export type Query =
  | Readonly<Record<string, string | readonly string[]>>
  | readonly (readonly string[])[]
  | (typeof globalThis extends { URLSearchParams: new () => infer Parameters } ? Parameters : never)
  | string

/** `RequestInit`, in a program that has this type. */
export type FetchOptions = typeof globalThis extends { fetch(url: string, options?: infer Init): unknown }
  ? Init
  : { headers?: Record<string, string> }
