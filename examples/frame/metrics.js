// Serves a service's metrics to Prometheus, if METRICS_PORT is set. The brokers report the lag of its group.
import { createServer } from 'node:http'
import { settings } from './settings.js'

/** @param {string} service @returns {Promise<(topic: string, records: number, bad: number) => void>} */
export async function openMetrics(service) {
  const { metricsPort } = settings()
  if (!metricsPort) return () => {}
  const { Counter, collectDefaultMetrics, register } = await import('prom-client')
  register.setDefaultLabels({ service })
  collectDefaultMetrics()
  const labelNames = ['topic']
  const done = new Counter({ name: 'records_total', help: 'Input records in committed transactions', labelNames })
  const dead = new Counter({ name: 'dead_letters_total', help: 'Input records that went to dead letters', labelNames })
  createServer(async (_, response) => {
    response.setHeader('Content-Type', register.contentType).end(await register.metrics())
  }).listen(metricsPort, '127.0.0.1')
  return (topic, records, bad) => {
    done.inc({ topic }, records)
    dead.inc({ topic }, bad)
  }
}
