// The module's types. This file uses nothing of a browser or of Node.js, so it must compile with the types of either, or of neither.
import { LiveState, type KeyRecord, type Status } from 'ottla/live-state.mjs'

type Stock = { count: number }
const where = { topics: ['stock'], nodes: ['http://localhost:9404'] } as const

export function accepted(): [Status, Stock | undefined, Map<string, number>] {
  const stock = new LiveState<Stock>({
    ...where,
    query: { key: ['tea', 'jam'], where: 'value.count > 0' },
    request: async () => ({ headers: { authorization: 'Bearer token' } }),
    onChange: state => state.map('stock').get('tea')?.count.toFixed(),
  })
  const counts = new LiveState({ ...where, read: ({ value }: KeyRecord<Stock>) => value.count || undefined })
  return [stock.status, stock.map('stock').get('tea'), counts.map('stock')]
}

export function rejected(stock: LiveState<Stock>): void {
  // @ts-expect-error The package's module does not know a node.
  new LiveState({ topics: ['stock'] })
  // @ts-expect-error The topics are a list.
  new LiveState({ ...where, topics: 'stock' })
  // @ts-expect-error A parameter is text.
  new LiveState({ ...where, query: { key: { id: 1 } } })
  // @ts-expect-error fetch has no such option.
  new LiveState({ ...where, request: { header: {} } })
  // @ts-expect-error `read` must return what the maps keep.
  new LiveState<Stock>({ ...where, read: record => record.offset })
  // @ts-expect-error A value is unknown unless the program names its type.
  new LiveState(where).map('stock').get('tea')?.count
  // @ts-expect-error The value has no such field.
  stock.map('stock').get('tea')?.price
  // @ts-expect-error There is no such status.
  stock.status === 'ready'
  // @ts-expect-error Only the module sets the status.
  stock.status = 'live'
}
