// The shop's topics, their keys and their schemas. Money is in whole cents.
import { z } from 'zod'
import { avro, json } from '../frame/formats.js'
import { Topic } from '../frame/topics.js'

/** @param {string} name */
const schema = name => avro(new URL(`schemas/${name}.avsc`, import.meta.url))

/** @typedef {{ session: string, kind: 'view' | 'click' | 'cart', sku: string, at: number, channel?: string }} Activity */
/** @type {Topic<Activity>} */
export const activity = new Topic('shop.activity', schema('activity'), step => step.session)

/** Old apps still write the first version. @type {Topic<Activity>[]} */
export const EARLIER_VERSIONS = [new Topic('shop.activity', schema('activity.v1'), step => step.session)]

/** @typedef {{ id: string, kind: 'placed' | 'changed' | 'cancelled' | 'restocked', sku: string, quantity: number, card: string, at: number }} Order */
/** By product, so that one instance decides who gets the last unit. @type {Topic<Order>} */
export const orders = new Topic('shop.orders', schema('order'), order => order.sku)

/**
 * @typedef {object} Reservation
 * @property {string} orderId
 * @property {'reserved' | 'changed' | 'released' | 'sold_out' | 'change_refused'} kind
 * @property {string} sku
 * @property {number} quantity
 * @property {number} totalCents
 * @property {string} card
 * @property {number} at
 */
/** By card, so that one instance sees all uses of a card. @type {Topic<Reservation>} */
export const reservations = new Topic('shop.reservations', schema('reservation'), reservation => reservation.card)

/** @type {Topic<{ sku: string, units: number }>} */
export const stock = new Topic('shop.stock', schema('stock'), level => level.sku, { compact: true })

/** @typedef {{ orderId: string, kind: 'charge' | 'adjustment' | 'refund', cents: number, card: string, at: number }} Payment */
/** @type {Topic<Payment>} */
export const payments = new Topic('shop.payments', schema('payment'), payment => payment.orderId)

/** @typedef {{ card: string, orderId: string, reason: string, at: number }} Fraud */
/** @type {Topic<Fraud>} */
export const fraud = new Topic('shop.fraud', schema('fraud'), flag => flag.card)

/** @typedef {{ orderId: string, status: 'shipped' | 'delivered', at: number }} Scan */
/** @type {Topic<Scan>} */
export const scans = new Topic('shop.scans', schema('scan'), scan => scan.orderId)

/** @typedef {{ orderId: string, status: 'packing' | 'shipped' | 'delivered' | 'cancelled', at: number }} Shipment */
/** @type {Topic<Shipment>} */
export const shipments = new Topic('shop.shipments', schema('shipment'), shipment => shipment.orderId)

/** It stands in for a mail provider. */
export const mails = new Topic('shop.mails', json(z.object({ id: z.string(), text: z.string() })), mail => mail.id)
