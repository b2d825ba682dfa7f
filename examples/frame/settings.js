// All settings come from the environment, so one build runs on a laptop and in production.
import { readFileSync } from 'node:fs'

export function settings() {
  const { env } = process
  return {
    brokers: (env.KAFKA_BROKERS ?? 'localhost:9092').split(','),
    edgeBrokers: (env.EDGE_BROKERS ?? 'localhost:9192').split(','),
    registries: (env.SCHEMA_REGISTRY_URL ?? 'http://localhost:9404').split(','),
    tls: env.KAFKA_CA_FILE ? { ca: readFileSync(env.KAFKA_CA_FILE) } : undefined,
    login: env.KAFKA_USERNAME ? { username: env.KAFKA_USERNAME, password: env.KAFKA_PASSWORD ?? '' } : undefined,
    partitions: whole('PARTITIONS', 3, 1),
    sessionMs: whole('SESSION_MS', 10_000, 6000),
    port: whole('PORT', 3000),
    metricsPort: whole('METRICS_PORT', 0),
    mirrorPort: whole('MIRROR_PORT', 9405),
    uplinkPorts: env.UPLINK_PORTS?.split(',').map(pair => pair.split(':').map(Number)) ?? [],
    rate: whole('RATE', 500),
    seed: whole('SEED', 1),
    syslogHost: env.SYSLOG_HOST ?? '127.0.0.1',
    syslogPort: whole('SYSLOG_PORT', 5514),
    logDir: env.LOG_DIR ?? 'log',
  }
}

/** @param {string} name @param {number} fallback */
function whole(name, fallback, least = 0) {
  const text = process.env[name]
  if (!text) return fallback
  if (/^\d+$/.test(text) && Number(text) >= least) return Number(text)
  throw new Error(`${name} must be a whole number of at least ${least}, but it is "${text}"`)
}
