// The `ottla` command of the npm package.

const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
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
