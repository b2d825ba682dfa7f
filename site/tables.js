// Gives the room in a table to its sentences. Without this, one long key or metric takes the width of the page.

{
  const LONG_NAME_CHARACTERS = 20
  const SENTENCE_CHARACTERS = 60

  for (const code of document.querySelectorAll('td code')) {
    const name = code.textContent ?? ''
    if (name.length <= LONG_NAME_CHARACTERS) continue
    // A name may break after a separator, in pieces of at least 12 characters. `<wbr>` adds nothing to copied text.
    const pieces = name.match(/.{12,}?[._/,]|.+/gs) ?? []
    code.replaceChildren(...pieces.flatMap(piece => [piece, document.createElement('wbr')]))
  }
  for (const cell of document.querySelectorAll('td')) {
    cell.classList.toggle('sentences', (cell.textContent ?? '').length > SENTENCE_CHARACTERS)
  }
}
