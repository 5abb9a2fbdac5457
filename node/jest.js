// With `injectGlobals: false`, Jest provides its hooks only through this module.
const hooks = typeof beforeEach === 'function' ? globalThis : require('@jest/globals')

// This form of export is one that Node and Jest can detect when an ES module imports it by name.
exports.useKafka = require('./use-kafka.js')({ beforeEach: hooks.beforeEach, afterEach: hooks.afterEach, after: hooks.afterAll })
