export * from 'kafkajs'
