"""Encodes and decodes a Protobuf message that imports another, without a Kafka client."""

import sys

import ottla

money = ottla.Schema.protobuf('syntax = "proto3"; message Money { int64 cents = 1; }')
payment = ottla.Schema.protobuf(
    'syntax = "proto3"; import "money.proto"; message Payment { Money amount = 1; }',
    {"money.proto": money},
)
registry = ottla.SchemaRegistry(sys.argv[2])
data = registry.serializer(payment).serialize("payments", {"amount": {"cents": 250}})
print(registry.deserializer().deserialize(data))
