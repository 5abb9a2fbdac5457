// Makes every later import of kafkajs use Ottla's client: `node --require ottla/kafkajs/register`.

require('kafkajs').Kafka = require('./index.js').Kafka
