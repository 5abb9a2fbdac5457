import { after, before, describe, test } from 'node:test'

import { useKafka } from 'ottla/node-test'

import serviceTests from './service.cjs'

describe('a service', () => serviceTests({ useKafka, beforeAll: before, afterAll: after, test }))
