// Puts the file that a user chooses into its form. The node decides about its encoding, as `ottla produce` does.
import { find, on, post, reasonOf } from './dom.js'

const FILE_BYTES_MAX = 5e6

/** The text that a file has put into a field. @type {WeakMap<HTMLTextAreaElement, string>} */
const filled = new WeakMap()

/** @param {File} file @returns {Promise<string>} */
const base64Of = file =>
  new Promise((resolve, reject) => {
    const reader = new FileReader()
    reader.onload = () => resolve(String(reader.result).split('base64,')[1] ?? '')
    reader.onerror = () => reject(reader.error)
    reader.readAsDataURL(file)
  })

/** @param {HTMLFormElement} form @param {File} file @returns {Promise<string>} */
async function textOf(form, file) {
  const response = await post((form.dataset.action ?? '').replace(/send$/, 'text'), { file: await base64Of(file) })
  if (!response.ok) throw new Error(await reasonOf(response))
  return (await response.json()).text
}

/**
 * Lines and the JSON for a schema are text in any encoding. One record keeps the bytes: as hex unless they are UTF-8.
 * @param {HTMLFormElement} form @param {File} file
 */
async function fillValue(form, file) {
  const [field, format] = [
    find(form, '[name=value]', HTMLTextAreaElement),
    find(form, '[name=value_format]', HTMLSelectElement),
  ]
  field.value = ''
  filled.set(field, '')
  const bytes = new Uint8Array(await file.arrayBuffer())
  const wantsText = find(form, '[name=lines]', HTMLInputElement).checked || format.value === 'schema'
  const text = wantsText ? await textOf(form, file) : new TextDecoder('utf-8', { ignoreBOM: true }).decode(bytes)
  const isText = wantsText || (!text.includes('\ufffd') && !text.includes('\0'))
  if (format.value !== 'schema') format.value = isText ? 'text' : 'hex'
  field.value = isText ? text : Array.from(bytes, byte => byte.toString(16).padStart(2, '0')).join('')
  filled.set(field, field.value)
}

/** @param {HTMLFormElement} form @param {File} file */
async function fillTable(form, file) {
  find(form, '[name=file]', HTMLTextAreaElement).value = await base64Of(file)
  find(form, '[name=file_name]', HTMLInputElement).value = file.name
  find(form, '[name=input]', HTMLSelectElement).value = /\.(nd)?jsonl?$/i.test(file.name) ? 'json' : 'csv'
}

/** @param {(form: HTMLFormElement, fault: string) => void} refuse */
export function startFiles(refuse) {
  /** @param {HTMLFormElement} form */
  async function load(form) {
    const chooser = find(form, '[data-fill]', HTMLInputElement)
    const file = chooser.files?.[0]
    if (!file) return
    try {
      if (file.size > FILE_BYTES_MAX) throw new Error('a file may have up to 5 MB here; ottla produce takes any size')
      await (chooser.dataset.fill === 'value' ? fillValue(form, file) : fillTable(form, file))
      form.dispatchEvent(new Event('input', { bubbles: true }))
    } catch (error) {
      // Otherwise the form would send an earlier file under the name of this one.
      if (chooser.dataset.fill !== 'value') form.reset()
      refuse(form, error instanceof Error ? error.message : 'the file cannot be read')
    }
  }
  on('change', '[data-fill], [name=lines]', field => {
    const form = field.closest('form')
    const value = form?.querySelector('textarea[name=value]')
    const isEdited = value instanceof HTMLTextAreaElement && filled.get(value) !== value.value
    if (form && ('fill' in field.dataset || !isEdited)) void load(form)
  })
}
