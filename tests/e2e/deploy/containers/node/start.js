// Starts an image with one version of the module, and with a keystore a secured listener.
// See test_testcontainers.py.
const { readFileSync } = require("node:fs");
const { text } = require("node:stream/consumers");

async function main(image, version, keystore) {
  const { KafkaContainer } = require(`kafka-${version}`);
  const container = new KafkaContainer(image);
  const port = keystore ? 9096 : 9093;
  if (keystore) {
    container.withSaslSslListener({
      port,
      sasl: { mechanism: "SCRAM-SHA-512", user: { name: "alice", password: "secret" } },
      keystore: { content: readFileSync(keystore), passphrase: "changeit" },
    });
  }
  const kafka = await container.start();
  console.log(`${kafka.getHost()}:${kafka.getMappedPort(port)}`);
  await text(process.stdin);
  await kafka.stop();
}

main(...process.argv.slice(2));
