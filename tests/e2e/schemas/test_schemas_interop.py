"""Unmodified Schema Registry libraries and Ottla's serializers read each other's records, in each format."""

import json
import re
import subprocess
from dataclasses import asdict, dataclass, field
from datetime import UTC, date, datetime, time
from decimal import Decimal
from pathlib import Path
from uuid import UUID

import confluent_kafka
import pytest
from confluent_kafka.schema_registry import Schema, SchemaReference, SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.protobuf import descriptor_pb2, descriptor_pool, json_format, message_factory, text_format, timestamp_pb2

import ottla


@dataclass
class Sample:
    format: str
    text: str
    value: dict
    references: dict[str, str] = field(default_factory=dict)
    message: str | None = None


def record(name, **fields):
    return {"type": "record", "name": name, "namespace": "shop", "fields": [{"name": key, "type": it} for key, it in fields.items()]}


MONEY = 'syntax = "proto3";\npackage shop;\nmessage Money { int32 cents = 1; }\n'
ORDER = """syntax = "proto3";
package shop;
message Order {
  int32 id = 1;
  string customer = 2;
  repeated Line lines = 3;
  map<string, int32> tags = 4;
  State state = 5;
  oneof contact { string email = 6; }
  optional double weight = 7;
  message Line { string item = 1; }
  enum State { NEW = 0; PAID = 1; }
}
"""
PAYMENT = 'syntax = "proto3";\npackage shop;\nimport "money.proto";\nmessage Payment { Money amount = 1; }\n'
EVENTS = """syntax = "proto3";
package shop;
import "google/protobuf/timestamp.proto";
message Start {}
message Events { message Refund { google.protobuf.Timestamp at = 1; } }
"""

# The same four files as protoc describes them. Confluent's serializers need generated types.
FILES = text_format.Parse("""
file { name: "money.proto" package: "shop" syntax: "proto3"
  message_type { name: "Money" field { name: "cents" number: 1 label: LABEL_OPTIONAL type: TYPE_INT32 } } }
file { name: "order.proto" package: "shop" syntax: "proto3"
  message_type { name: "Order"
    field { name: "id" number: 1 label: LABEL_OPTIONAL type: TYPE_INT32 }
    field { name: "customer" number: 2 label: LABEL_OPTIONAL type: TYPE_STRING }
    field { name: "lines" number: 3 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".shop.Order.Line" }
    field { name: "tags" number: 4 label: LABEL_REPEATED type: TYPE_MESSAGE type_name: ".shop.Order.TagsEntry" }
    field { name: "state" number: 5 label: LABEL_OPTIONAL type: TYPE_ENUM type_name: ".shop.Order.State" }
    field { name: "email" number: 6 label: LABEL_OPTIONAL type: TYPE_STRING oneof_index: 0 }
    field { name: "weight" number: 7 label: LABEL_OPTIONAL type: TYPE_DOUBLE oneof_index: 1 proto3_optional: true }
    nested_type { name: "TagsEntry" options { map_entry: true }
      field { name: "key" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING }
      field { name: "value" number: 2 label: LABEL_OPTIONAL type: TYPE_INT32 } }
    nested_type { name: "Line" field { name: "item" number: 1 label: LABEL_OPTIONAL type: TYPE_STRING } }
    enum_type { name: "State" value { name: "NEW" number: 0 } value { name: "PAID" number: 1 } }
    oneof_decl { name: "contact" } oneof_decl { name: "_weight" } } }
file { name: "payment.proto" package: "shop" syntax: "proto3" dependency: "money.proto"
  message_type { name: "Payment" field { name: "amount" number: 1 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".shop.Money" } } }
file { name: "events.proto" package: "shop" syntax: "proto3" dependency: "google/protobuf/timestamp.proto"
  message_type { name: "Start" }
  message_type { name: "Events" nested_type { name: "Refund"
    field { name: "at" number: 1 label: LABEL_OPTIONAL type: TYPE_MESSAGE type_name: ".google.protobuf.Timestamp" } } } }
""", descriptor_pb2.FileDescriptorSet())
DESCRIPTORS = descriptor_pb2.FileDescriptorSet(file=[descriptor_pb2.FileDescriptorProto.FromString(timestamp_pb2.DESCRIPTOR.serialized_pb), *FILES.file])
POOL = descriptor_pool.DescriptorPool()
for file in DESCRIPTORS.file:
    POOL.Add(file)
    for described in file.message_type:
        for each in (described, *described.nested_type):
            for member in each.field:
                member.json_name = member.name

