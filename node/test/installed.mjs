// Packs the package, installs it in a separate project, and uses it there with Jest, Vitest, node:test
// and TypeScript. This includes the examples in the documentation. The project is kept for the next run.

import { execFileSync } from 'node:child_process'
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { fileURLToPath } from 'node:url'

const root = fileURLToPath(new URL('../..', import.meta.url))
const project = resolve(process.argv[2])
const run = (command, words, cwd = project) => execFileSync(command, words, { cwd, stdio: 'inherit' })

cpSync(join(root, 'node/test/runners'), project, { recursive: true })
for (const old of readdirSync(project).filter((name) => name.endsWith('.tgz'))) rmSync(join(project, old))
rmSync(join(project, 'node_modules/ottla'), { recursive: true, force: true })
run('npm', ['pack', '--ignore-scripts', '--silent', '--pack-destination', project], root)
const [packed] = readdirSync(project).filter((name) => name.endsWith('.tgz'))
run('npm', ['install', '--no-save', '--no-audit', '--no-fund', '--loglevel=error', `./${packed}`])

const pages = ['docs/testing.md', 'docs/client/node.md', 'node/README.md'].map((path) => readFileSync(join(root, path), 'utf8')).join('')
for (const [, name, text] of pages.matchAll(/```js (\S+)\n(.*?)```/gs)) writeFileSync(join(project, name), text)

run('npx', ['--no-install', 'ottla', '--version'])
run('npx', ['--no-install', 'jest', '--ci'])
run('npx', ['--no-install', 'jest', '--ci', '--globalSetup=./kafka-setup.js', '--testMatch=**/shared.test.js'])
run('npx', ['--no-install', 'vitest', 'run'])
run('node', ['--test', 'node.test.js', 'service.node.test.mjs', 'guide.test.mjs', 'tracing.test.mjs', 'kafkajs.test.mjs', 'nest.test.mjs'])

const strict = ['--strict', '--module', 'nodenext', '--target', 'es2022', '--lib', 'es2022,esnext.disposable', '--types', 'node']
run('npx', ['--no-install', 'tsc', '--noEmit', ...strict, 'types.mts', 'types.cts', 'client-types.mts'])
run('npx', ['--no-install', 'tsc', '--noEmit', '--strict', '--module', 'commonjs', '--target', 'es2021', '--types', 'node', 'types-node10.ts'])
