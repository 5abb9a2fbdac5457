const { Broker, KafkaError } = require('./broker.js')

module.exports = { Broker, KafkaError }
