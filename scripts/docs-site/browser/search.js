/** The script of the search page, and the only script of the site. It searches in the browser, as the user types. */
import MiniSearch from 'minisearch'

const resultsMax = 30
const excerptLength = 220

const input = document.querySelector('input[type=search]')
const summary = document.querySelector('#summary')
const list = document.querySelector('#results')

/** `JGD_NO_QUORUM` and `lease-time` are words, and so are their parts. */
const wordsOf = (text) => text.match(/[\p{L}\p{N}]+(?:[_-][\p{L}\p{N}]+)*/gu) ?? []
const withParts = (word) => (/[_-]/.test(word) ? [word, ...word.split(/[_-]/)] : word)

async function loadIndex() {
  const response = await fetch('search.json')
  const sections = await response.json()
  const index = new MiniSearch({
    fields: ['title', 'heading', 'text'],
    tokenize: (text) => wordsOf(text).flatMap(withParts),
    searchOptions: {
      tokenize: wordsOf,
      combineWith: 'AND',
      prefix: true,
      boost: { heading: 4, title: 2 },
      boostDocument: (id) => (sections[id].isBackground ? 0.3 : 1),
    },
  })
  await index.addAllAsync(
    sections.map((section, id) => ({ id, ...section })),
    { chunkSize: 100 },
  )
  return (query) => {
    const exact = index.search(query)
    const found = exact.length > 0 ? exact : index.search(query, { fuzzy: 0.2 })
    return found.map(({ id, terms }) => ({ ...sections[id], terms }))
  }
}

function element(name, properties, ...children) {
  const created = Object.assign(document.createElement(name), properties)
  created.append(...children)
  return created
}

/** The text around the first match, with the matches marked. The terms have no special characters. */
function excerpt({ text, terms }) {
  const longestFirst = terms.toSorted((a, b) => b.length - a.length)
  const pattern = new RegExp(`(?<![a-z])(${longestFirst.join('|')})`, 'i')
  const start = text.lastIndexOf(' ', text.search(pattern) - excerptLength / 4) + 1
  const end = text.indexOf(' ', start + excerptLength)
  const part = `${start > 0 ? '… ' : ''}${end < 0 ? text.slice(start) : `${text.slice(start, end)} …`}`
  return part.split(pattern).map((piece, at) => (at % 2 === 0 ? piece : element('mark', {}, piece)))
}

function show(search) {
  const query = input.value.trim()
  history.replaceState(null, '', `?${new URLSearchParams({ q: query })}`)
  const results = search(query)
  const items = results.slice(0, resultsMax).map((result) => {
    const { url, title, heading } = result
    const link = element('a', { href: url }, heading === title ? title : `${title} › ${heading}`)
    return element('li', {}, link, element('p', {}, ...excerpt(result)))
  })
  list.replaceChildren(...items)
  summary.textContent = query === '' ? 'Type a word, a command or an error code.' : count(results)
}

function count({ length }) {
  if (length > resultsMax) return `The best ${resultsMax} of ${length} sections`
  return ['No section has all these words.', '1 section'][length] ?? `${length} sections`
}

input.value = new URLSearchParams(location.search).get('q') ?? ''
input.focus()
summary.textContent = 'Loading…'
try {
  const search = await loadIndex()
  input.addEventListener('input', () => show(search))
  show(search)
} catch {
  summary.textContent = 'The node did not send the text to search in. Reload the page.'
}
