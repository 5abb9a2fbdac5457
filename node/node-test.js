// This form of export is one that Node can detect when an ES module imports it by name.
exports.useKafka = require('./use-kafka.js')(require('node:test'))
