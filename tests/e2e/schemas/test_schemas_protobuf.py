"""Ottla's Protobuf printer and codec agree with Google's Python runtime, on Google's own files and on random messages."""

import importlib
import json
import math
from base64 import b64decode, b64encode
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import pytest
from commands import Cli
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient
from google.protobuf import descriptor_pool, json_format, message_factory
from google.protobuf.descriptor import FieldDescriptor
from google.protobuf.descriptor_pb2 import DescriptorProto, FileDescriptorProto
from google.protobuf.message import Message
from registries import WITH_REGISTRY, registry_url
from secured import SMALL_INTERNAL_TOPICS
from stored_records import stored

pytestmark = pytest.mark.ottla_only

KEYS = ["int32", "int64", "uint32", "uint64", "sint32", "sint64", "fixed32", "fixed64", "sfixed32", "sfixed64", "bool", "string"]
WELL_KNOWN = {"timestamp": "Timestamp", "duration": "Duration", "field_mask": "FieldMask", "struct": "Value", "wrappers": "UInt64Value"}
TYPES = [*KEYS, "double", "float", "bytes", "E", *(f"google.protobuf.{it}" for it in WELL_KNOWN.values())]


@pytest.fixture(scope="module")
def node(shared: Callable[..., Any]) -> Any:
    return shared(settings=SMALL_INTERNAL_TOPICS, arguments=WITH_REGISTRY).start()


@pytest.fixture(scope="module")
def url(node: Any) -> str:
    return registry_url(node)


def round_trip(url: str, subject: str, text: str) -> tuple[int, bytes]:
    """Registers a schema, and returns its id and the registry's descriptor."""
    schema_id = SchemaRegistryClient({"url": url}).register_schema(subject, Schema(text, "PROTOBUF"))
    return schema_id, b64decode(SchemaRegistryClient({"url": url}).get_schema(schema_id, fmt="serialized").schema_str)


def comparable(descriptor: bytes) -> FileDescriptorProto:
    """A descriptor without its file name, its JSON names and the order of its fields."""
    file = FileDescriptorProto.FromString(descriptor)
    file.ClearField("name")
    pending: list[DescriptorProto] = list(file.message_type)
    fields = list(file.extension)
    for message in pending:
        message.field.sort(key=lambda it: it.number)
        fields += message.field
        pending += message.nested_type
    for field in fields:
        field.ClearField("json_name")
    return file


@pytest.mark.parametrize("file", ["api.distribution", "api.field_behavior", "api.http", "rpc.error_details", "rpc.context.attribute_context", "type.datetime"])
def test_text_and_descriptor_of_protoc_are_one_schema(url: str, name: str, file: str) -> None:
    module = importlib.import_module(f"google.{file}_pb2")
    compiled = module.DESCRIPTOR.serialized_pb
    text = Path(module.__file__).with_name(Path(module.DESCRIPTOR.name).name).read_text()
    schema_id, descriptor = round_trip(url, name, text)
    assert comparable(descriptor) == comparable(compiled)
    assert round_trip(url, name, b64encode(compiled).decode())[0] == schema_id


def every_type(syntax: str) -> str:
    labels = ["optional", "repeated", *([""] if syntax == "proto3" else [])]
    types = [f"{label} {it}" for label in labels for it in TYPES] + [f"map<{key}, {value}>" for key, value in zip(KEYS, reversed(TYPES), strict=False)]
    fields = "".join(f"{it} field_{number} = {number};" for number, it in enumerate(types, 1))
    fields += f"repeated int32 other = 100 [packed = {json.dumps(syntax == 'proto2')}]; oneof choice {{ int32 a = 101; string b = 102; }}"
    imports = "".join(f'import "google/protobuf/{it}.proto";' for it in WELL_KNOWN)
    return f'syntax = "{syntax}"; package {syntax}; {imports} message M {{ {fields} }} enum E {{ A = 0; B = -1; }}'


