// A service that is bundled into one file and the native module runs without node_modules.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

import { build } from 'esbuild'
import webpack from 'webpack'

const entry = fileURLToPath(new URL('bundled-service.mjs', import.meta.url))

const bundlers = {
  esbuild: (path) => build({ entryPoints: [entry], bundle: true, platform: 'node', loader: { '.node': 'copy' }, outfile: join(path, 'main.js'), logLevel: 'error' }),
  async webpack(path) {
    const rules = [{ test: /\.node$/, loader: 'node-loader' }]
    const stats = await promisify(webpack)({ entry, mode: 'none', target: 'node', node: { __dirname: false }, module: { rules }, output: { path } })
    assert.ok(!stats.hasErrors() && !stats.hasWarnings(), stats.toString('errors-warnings'))
  },
}

for (const [name, bundle] of Object.entries(bundlers)) {
  test(`${name} bundles the package and the KafkaJS module`, async (t) => {
    const cwd = mkdtempSync(join(tmpdir(), 'ottla-bundle-'))
    t.after(() => rmSync(cwd, { recursive: true }))
    await bundle(cwd)
    const run = () => spawnSync(process.execPath, ['main.js'], { cwd, encoding: 'utf8', timeout: 60_000 })
    const { stdout, stderr } = run()
    assert.match(stdout, /^\d+\.\d+\.\d+\S* stored own,drop-in\n$/, stderr)
    rmSync(join(cwd, readdirSync(cwd).find((file) => file.endsWith('.node'))))
    assert.match(run().stderr, /^Error: .*\.node/m)
  })
}
