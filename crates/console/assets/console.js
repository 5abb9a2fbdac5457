// The console's only script. The server renders all markup and formats all values; this file
// fetches that markup and puts it in place.

const REFRESH_MS = 2000
const TAIL_ROWS = 200

const one = (selector, root = document) => root.querySelector(selector)
const all = (selector, root = document) => [...root.querySelectorAll(selector)]
const parse = (html) => new DOMParser().parseFromString(html, 'text/html')
const fieldsOf = (form) => new URLSearchParams(new FormData(form))

/** Makes `node` equal to `next` with few changes, which preserves focus and selection. */
function morph(node, next) {
  if (node.isEqualNode(next)) return
  if (node.nodeName !== next.nodeName || node.nodeType !== Node.ELEMENT_NODE) return node.replaceWith(next)
  // The user decides which details are open.
  if (node.nodeName === 'DETAILS') next.open = node.open
  for (const name of node.getAttributeNames()) if (!next.hasAttribute(name)) node.removeAttribute(name)
  for (const { name, value } of next.attributes) if (node.getAttribute(name) !== value) node.setAttribute(name, value)
  const [children, wanted] = [[...node.childNodes], [...next.childNodes]]
  for (const [index, child] of wanted.entries()) children[index] ? morph(children[index], child) : node.append(child)
  for (const child of children.slice(wanted.length)) child.remove()
}

/** Returns a function that fetches a page and copies the selected parts. The last call wins. */
function updater(selector) {
  let latest = 0
  return async (url, options) => {
    const request = ++latest
    const signal = AbortSignal.timeout(15000)
    const response = await fetch(url, { ...options, signal, headers: { 'X-Refresh': '1' } })
    const page = parse(await response.text())
    if (request !== latest) return
    // The session has ended, or the object has been deleted.
    if (response.redirected || page.body.dataset.page !== document.body.dataset.page) return options || location.replace(location.href)
    for (const part of all(selector)) {
      const next = page.getElementById(part.id)
      if (next) morph(part, next)
    }
  }
}

const updateLive = updater('[data-live]')

async function refresh() {
  // A page with a form or a search updates only its status, and repeats no work.
  const url = one('main [data-live]:not(#alert)') ? location.href : '/status'
  const failed = await updateLive(url).then(() => false, () => true)
  one('#offline').hidden = !failed
}

async function keepRefreshing() {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, REFRESH_MS))
    if (!document.hidden) await refresh()
  }
}

function debounced(action) {
  let timer
  return () => {
    clearTimeout(timer)
    timer = setTimeout(action, 150)
  }
}

function filterWhileTyping(form) {
  form.addEventListener('input', debounced(() => {
    history.replaceState(null, '', `?${fieldsOf(form)}`)
    refresh()
  }))
}

function previewWhileTyping(form) {
  const update = updater('[data-preview]')
  form.addEventListener('input', debounced(() => {
    const body = fieldsOf(form)
    for (const secret of all('[type=password]', form)) body.delete(secret.name)
    // If this fails, the next refresh reports that the console is unreachable.
    update(form.getAttribute('action'), { method: 'POST', body }).catch(() => {})
  }))
  // A double click must not produce a record twice.
  form.addEventListener('submit', (event) => {
    if (form.inert) event.preventDefault()
    form.inert = true
  })
  addEventListener('pageshow', () => { form.inert = false })
}

function streamRecords(list) {
  const source = new EventSource(list.dataset.stream)
  const status = one('#scan')
  const on = (name, action) => source.addEventListener(name, (event) => action([...parse(JSON.parse(event.data)).body.childNodes]))
  const finish = (nodes) => {
    source.close()
    status.replaceChildren(...nodes)
    list.removeAttribute('aria-busy')
  }
  on('append', (rows) => list.append(...rows))
  on('prepend', (rows) => {
    list.prepend(...rows)
    for (const row of [...list.children].slice(TAIL_ROWS)) if (!row.open) row.remove()
  })
  on('progress', (nodes) => status.replaceChildren(...nodes))
  on('done', finish)
  source.addEventListener('error', () => finish(['The connection to the console was lost. Reload the page to try again.']))
  one('#pause')?.addEventListener('click', (event) => {
    finish(['Paused.'])
    event.target.hidden = true
    one('#resume').hidden = false
  })
}

async function logIn(form, token) {
  // A link on another site arrives without the cookie, although the session may be valid.
  const response = await fetch('/status', { redirect: 'manual' })
  if (response.ok) return location.replace(form.elements.next.value)
  if (token && form.elements.token) {
    form.elements.token.value = token
    form.submit()
  }
}

document.addEventListener('click', async (event) => {
  const button = event.target.closest('[data-copy]')
  if (!button) return
  await navigator.clipboard.writeText(one('code', button.parentElement).textContent)
  button.textContent = 'Copied'
  setTimeout(() => { button.textContent = 'Copy' }, 1500)
})

function takeToken() {
  const token = new URLSearchParams(location.hash.slice(1)).get('token')
  if (token) history.replaceState(null, '', location.pathname + location.search)
  if (one('#login')) logIn(one('#login'), token)
}

takeToken()
addEventListener('hashchange', takeToken)
if (one('#offline')) keepRefreshing()
all('form[data-filter]').forEach(filterWhileTyping)
all('form[data-action]').forEach(previewWhileTyping)
all('[data-stream]').forEach(streamRecords)
