// Runs `ottla` commands and nodes for the browser tests, with a home directory of their own.

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { promisify } from 'node:util'

export const home = mkdtempSync(join(tmpdir(), 'ottla-browser-'))
const options = { cwd: home, env: { HOME: home } }
const running = new Set()

export const run = (...words) => promisify(execFile)(process.env.OTTLA_BIN, words, options)

export function start(...words) {
  const child = spawn(process.env.OTTLA_BIN, words, { ...options, stdio: ['pipe', 'pipe', 'ignore'] })
  running.add(child)
  child.on('exit', () => running.delete(child))
  return child
}

/** Waits for a line of output, and returns the text after its prefix. */
export async function printed(child, prefix) {
  for await (const line of createInterface(child.stdout)) if (line.startsWith(prefix)) return line.slice(prefix.length)
  throw new Error(`ottla exited before it printed "${prefix}"`)
}

export async function freePorts(count) {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'))
  await Promise.all(servers.map((server) => once(server, 'listening')))
  const ports = servers.map((server) => server.address().port)
  await Promise.all(servers.map((server) => once(server.close(), 'close')))
  return ports
}

export async function stopAll() {
  await Promise.all([...running].map((child) => child.kill('SIGKILL') && once(child, 'exit')))
  rmSync(home, { recursive: true, force: true })
}
