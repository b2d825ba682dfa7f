// Mends two faults of kafkajs 2.2.4. Both show with any broker. Load this file before kafkajs.

// 1. kafkajs expects a fetch to list aborted transactions by their first offset, and opens only one of them at each
// record. If two aborted transactions overlap, it hands out aborted records as if they were committed.
const filter = require.resolve('kafkajs/src/consumer/filterAbortedMessages')
require(filter)
Object.assign(require.cache[filter] ?? {}, { exports: withoutAborted })

/** @param {{ messages: any[], abortedTransactions?: { producerId: string, firstOffset: string }[] }} fetched */
function withoutAborted({ messages, abortedTransactions }) {
  if (!abortedTransactions?.length) return messages
  const ahead = abortedTransactions.toSorted((a, b) => Number(b.firstOffset) - Number(a.firstOffset))
  const aborting = new Set()
  return messages.filter(({ offset, key, isControlRecord, batchContext }) => {
    while (Number(ahead.at(-1)?.firstOffset) <= Number(offset)) aborting.add(ahead.pop()?.producerId)
    if (isControlRecord && key.readInt16BE(2) === 0) aborting.delete(batchContext.producerId)
    return !(batchContext.inTransaction && aborting.has(batchContext.producerId))
  })
}

// 2. Each connection wakes up every millisecond, even when no request waits.
const queue = require(require.resolve('kafkajs/src/network/requestQueue')).prototype
const schedule = queue.scheduleCheckPendingRequests
queue.scheduleCheckPendingRequests = function () {
  if (this.pending.length > 0) schedule.call(this)
}
