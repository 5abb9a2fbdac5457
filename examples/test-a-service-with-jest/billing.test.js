// The service runs once for all tests, and the broker is emptied before each.

const { useKafka } = require('ottla/jest')

const { startBilling } = require('./billing.js')

const ORDER = JSON.stringify({ id: 7, cents: 250, quantity: 2 })
const INVOICE = { order: 7, cents: 500 }

const kafka = useKafka({ topics: { orders: 3, invoices: 1 } })
const logger = { warn: jest.fn() }
let billing

beforeAll(async () => {
  billing = startBilling(kafka.bootstrap, logger)
  await kafka.waitForAssignment('billing')
})
beforeEach(() => logger.warn.mockClear())
afterAll(() => billing.stop())

/** Waits until the service has processed all orders. */
async function invoices() {
  await kafka.waitUntilCaughtUp('billing')
  const records = await kafka.records('invoices', { count: 1, state: 'committed' })
  return records.map(({ value }) => JSON.parse(value))
}

test('an order is billed', async () => {
  await kafka.produce('orders', ORDER)
  expect(await invoices()).toEqual([INVOICE])
})

test.each(['{', '{"id": 8}'])('the bad order %s is skipped', async (value) => {
  await kafka.produce('orders', { key: 'ada', value })
  await kafka.produce('orders', { key: 'ada', value: ORDER })
  expect(await invoices()).toEqual([INVOICE])
  expect(logger.warn).toHaveBeenCalledWith(expect.stringContaining('skipping'))
})

test('a lost response causes no second invoice', async () => {
  await kafka.loseAnswer('Produce', { topic: 'invoices', times: 1 })
  await kafka.produce('orders', ORDER)
  expect(await invoices()).toEqual([INVOICE])
})

test('the service outlives a crash of the broker', async () => {
  await kafka.produce('orders', ORDER)
  await kafka.crash()
  await kafka.start()
  expect(await invoices()).toEqual([INVOICE])
})
