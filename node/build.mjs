// Builds the native module with cargo and puts it next to index.js. This runs only in a checkout: the
// packed package contains the result.

import { spawnSync } from 'node:child_process'
import { copyFileSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const root = fileURLToPath(new URL('..', import.meta.url))
const profile = process.argv.includes('--release') ? 'release' : 'dev'
const build = ['build', '--locked', '--package', 'ottla-node', '--profile', profile, '--message-format', 'json-render-diagnostics']
const built = spawnSync('cargo', build, { cwd: root, encoding: 'utf8', maxBuffer: 1 << 30, stdio: ['ignore', 'pipe', 'inherit'] })
if (built.error?.code === 'ENOENT') {
  console.error('cannot build ottla because cargo is not installed: install Rust from https://rustup.rs and try again')
}
// cargo has already reported any other failure.
if (built.status !== 0) process.exit(1)
const messages = built.stdout
const artifacts = messages
  .split('\n')
  .filter((line) => line.includes('"compiler-artifact"'))
  .map((line) => JSON.parse(line))
const library = artifacts.find((artifact) => artifact.target.name === 'ottla_node').filenames[0]
const addon = join(root, 'node', `ottla.${process.platform}-${process.arch}.node`)
// A running process may have the old file mapped, so replace it atomically.
copyFileSync(library, `${addon}.new`)
renameSync(`${addon}.new`, addon)
