"""Writes a dataclass as an Avro record, and reads it back."""

import json
import sys
from dataclasses import asdict, dataclass

import ottla


@dataclass
class Order:
    id: int
    customer: str


servers, registry_url = sys.argv[1:]
schema = ottla.Schema.avro({
    "type": "record",
    "name": "Order",
    "fields": [{"name": "id", "type": "long"}, {"name": "customer", "type": "string"}],
})
registry = ottla.SchemaRegistry(registry_url)

with ottla.Producer(servers, value_serializer=registry.serializer(schema)) as producer:
    producer.send("orders", Order(7, "Ada"))

with ottla.Consumer(servers, group="billing", topics=["orders"], value_deserializer=registry.deserializer(Order)) as consumer:
    for record in consumer:
        if order := record.value:  # an Order, or None for a tombstone
            print(json.dumps(asdict(order)))
        consumer.stop()
