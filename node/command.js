#!/usr/bin/env node
const { commandLine } = require('./native.js')

// Node's own handlers raise the signal again. The command's handlers call the previous ones, so
// that would never end. Removing the last listener restores the system's default.
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.on(signal, () => {}).removeAllListeners(signal)
}

process.exit(commandLine(['ottla', ...process.argv.slice(2)]))
