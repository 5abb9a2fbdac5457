// KafkaJS with Ottla's producer and consumer. The errors, the logger, the partitioners and the admin
// client remain its own. docs/client/drop-in.md lists what is supported.

const original = require('kafkajs')

const { createConsumer } = require('./consumer.js')
const { createProducer } = require('./producer.js')
const { connectionOf } = require('./settings.js')

class Kafka extends original.Kafka {
  #connection

  constructor(config) {
    super(config)
    this.#connection = connectionOf(config, this.logger())
  }

  producer(config = {}) {
    return createProducer(this.#connection, config)
  }

  consumer(config = {}) {
    if (config.partitionAssigners?.some((it) => it !== original.PartitionAssigners.roundRobin)) {
      // NestJS has one for the replies to its requests.
      this.logger().warn("This consumer has a custom partition assigner, so it runs on KafkaJS instead of Ottla's client", { groupId: config.groupId })
      return super.consumer(config)
    }
    return createConsumer(this.#connection, config)
  }
}

module.exports = { ...require('kafkajs'), Kafka }
