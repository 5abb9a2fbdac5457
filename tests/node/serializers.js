// Writes and reads records with three Schema Registry libraries, for test_schemas_interop.py. The
// argument is the registry's URL. Each line of input is a request, and gets one line of output.

const readline = require('node:readline')

const { createFileRegistry, createMutableRegistry, fromJson, toJson } = require('@bufbuild/protobuf')
const { FileDescriptorSetSchema } = require('@bufbuild/protobuf/wkt')
const confluent = require('@confluentinc/schemaregistry')
const kafkajs = require('@kafkajs/confluent-schema-registry')

const ottla = require('../../node/index.js')

const url = process.argv[2]
const { VALUE } = confluent.SerdeType

/** Each read gets a new client, so that it depends on the registry and not on a cache. */
const confluentClient = () => new confluent.SchemaRegistryClient({ baseURLs: [url] })
const generated = ({ descriptors }) => createFileRegistry(fromJson(FileDescriptorSetSchema, descriptors))

/** Registers the references in subjects of their own, and then the schema. */
async function registerAll({ text, references }, topic, register) {
  const registered = []
  for (const [name, referenced] of Object.entries(references)) {
    await register(`${topic}-${name}`, referenced, [])
    registered.push({ name, subject: `${topic}-${name}`, version: 1 })
  }
  return register(`${topic}-value`, text, registered)
}

const LIBRARIES = {
  'confluent-node': {
    async write(sample, topic) {
      const client = confluentClient()
      if (sample.format === 'PROTOBUF') {
        const type = generated(sample).getMessage(sample.message)
        const serializer = new confluent.ProtobufSerializer(client, VALUE, { autoRegisterSchemas: true, registry: createMutableRegistry(type) })
        return serializer.serialize(topic, fromJson(type, sample.value))
      }
      await registerAll(sample, topic, (subject, schema, references) => client.register(subject, { schemaType: sample.format, schema, references }))
      const Serializer = sample.format === 'AVRO' ? confluent.AvroSerializer : confluent.JsonSerializer
      return new Serializer(client, VALUE, { useLatestVersion: true, validate: true }).serialize(topic, sample.value)
    },
    async read(sample, topic, data) {
      const Deserializer = { AVRO: confluent.AvroDeserializer, JSON: confluent.JsonDeserializer, PROTOBUF: confluent.ProtobufDeserializer }[sample.format]
      const deserializer = new Deserializer(confluentClient(), VALUE, { validate: true })
      const value = await deserializer.deserialize(topic, data)
      return sample.format === 'PROTOBUF' ? toJson(deserializer.fileRegistry.getMessage(value.$typeName), value) : value
    },
  },
  kafkajs: {
    async write(sample, topic) {
      const registry = new kafkajs.SchemaRegistry({ host: url })
      const { id } = await registerAll(sample, topic, (subject, schema, references) => registry.register({ type: sample.format, schema, references }, { subject }))
      return registry.encode(id, sample.value)
    },
    async read(sample, _, data) {
      const value = await new kafkajs.SchemaRegistry({ host: url }).decode(data)
      return sample.format === 'PROTOBUF' ? value.toJSON() : value
    },
  },
  'ottla-node': {
    write({ format, text, references, message, value }, topic) {
      const schemaOf = ottla.Schema[format.toLowerCase()]
      const schema = schemaOf(text, Object.fromEntries(Object.entries(references).map(([name, it]) => [name, schemaOf(it)])))
      return new ottla.SchemaRegistry(url).serializer(schema, { message }).serialize(topic, value)
    },
    read: (_sample, _topic, data) => new ottla.SchemaRegistry(url).deserializer({ timestamps: 'string' }).deserialize(data),
  },
}

async function respond({ library, sample, topic, data }) {
  if (data === undefined) return (await LIBRARIES[library].write(sample, topic)).toString('hex')
  return LIBRARIES[library].read(sample, topic, Buffer.from(data, 'hex'))
}

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const response = await respond(JSON.parse(line)).then(
      (result) => ({ result }),
      (error) => ({ error: String(error.stack ?? error) }),
    )
    console.log(JSON.stringify(response))
  }
}

main()
