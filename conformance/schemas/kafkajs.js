// Three formats there and back with @kafkajs/confluent-schema-registry. clients.py runs this.
const assert = require('node:assert')
const { Kafka, Partitioners, logLevel } = require('kafkajs')
const { SchemaRegistry, SchemaType } = require('@kafkajs/confluent-schema-registry')

const fields = [{ name: 'id', type: 'int' }, { name: 'item', type: 'string' }]
const SCHEMAS = {
  avro: { type: SchemaType.AVRO, schema: JSON.stringify({ type: 'record', name: 'Order', namespace: 'js', fields }) },
  protobuf: { type: SchemaType.PROTOBUF, schema: 'syntax = "proto3"; package js; message Order { int32 id = 1; string item = 2; }' },
  json: { type: SchemaType.JSON, schema: JSON.stringify({ type: 'object', properties: { id: { type: 'integer' }, item: { type: 'string' } } }) },
}
const kafka = new Kafka({ brokers: [process.env.BOOTSTRAP], logLevel: logLevel.NOTHING })

async function thereAndBack(kind) {
  const [topic, order] = [`kafkajs-${kind}`, { id: 7, item: 'Käse' }]
  const writer = new SchemaRegistry({ host: process.env.REGISTRY })
  const { id } = await writer.register(SCHEMAS[kind], { subject: `${topic}-value` })
  assert.equal((await writer.register(SCHEMAS[kind], { subject: `${topic}-value` })).id, id)
  assert.equal(await writer.getLatestSchemaId(`${topic}-value`), id)
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })
  await producer.connect()
  await producer.send({ topic, messages: [{ value: await writer.encode(id, order) }] })
  await producer.disconnect()
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 100 })
  await consumer.subscribe({ topic, fromBeginning: true })
  const value = await new Promise(resolve => consumer.run({ eachMessage: async ({ message }) => resolve(message.value) }))
  await consumer.disconnect()
  assert.deepEqual({ ...(await new SchemaRegistry({ host: process.env.REGISTRY }).decode(value)) }, order)
}

async function main() {
  let code = 0
  for (const kind of Object.keys(SCHEMAS)) {
    try {
      await thereAndBack(kind)
      console.log(`ok kafkajs: ${kind}`)
    } catch (error) {
      console.log(`not ok kafkajs: ${kind}: ${error.message.split('\n')[0]}`)
      code = 1
    }
  }
  process.exit(code)
}

main()
