// The kafkajs client, with TLS and a login if the settings have them.
import './kafkajs-fixes.cjs'
import kafkajs from 'kafkajs'
import { basename } from 'node:path'
import { settings } from './settings.js'

export const { AssignerProtocol, CompressionTypes, Partitioners } = kafkajs

/** @param {Partial<import('kafkajs').KafkaConfig>} [overrides] */
export function client(overrides) {
  const { brokers, tls, login } = settings()
  return new kafkajs.Kafka({
    clientId: basename(process.argv[1] ?? 'example', '.js'),
    brokers,
    ssl: tls,
    sasl: login && { mechanism: 'scram-sha-512', ...login },
    connectionTimeout: 10_000,
    // Few and quick retries: the callers start over with fresh metadata, and they log the errors.
    retry: { retries: 4, initialRetryTime: 25, maxRetryTime: 500 },
    logLevel: process.env.KAFKAJS_LOG_LEVEL ? undefined : kafkajs.logLevel.NOTHING,
    ...overrides,
  })
}

/**
 * Runs `use` with an admin client.
 * @template T @param {import('kafkajs').Kafka} kafka @param {(admin: import('kafkajs').Admin) => Promise<T>} use
 */
export async function withAdmin(kafka, use) {
  const admin = kafka.admin()
  try {
    await admin.connect()
    return await use(admin)
  } finally {
    await admin.disconnect()
  }
}
