// Turns values into bytes and back: Avro and Protobuf with a schema registry, or JSON without one.
import { readFileSync } from 'node:fs'
import { Agent } from 'node:https'
import { persist } from './lifetime.js'
import { settings } from './settings.js'

/**
 * @template T
 * @typedef {object} Format
 * @property {(subject: string) => Promise<void>} [register] Registers the schema; the registry checks compatibility.
 * @property {(subject: string) => Promise<void>} [load] Looks the schema up. It must have run before `encode`.
 * @property {(value: T) => Buffer} encode
 * @property {(bytes: Buffer) => T | Promise<T>} decode Throws BadRecord if the bytes are at fault.
 */

/** Moves on when a registry fails. */
let registryTurn = 0

/** A record that no retry will mend. It goes to the dead letters. */
export class BadRecord extends Error {}

/** @template T @param {import('zod').ZodType<T>} shape @returns {Format<T>} */
export function json(shape) {
  return {
    encode: value => Buffer.from(JSON.stringify(value)),
    decode(bytes) {
      const { data, error } = shape.safeParse(orBad(() => JSON.parse(bytes.toString())))
      if (error) throw new BadRecord(`${error.issues[0].path.join('.')}: ${error.issues[0].message}`)
      return data
    },
  }
}

/** Reads records of any compatible version as the version in `file`. @param {URL} file @returns {Format<any>} */
export function avro(file) {
  const schema = registered('AVRO', file)
  const resolvers = new Map()
  return {
    register: schema.register,
    load: schema.load,
    encode: value => Buffer.concat([schema.header, schema.type.toBuffer(value)]),
    async decode(bytes) {
      const id = schemaId(bytes)
      if (!resolvers.has(id)) {
        const writer = await ask(registry => registry.getSchema(id).catch(nullIfUnknown))
        if (!writer) throw new BadRecord(`the registry has no schema ${id}`)
        resolvers.set(
          id,
          orBad(() => schema.type.createResolver(writer)),
        )
      }
      return orBad(() => schema.type.fromBuffer(bytes.subarray(5), resolvers.get(id)))
    },
  }
}

/** The first message in `file`. Field numbers let it read other versions. @param {URL} file @returns {Format<any>} */
export function protobuf(file) {
  const schema = registered('PROTOBUF', file)
  // Confluent's format names the message after the id. A zero stands for the first.
  const firstMessage = Buffer.of(0)
  return {
    register: schema.register,
    load: schema.load,
    encode(value) {
      const { message } = schema.type
      return Buffer.concat([schema.header, firstMessage, message.encode(message.fromObject(value)).finish()])
    },
    decode(bytes) {
      schemaId(bytes)
      const decoded = orBad(() => schema.type.fromBuffer(bytes.subarray(5)))
      return schema.type.message.toObject(decoded, { longs: Number, enums: String, defaults: true })
    },
  }
}

/** @param {'AVRO' | 'PROTOBUF'} type @param {URL} file */
function registered(type, file) {
  /** @type {any} */
  const source = { type, schema: readFileSync(file, 'utf8') }
  const schema = {
    /** A zero and the schema's id. */
    header: Buffer.alloc(5),
    /** @type {any} */
    type: undefined,
    /** @param {string} subject */
    async register(subject) {
      await ask(registry => registry.register(source, { subject }))
    },
    /** @param {string} subject */
    async load(subject) {
      const id = await ask(registry => registry.getRegistryIdBySchema(subject, source))
      schema.header.writeInt32BE(id, 1)
      schema.type = await ask(registry => registry.getSchema(id))
    },
  }
  return schema
}

/**
 * Asks the registries in turn until one answers. An outage of the registry must not turn records into dead letters.
 * @template T @param {(registry: import('@kafkajs/confluent-schema-registry').SchemaRegistry) => Promise<T>} question
 */
async function ask(question) {
  const { SchemaRegistry } = await import('@kafkajs/confluent-schema-registry')
  const { registries, login, tls } = settings()
  return persist('use the schema registry', async () => {
    const turn = registryTurn
    const host = registries[turn % registries.length]
    const agent = host.startsWith('https:') ? new Agent(tls) : undefined
    return question(new SchemaRegistry({ host, auth: login, agent, retry: { retries: 0 } })).catch(error => {
      registryTurn = turn + 1
      throw error
    })
  })
}

/** @param {any} error */
function nullIfUnknown(error) {
  if (error.status === 404) return null
  throw error
}

/** @param {Buffer} bytes */
function schemaId(bytes) {
  if (bytes.length < 5 || bytes[0] !== 0 || bytes.readInt32BE(1) < 1) throw new BadRecord('the value names no schema')
  return bytes.readInt32BE(1)
}

/** @template T @param {() => T} read */
function orBad(read) {
  try {
    return read()
  } catch (error) {
    throw new BadRecord(/** @type {Error} */ (error).message)
  }
}