def scalar(field: FieldDescriptor, random: Random) -> Any:
    floats = [0.0, -0.0, 0.1, 1e30, math.inf, random.random()]
    return random.choice(
        {
            field.CPPTYPE_INT32: [0, -(2**31), 2**31 - 1, random.getrandbits(20)],
            field.CPPTYPE_INT64: [0, -(2**63), 2**63 - 1, -random.getrandbits(40)],
            field.CPPTYPE_UINT32: [0, 2**32 - 1, random.getrandbits(20)],
            field.CPPTYPE_UINT64: [0, 2**64 - 1, random.getrandbits(60)],
            field.CPPTYPE_FLOAT: floats,
            field.CPPTYPE_DOUBLE: floats,
            field.CPPTYPE_BOOL: [False, True],
            field.CPPTYPE_ENUM: [0, -1],
            field.CPPTYPE_STRING: [b"", random.randbytes(130)] if field.type == field.TYPE_BYTES else ["", 'é\n"😀'],
        }[field.cpp_type]
    )


def fill(message: Any, random: Random) -> None:
    message.SetInParent()
    match message.DESCRIPTOR.name:
        case "Timestamp" | "Duration":
            message.FromNanoseconds(random.randint(-(10**19), 10**19))
        case "FieldMask":
            message.paths.extend(["a_b.c", "d"][: random.randint(0, 2)])
        case "Value":
            json_format.ParseDict(random.choice([None, 1, 1.5, "x", True, [], {}, [1, {"a": None}]]), message)
        case _:
            for field in message.DESCRIPTOR.fields:
                for _ in range(random.randint(0, 2)):
                    set_field(message, field, random)


def set_field(message: Message, field: FieldDescriptor, random: Random) -> None:
    current = getattr(message, field.name)
    if field.message_type and field.message_type.GetOptions().map_entry:
        key, value = field.message_type.fields
        if value.message_type:
            fill(current[scalar(key, random)], random)
        else:
            current[scalar(key, random)] = scalar(value, random)
    elif field.message_type:
        fill(current.add() if field.is_repeated else current, random)
    elif field.is_repeated:
        current.append(scalar(field, random))
    else:
        setattr(message, field.name, scalar(field, random))


@pytest.mark.parametrize("syntax", ["proto2", "proto3"])
def test_random_messages_survive_both_directions(tmp_path: Path, node: Any, url: str, name: str, syntax: str) -> None:
    schema_id, descriptor = round_trip(url, f"{name}-value", every_type(syntax))
    for it in WELL_KNOWN:
        importlib.import_module(f"google.protobuf.{it}_pb2")
    file = FileDescriptorProto.FromString(descriptor)
    file.name = f"{syntax}.proto"
    kind = message_factory.GetMessageClass(descriptor_pool.Default().AddSerializedFile(file.SerializeToString()).message_types_by_name["M"])
    messages = [kind() for _ in range(20)]
    for seed, message in enumerate(messages):
        fill(message, Random(seed))
    header = b"\0" + schema_id.to_bytes(4) + b"\0"
    ottla = Cli(tmp_path, node.address, {"OTTLA_REGISTRY": url})

    ottla("produce", name, "--value-schema", schema_id, stdin="\n".join(json.dumps(json_format.MessageToDict(it)) for it in messages))
    written = [it.value.removeprefix(header) for it in stored(node, name)[0]]
    assert [kind.FromString(it) for it in written] == messages
    assert [len(it) for it in written] == [it.ByteSize() for it in messages]

    records = [{"value_base64": b64encode(header + it.SerializeToString()).decode()} for it in messages]
    ottla("produce", f"{name}-google", "--json", stdin="\n".join(map(json.dumps, records)))
    lines = ottla("consume", f"{name}-google", "--until", "end").rstrip("\n").split("\n")
    assert [json_format.Parse(it, kind()) for it in lines] == messages