VALUE = {"id": -7, "customer": "Zoë 🦀", "lines": [{"item": "a"}, {"item": "b"}], "tags": {"x": 1}, "state": "PAID", "email": "z@example.com", "weight": 1.5}
AVRO_ORDER = record(
    "Order", id="long", customer="string", lines={"type": "array", "items": record("Line", item="string")}, tags={"type": "map", "values": "int"},
    state={"type": "enum", "name": "State", "symbols": ["NEW", "PAID"]}, email=["null", "string"], weight="double",
)
JSON_ORDER = {"title": "Order", "type": "object", "required": ["id"], "properties": {"id": {"type": "integer"}, "lines": {"type": "array"}}}
JSON_MONEY = {"$id": "money.json", "type": "object", "properties": {"cents": {"type": "integer"}}}
PAID = {"amount": {"cents": 250}}

SAMPLES = {
    "avro": Sample("AVRO", json.dumps(AVRO_ORDER, indent=1), VALUE),
    "avro-reference": Sample("AVRO", json.dumps(record("Payment", amount="shop.Money")), PAID, {"shop.Money": json.dumps(record("Money", cents="int"))}),
    "json": Sample("JSON", json.dumps(JSON_ORDER, indent=1), VALUE),
    "json-reference": Sample("JSON", json.dumps({"title": "Payment", "type": "object", "properties": {"amount": {"$ref": "money.json"}}}), PAID, {"money.json": json.dumps(JSON_MONEY)}),
    "protobuf": Sample("PROTOBUF", ORDER, VALUE, message="shop.Order"),
    "protobuf-import": Sample("PROTOBUF", PAYMENT, PAID, {"money.proto": MONEY}, "shop.Payment"),
    "protobuf-nested": Sample("PROTOBUF", EVENTS, {"at": "2026-01-31T12:00:00Z"}, message="shop.Events.Refund"),
}
LIBRARIES = ["confluent-python", "confluent-node", "kafkajs", "ottla-python", "ottla-generated", "ottla-node"]


def generated(sample):
    return message_factory.GetMessageClass(POOL.FindMessageTypeByName(sample.message))


def context(topic, headers=None):
    return SerializationContext(topic, MessageField.VALUE, headers)


def supports(library, name):
    """The KafkaJS library knows only a file's first message, and no built-in imports."""
    return name.startswith("protobuf") if library == "ottla-generated" else (library, name) != ("kafkajs", "protobuf-nested")


class Libraries:
    """Writes and reads with a library by its name. Deserializers share no cache with serializers."""

    def __init__(self, node, driver, url):
        self.node, self.driver, self.url = node, driver, url
        self.client, self.reading_client = SchemaRegistryClient({"url": url}), SchemaRegistryClient({"url": url})

    def in_node(self, library, sample, topic, **more):
        described = {**asdict(sample), "descriptors": json_format.MessageToDict(DESCRIPTORS)}
        print(json.dumps({"library": library, "sample": described, "topic": topic, **more}), file=self.driver.stdin, flush=True)
        response = json.loads(self.driver.stdout.readline())
        assert "error" not in response, f"{library}: {response['error']}"
        return response["result"]

    def write(self, library, sample, topic):
        if library == "confluent-python":
            return self.write_confluent(sample, topic)
        if library == "ottla-generated":
            return ottla.SchemaRegistry(self.url).serializer(generated(sample)).serialize(topic, json_format.ParseDict(sample.value, generated(sample)()))
        if library == "ottla-python":
            schema_of = getattr(ottla.Schema, sample.format.lower())
            schema = schema_of(sample.text, {name: schema_of(text) for name, text in sample.references.items()})
            return ottla.SchemaRegistry(self.url).serializer(schema, message=sample.message).serialize(topic, sample.value)
        if library == "kafkajs" and sample.message == "shop.Order":
            # protobufjs takes an enum only as a number.
            sample = Sample(**{**asdict(sample), "value": {**sample.value, "state": 1}})
        return bytes.fromhex(self.in_node(library, sample, topic))

    def write_confluent(self, sample, topic, headers=None):
        settings = {} if headers is None else {"schema.id.serializer": header_schema_id_serializer}
        if sample.format == "PROTOBUF":
            return ProtobufSerializer(generated(sample), self.client, settings)(json_format.ParseDict(sample.value, generated(sample)()), context(topic, headers))
        for name, text in sample.references.items():
            self.client.register_schema(name, Schema(text, sample.format))
        schema = Schema(sample.text, sample.format, [SchemaReference(name, name, 1) for name in sample.references])
        serializer = AvroSerializer(self.client, schema, conf=settings) if sample.format == "AVRO" else JSONSerializer(schema, self.client, conf=settings)
        return serializer(sample.value, context(topic, headers))

    def read(self, library, sample, topic, data):
        if library == "confluent-python" and sample.format == "PROTOBUF":
            return json_format.MessageToDict(ProtobufDeserializer(generated(sample), {}, self.reading_client)(data, context(topic)))
        if library == "confluent-python":
            deserializer = AvroDeserializer(self.reading_client) if sample.format == "AVRO" else JSONDeserializer(None, schema_registry_client=self.reading_client)
            return deserializer(data, context(topic))
        if library == "ottla-generated":
            return json_format.MessageToDict(ottla.SchemaRegistry(self.url).deserializer(generated(sample)).deserialize(data))
        if library == "ottla-python":
            value = ottla.SchemaRegistry(self.url).deserializer().deserialize(data)
            return json.loads(json.dumps(value, default=lambda it: it.strftime("%Y-%m-%dT%H:%M:%SZ")))
        return self.in_node(library, sample, topic, data=data.hex())


