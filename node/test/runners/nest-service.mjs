// A NestJS service. It calls the decorators as functions, because JavaScript has no syntax for them.

import 'reflect-metadata'

import { setTimeout as sleep } from 'node:timers/promises'

import { Controller, Module } from '@nestjs/common'
import { NestFactory } from '@nestjs/core'
import { ClientKafka, Ctx, EventPattern, KafkaRetriableException, MessagePattern, Payload, Transport } from '@nestjs/microservices'

const client = { brokers: [process.env.KAFKA_BROKERS], logLevel: 0 }
const invoices = new ClientKafka({ client, producerOnlyMode: true })
const failed = new Set()

class Billing {
  async bill(order, context) {
    // This tells the test which library runs: only the drop-in module has bound functions.
    const isNative = context.getConsumer().run.name === 'bound run'
    console.log(JSON.stringify([isNative, context.getPartition(), context.getMessage().offset, context.getMessage().headers.source]))
    if (order.fails && !failed.has(order.id)) {
      failed.add(order.id)
      throw new KafkaRetriableException('the handler fails once')
    }
    await sleep(order.takes ?? 0)
    await invoices.producer.send({ topic: 'invoices', messages: [{ key: 'all', value: String(order.id) }] })
  }

  double(number) {
    return { double: 2 * number }
  }

  onApplicationShutdown() {
    return invoices.close()
  }
}

for (const [method, decorator] of [['bill', EventPattern('orders')], ['double', MessagePattern('double')]]) {
  Payload()(Billing.prototype, method, 0)
  Ctx()(Billing.prototype, method, 1)
  decorator(Billing.prototype, method, Object.getOwnPropertyDescriptor(Billing.prototype, method))
}
Controller()(Billing)
class App {}
Module({ controllers: [Billing] })(App)

await invoices.connect()
const options = { client, consumer: { groupId: 'billing', heartbeatInterval: 100, maxWaitTimeInMs: 50 }, subscribe: { fromBeginning: true } }
const app = await NestFactory.createMicroservice(App, { transport: Transport.KAFKA, options, logger: false })
await app.enableShutdownHooks().listen()
