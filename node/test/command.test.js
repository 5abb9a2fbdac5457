// The `ottla` command of the npm package.

const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { createInterface } = require('node:readline')
const { test } = require('node:test')

const COMMAND = path.join(__dirname, '..', 'command.js')

for (const signal of ['SIGTERM', 'SIGINT']) {
  test(`ottla serve stops cleanly after ${signal}`, { timeout: 120_000 }, async (t) => {
    const words = [COMMAND, 'serve', '--in-memory', '--listen', '127.0.0.1:0']
    const node = spawn(process.execPath, words, { stdio: ['ignore', 'pipe', 'ignore'] })
    t.after(() => node.kill('SIGKILL'))
    const exited = once(node, 'exit')
    for await (const line of createInterface(node.stdout)) {
      if (line.startsWith('listening on')) node.kill(signal)
    }
    assert.deepEqual(await exited, [0, null])
  })
}

test('ottla demo survives a kill and cleans up after Ctrl-C', { timeout: 120_000 }, async (t) => {
  const TMPDIR = fs.mkdtempSync(path.join(os.tmpdir(), 'ottla-'))
  const demo = spawn(process.execPath, [COMMAND, 'demo'], { env: { ...process.env, TMPDIR }, stdio: ['pipe', 'pipe', 'inherit'] })
  t.after(() => demo.kill('SIGKILL'))
  const exited = once(demo, 'exit')
  demo.stdin.write('kill 2\n')
  let verdict = ''
  for await (const line of createInterface(demo.stdout)) {
    if (/^(Read the topic|Error)/.test(line)) {
      verdict = line
      demo.kill('SIGINT')
    }
  }
  assert.match(verdict, /None is lost/)
  assert.deepEqual(await exited, [0, null])
  fs.rmdirSync(TMPDIR) // fails unless it is empty
})
