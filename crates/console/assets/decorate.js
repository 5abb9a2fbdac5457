// Highlights source text, and labels the cells of tables for narrow screens. Pages are complete
// without it. It creates only text nodes and spans around them, so text never becomes markup.

// Longer text stays plain, so that typing stays fast.
const HIGHLIGHTED_CHARACTERS = 65536
// A phone has space for this many columns.
const NARROW_COLUMNS = 3

const words = (list) => new RegExp(`\\b(?:${list.replaceAll(' ', '|')})\\b`)
// The name of each part is its class. Closing quotes are optional, so that no match backtracks far.
const syntax = (parts, flags = '') => new RegExp(Object.entries(parts).map(([name, it]) => `(?<${name}>${it.source})`).join('|'), `g${flags}`)
const NUMBER = /\b\d+(?:\.\d+)?(?:[eE][+-]?\d+)?/
const STRING = /"(?:[^"\\\n]|\\.)*"?/

const SYNTAXES = {
  json: syntax({ key: /"(?:[^"\\\n]|\\.)*"(?= *:)/, string: STRING, digits: NUMBER, keyword: words('true false null') }),
  protobuf: syntax({
    comment: /\/\/.*|\/\*[\s\S]*?(?:\*\/|$)/,
    string: STRING,
    digits: NUMBER,
    keyword: words('enum extend import map message oneof option optional package repeated required reserved syntax'),
  }),
  sql: syntax({
    comment: /--.*|\/\*[\s\S]*?(?:\*\/|$)/,
    string: /'[^']*'?/,
    identifier: /`[^`]*`?|"[^"]*"?/,
    digits: NUMBER,
    keyword: words('all and as asc between by case cast changes create desc describe distinct drop else emit end exists explain false final from full group having hopping if in inner insert into is join left like limit not null on or order outer over partition pause queries replace resume right select session set show sink stream streams table tables then topics true tumbling union values when where window with within'),
  }, 'i'),
}

function paint(element, text, name) {
  const ofSchema = /^\s*[{["]/.test(text) ? 'json' : 'protobuf'
  const matches = text.length <= HIGHLIGHTED_CHARACTERS ? text.matchAll(SYNTAXES[name === 'schema' ? ofSchema : name]) : []
  const content = document.createDocumentFragment()
  let end = 0
  for (const match of matches) {
    const span = document.createElement('span')
    span.className = Object.keys(match.groups).find((it) => match.groups[it])
    span.textContent = match[0]
    content.append(text.slice(end, match.index), span)
    end = match.index + match[0].length
  }
  content.append(text.slice(end))
  content.normalize()
  element.replaceChildren(content)
}

function labelCells(table) {
  const headings = [...table.tHead.rows[0].cells].map((it) => (it.querySelector('.unseen') ? '' : it.textContent))
  if (headings.length <= NARROW_COLUMNS) return
  table.classList.add('wide')
  for (const cell of table.querySelectorAll('td')) cell.dataset.label = headings[cell.cellIndex]
}

/** Decorates the markup within an element or a document, and returns that. */
export function decorate(root) {
  for (const it of root.querySelectorAll('[data-syntax]')) paint(it, it.textContent, it.dataset.syntax)
  root.querySelectorAll('table').forEach(labelCells)
  return root
}

/** Shows a highlighted copy behind the transparent text of a text area. */
export function highlightWhileTyping(editor) {
  const input = editor.querySelector('textarea')
  const copy = Object.assign(document.createElement('pre'), { ariaHidden: 'true' })
  const layers = Object.assign(document.createElement('div'), { className: 'layers' })
  // The space keeps a last line that is empty.
  const update = () => paint(copy, `${input.value} `, editor.dataset.editor)
  input.replaceWith(layers)
  layers.append(copy, input)
  input.addEventListener('input', update)
  // A browser restores the text of a form that the user returns to.
  addEventListener('pageshow', update)
  update()
}
