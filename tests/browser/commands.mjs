// Runs `ottla` commands and cluster.py for the browser tests, with a home directory of their own.

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

export const home = mkdtempSync(join(tmpdir(), 'ottla-browser-'))
const options = { cwd: home, env: { HOME: home } }
const running = new Set()

const path = (relative) => fileURLToPath(new URL(relative, import.meta.url))
const launcher = spawn(path('../../.cache/venv/bin/python'), ['-B', path('cluster.py')], {
  cwd: home,
  env: { HOME: home, OTTLA_BIN: process.env.OTTLA_BIN, OTTLA_SQL_BIN: process.env.OTTLA_SQL_BIN, PYTHONPATH: path('../support') },
  stdio: ['pipe', 'pipe', 'inherit'],
})
const launcherExit = once(launcher, 'exit')
const results = createInterface(launcher.stdout)[Symbol.asyncIterator]()

/** Runs a command of cluster.py, and returns its result. */
export async function cluster(...command) {
  launcher.stdin.write(`${JSON.stringify(command)}\n`)
  const { done, value } = await results.next()
  if (done) throw new Error(`cluster.py exited before it completed "${command.join(' ')}": see its output`)
  return JSON.parse(value)
}

export const run = (...words) => promisify(execFile)(process.env.OTTLA_BIN, words, options)

export function start(...words) {
  const child = spawn(process.env.OTTLA_BIN, words, { ...options, stdio: ['pipe', 'pipe', 'ignore'] })
  running.add(child)
  child.on('exit', () => running.delete(child))
  return child
}

export async function stopAll() {
  await Promise.all([...running].map((child) => child.kill('SIGKILL') && once(child, 'exit')))
  launcher.stdin.end()
  await launcherExit
  rmSync(home, { recursive: true, force: true })
}
