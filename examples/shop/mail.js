// Writes a mail for each scan of a parcel. Mails need no order and one may fail alone, so the scans are a queue.
import { BadRecord } from '../frame/formats.js'
import { runQueue } from '../frame/queue.js'
import { openSender } from '../frame/sender.js'
import { mails, scans } from './topics.js'

const send = await openSender()

await runQueue('shop.mail', scans, async ({ value, value_format }) => {
  // The node has decoded the value with its schema.
  if (value_format !== 'avro') throw new BadRecord('the value is not Avro')
  const { orderId, status } = value
  // A job may run twice, and a carrier may report twice. The id lets the mail provider drop the second mail.
  await send([mails.record({ id: `${orderId}/${status}`, text: `Your order ${orderId} is ${status}.` })])
})
