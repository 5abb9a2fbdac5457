// Only shared.test.js needs the global setup. The other files start their own brokers.
module.exports = {
  globalSetup: './kafka-setup.js',
  // The broker's waits time out after 30 seconds, with a better message than Jest's.
  testTimeout: 60_000,
}