@pytest.fixture(scope="module")
def libraries(shared):
    node = shared(arguments=["--schema-registry", "127.0.0.1:0"])
    node.start()
    (url,) = re.findall(r"^schema registry on (\S+)$", node.stdout(), re.M)
    with subprocess.Popen(["node", Path(__file__).parents[2] / "node" / "serializers.js", url], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as driver:
        yield Libraries(node, driver, url)
        driver.kill()


@pytest.mark.parametrize(("writer", "name"), [(it, name) for name in SAMPLES for it in LIBRARIES if supports(it, name)])
def test_every_library_reads_the_record(libraries, writer, name):
    sample, topic = SAMPLES[name], f"{writer}-{name}"
    data = libraries.write(writer, sample, topic)
    readers = [it for it in LIBRARIES if supports(it, name)]
    if writer == "kafkajs" and sample.format == "PROTOBUF":
        # It omits the message indexes, which Confluent's deserializers require.
        readers = [it for it in readers if not it.startswith("confluent")]
    assert {it: libraries.read(it, sample, topic, data) for it in readers} == dict.fromkeys(readers, sample.value)


@pytest.mark.parametrize("name", ["avro", "json", "protobuf"])
def test_all_libraries_share_one_version(libraries, name):
    topic = f"shared-{name}"
    prefixes = {it: libraries.write(it, SAMPLES[name], topic)[:5] for it in LIBRARIES if supports(it, name)}
    assert len(set(prefixes.values())) == 1, prefixes
    assert libraries.client.get_versions(f"{topic}-value") == [1]


def test_avro_logical_types_survive_both_directions(libraries):
    def logical(kind, name, **more):
        return {"type": kind, "logicalType": name, **more}

    schema = json.dumps(record(
        "Logical", price=logical("bytes", "decimal", precision=9, scale=2), day=logical("int", "date"), time=logical("long", "time-micros"),
        at=logical("long", "timestamp-micros"), local=logical("long", "local-timestamp-millis"), id=logical("string", "uuid"), data="bytes", big="long",
    ))
    value = {
        "price": Decimal("-1.28"), "day": date(1969, 12, 31), "time": time(23, 59, 59, 5), "at": datetime(1969, 1, 31, 1, 2, 3, 4, UTC),
        "local": datetime(2026, 1, 31, 1, 2, 3, 4000), "id": UUID(int=7), "data": b"\0\xff", "big": -(2**63),
    }
    registry = ottla.SchemaRegistry(libraries.url)
    ours = registry.serializer(ottla.Schema.avro(schema)).serialize("logical", value)
    theirs = AvroSerializer(libraries.client, schema)(value, context("logical"))
    assert AvroDeserializer(libraries.reading_client)(ours, context("logical")) == registry.deserializer().deserialize(theirs) == value


def test_consumer_reads_schema_ids_from_headers(libraries):
    with ottla.Admin(libraries.node.address) as admin:
        admin.create_topic("headers", partitions=1)
    samples = [SAMPLES[name] for name in ("avro", "json", "protobuf", "protobuf-import")]
    producer = confluent_kafka.Producer({"bootstrap.servers": libraries.node.address})
    for number, sample in enumerate(samples):
        headers = []
        data = libraries.write_confluent(sample, f"headers-{number}", headers)
        assert [name for name, _ in headers] == ["__value_schema_id"]
        producer.produce("headers", data, headers=headers)
    assert producer.flush(60) == 0
    with ottla.Consumer(libraries.node.address, assign={("headers", 0): "earliest"}, value_deserializer=ottla.SchemaRegistry(libraries.url).deserializer()) as consumer:
        assert [consumer.poll(60, max_records=1)[0].value for _ in samples] == [it.value for it in samples]
