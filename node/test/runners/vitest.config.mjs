export default { test: { include: ['vitest.test.mjs', 'service.vitest.test.mjs'] } }
