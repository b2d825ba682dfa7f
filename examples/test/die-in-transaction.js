// Loaded into a service by the tests. After SIGUSR2 the service dies at the worst moment: it has written the records of
// a transaction, and has not committed them.
import '../frame/kafkajs-fixes.cjs'
import kafkajs from 'kafkajs'

let doomed = false
process.on('SIGUSR2', () => (doomed = true))

const { producer } = kafkajs.Kafka.prototype
kafkajs.Kafka.prototype.producer = function (config) {
  const made = producer.call(this, config)
  const { transaction } = made
  made.transaction = async () => {
    const open = await transaction()
    let written = false
    return {
      ...open,
      sendBatch: batch => open.sendBatch(batch).finally(() => (written = true)),
      async commit() {
        if (doomed && written) process.kill(process.pid, 'SIGKILL')
        await open.commit()
        if (written) process.send('committed')
      },
    }
  }
  return made
}
