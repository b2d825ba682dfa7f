// The products, and the times of the shop. The times are short, so that a visitor sees an order through.

export const PRODUCTS = [
  { sku: 'kettle', name: 'Gooseneck kettle', cents: 4990 },
  { sku: 'grinder', name: 'Hand grinder', cents: 7450 },
  { sku: 'beans', name: 'Coffee beans, 1 kg', cents: 2399 },
  { sku: 'mug', name: 'Stoneware mug', cents: 1250 },
  { sku: 'filters', name: 'Paper filters', cents: 499 },
  { sku: 'scale', name: 'Brewing scale', cents: 3895 },
  { sku: 'press', name: 'French press', cents: 2900 },
  { sku: 'machine', name: 'Espresso machine', cents: 54900 },
]

/** A customer may change or cancel an order for this long. The carrier comes afterwards. */
export const CHANGE_WITHIN_MS = 10_000

/** The services remember an order for this long after its last event. */
export const REMEMBER_MS = 15 * 60_000
