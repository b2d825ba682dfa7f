// Hands the application's TLS settings and login to a command of Ottla.
import { fileURLToPath } from 'node:url'
import { settings } from '../frame/settings.js'

/** The command's properties file, if it needs one, and the variables that the file reads. */
export function commandLogin() {
  const { tls, login } = settings()
  const KAFKA_PROTOCOL = (login ? 'SASL_' : '') + (tls ? 'SSL' : 'PLAINTEXT')
  return {
    config: tls || login ? fileURLToPath(new URL('client.properties', import.meta.url)) : undefined,
    env: { KAFKA_CA_FILE: '', KAFKA_USERNAME: '', KAFKA_PASSWORD: '', ...process.env, KAFKA_PROTOCOL },
  }
}
