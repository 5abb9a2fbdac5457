// KafkaJS with Ottla's producer and consumer. The errors, the logger, the partitioners and the admin
// client remain its own. docs/client/drop-in.md lists what is supported.

const { BaseKafka, factories } = require('./factories.js')

const { PartitionAssigners } = require('kafkajs')

const { createConsumer } = require('./consumer.js')
const { createProducer } = require('./producer.js')
const { connectionOf } = require('./settings.js')

class Kafka extends BaseKafka {
  constructor(config) {
    super(config)
    const connection = connectionOf(config, this)
    const decline = (role, why) => void this.logger().warn(`This ${role} has ${why}, so it runs on KafkaJS instead of Ottla's client`)
    factories.set(this, {
      producer: (own) => (connection.obstacle ? decline('producer', connection.obstacle) : createProducer(connection, own)),
      consumer(own) {
        // NestJS has one for the replies to its requests.
        const hasAssigner = own.partitionAssigners?.some((it) => it !== PartitionAssigners.roundRobin)
        const obstacle = hasAssigner ? 'a custom partition assigner' : connection.obstacle
        return obstacle ? decline('consumer', obstacle) : createConsumer(connection, own)
      },
    })
  }
}

module.exports = { ...require('kafkajs'), Kafka }
