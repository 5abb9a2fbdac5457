// Makes every later import of kafkajs use Ottla's client: `node --require ottla/kafkajs/register`.

const { Kafka } = require('./index.js')

require('kafkajs').Kafka = Kafka
