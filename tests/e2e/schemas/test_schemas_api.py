"""The Schema Registry's REST API on one node, through plain HTTP and Confluent's Python client."""

import base64
import json
import socket
from collections.abc import Callable
from typing import Any

import pytest
from brokers import Broker, wait_until
from certificates import Authority, password_of
from confluent_kafka.schema_registry import Schema, SchemaRegistryClient, SchemaRegistryError
from google.protobuf.descriptor_pb2 import DESCRIPTOR, FileDescriptorProto
from registries import TOPIC, WITH_REGISTRY, Registry, avro
from secured import Acl, Operation, Resource, grant, secure
from wire import Record

pytestmark = pytest.mark.ottla_only

Make = Callable[..., Broker]
ID = {"name": "id", "type": "long"}
NOTE = {"name": "note", "type": "string", "default": ""}
EMAIL = {"name": "email", "type": "string"}


def proto(text: str, **fields: Any) -> dict[str, Any]:
    return {"schemaType": "PROTOBUF", "schema": f'syntax = "proto3"; {text}', **fields}


def closed(**properties: str) -> dict[str, Any]:
    schema = {"type": "object", "additionalProperties": False, "properties": {name: {"type": it} for name, it in properties.items()}}
    return {"schemaType": "JSON", "schema": json.dumps(schema)}


def reference(name: str, subject: str, version: int = 1) -> list[dict[str, Any]]:
    return [{"name": name, "subject": subject, "version": version}]


@pytest.fixture(scope="module")
def server(shared: Make) -> Broker:
    return shared(arguments=WITH_REGISTRY).start()


@pytest.fixture
def registry(server: Broker) -> Registry:
    return Registry(server)


@pytest.fixture
def order(name: str) -> Callable[..., dict[str, Any]]:
    """Makes Avro records that no other test registers."""
    return lambda *fields: avro(*fields, doc=name)


def test_schema_has_one_id_in_all_subjects_and_layouts(registry, name, order):
    first, second = registry.register(name, order(ID)), registry.register(name, order(ID, NOTE))
    assert (first["version"], second["version"], second["id"]) == (1, 2, first["id"] + 1)
    indented = {"schema": json.dumps(json.loads(first["schema"]), indent=2)}
    assert registry.register(name, indented) == first
    assert registry.register(f"{name}.other", indented)["id"] == first["id"]
    assert registry.get(f"/subjects/{name}/versions") == [1, 2]
    assert registry.post(f"/subjects/{name}", indented) == registry.get(f"/subjects/{name}/versions/1") == first | {"subject": name}
    assert registry.get(f"/subjects/{name}/versions/latest") == registry.get(f"/subjects/{name}/versions/-1") == second | {"subject": name}
    path = f"/schemas/ids/{first['id']}"
    assert registry.get(path) == registry.get(f"/schemas/guids/{first['guid']}") == {"guid": first["guid"], "schema": first["schema"]}
    assert registry.send("GET", f"{path}/schema") == registry.send("GET", f"/subjects/{name}/versions/1/schema") == (200, first["schema"].encode())
    assert registry.get(f"{path}/subjects") == [name, f"{name}.other"]
    assert registry.get(f"{path}/versions") == [{"subject": name, "version": 1}, {"subject": f"{name}.other", "version": 1}]


def test_listings_filter_and_paginate(registry, name, order):
    for subject, fields in [("a", [ID]), ("a", [ID, NOTE]), ("b%2Fc", [ID]), ("d", [ID])]:
        registry.register(f"{name}.{subject}", order(*fields))
    registry.delete(f"/subjects/{name}.d")
    for query, subjects in [("", ["a", "b/c"]), ("deleted=true", ["a", "b/c", "d"]), ("deletedOnly=true", ["d"]),
                            ("deleted=true&offset=1&limit=1", ["b/c"]), ("limit=-1", ["a", "b/c"]), ("offset=9", [])]:
        assert registry.get(f"/subjects?subjectPrefix={name}.&{query}") == [f"{name}.{it}" for it in subjects], query
    for query, versions in [("", [1, 2, 1]), ("latestOnly=true", [2, 1]), ("deleted=true", [1, 2, 1, 1])]:
        assert [it["version"] for it in registry.get(f"/schemas?subjectPrefix={name}.&{query}")] == versions, query
    assert registry.get("/schemas/types") == ["JSON", "PROTOBUF", "AVRO"]


def test_metadata_names_the_cluster(registry, server):
    with server.connect() as connection:
        cluster_id = connection.ask("DescribeCluster", 0).cluster_id
    assert registry.get("/v1/metadata/id")["scope"]["clusters"]["kafka-cluster"] == cluster_id
    assert registry.get("/v1/metadata/version")["version"]


def test_version_of_a_reference_can_be_a_string(registry, name):
    registry.register(f"{name}.a", proto("message A {}"))
    body = proto('import "a"; message B { A a = 1; }', references=[{"name": "a", "subject": f"{name}.a", "version": "1"}])
    assert registry.get(f"/schemas/ids/{registry.register(name, body)['id']}")["references"] == reference("a", f"{name}.a")


def test_clients_release_of_descriptor_proto_keeps_its_content(registry, name):
    file = FileDescriptorProto.FromString(DESCRIPTOR.serialized_pb)
    file.message_type.add(name="OfNextRelease")
    stored = registry.register(name, {"schemaType": "PROTOBUF", "schema": base64.b64encode(file.SerializeToString()).decode()})
    assert "message OfNextRelease" in stored["schema"]


def test_common_mistakes_in_a_body_get_advice(registry, name):
    for body, advice in [({"schema": "message M {}"}, "schemaType"), ({"schema": '{"type": "object"}'}, "schemaType"),
                         ({"type": "int"}, "as a JSON string"), ({"schema": {"type": "int"}}, "as a JSON string")]:
        assert advice in registry.error("POST", f"/subjects/{name}/versions", body).message


def test_errors_have_confluents_codes(registry, name, order):
    """`Registry.call` also checks that the body has exactly `error_code` and `message` (Karapace 1273)."""
    registry.register(name, order(ID))
    versions = f"/subjects/{name}/versions"
    for code, *request in [
        (40401, "GET", "/subjects/missing/versions"), (40401, "GET", "/subjects/missing/versions/latest"),
        (40401, "POST", "/subjects/missing", order(ID)), (40401, "DELETE", "/subjects/missing"),
        (40402, "GET", f"{versions}/2"), (40402, "POST", f"/compatibility{versions}/2", order(ID)),
        (40403, "POST", f"/subjects/{name}", order(NOTE)), (40403, "GET", "/schemas/ids/2000000000"),
        (40403, "GET", "/schemas/ids/x"), (40403, "GET", "/schemas/guids/x"),
        (40408, "GET", f"/config/{name}"), (40409, "GET", f"/mode/{name}"),
        (42201, "POST", versions, {"schema": "{"}), (42201, "POST", versions, {}),
        (42201, "POST", versions, {"schema": '"int"', "schemaType": "XML"}),
        (42201, "POST", versions, order(ID) | {"references": reference("A", "missing")}),
        (42202, "GET", f"{versions}/0"), (42202, "GET", f"{versions}/first"), (42202, "GET", f"{versions}/{2**31}"),
        (42203, "PUT", f"/config/{name}", {"compatibility": "SIDEWAYS"}), (42204, "PUT", f"/mode/{name}", {"mode": "OFF"}),
        (42205, "POST", versions, order(ID, NOTE) | {"id": 999_999}),
        (42208, "POST", "/subjects/a%0Ab/versions", order(ID)), (42208, "POST", "/subjects/:.context:a/versions", order(ID)),
        (42208, "POST", f"/subjects/{'s' * 1025}/versions", order(ID)),
        (42209, "POST", versions, avro(doc="x" * 410_000)),
        (42210, "POST", versions, order(ID) | {"ruleSet": {"domainRules": [{"name": "r", "mode": "UPGRADE"}]}}),
        (400, "POST", versions, b"{"), (422, "POST", versions, {"schema": 1}), (400, "GET", "/subjects?limit=many"),
        (404, "GET", "/associations/resources/-/orders"), (405, "PUT", versions, {}),
    ]:
        assert registry.error(*request).code == code, request[:2]
    assert registry.get(versions) == [1]


@pytest.mark.parametrize(("old", "compatible", "incompatible", "reason"), [
    (avro(ID), avro(ID, NOTE), avro(ID, EMAIL), ("email", "default")),
    (proto("message M { int32 id = 1; }"), proto("message M { int32 id = 1; string note = 2; }"), proto("message M { string id = 1; }"), ("id", "string")),
    (closed(id="integer"), closed(id="integer", note="string"), closed(id="string"), ("id", "integer")),
    # Karapace 524
    (*(avro({"name": "state", "type": {"type": "enum", "name": "State", "symbols": it}}) for it in (["NEW", "PAID"], ["NEW", "PAID", "SENT"], ["NEW"])), ("state", "PAID")),
    (avro(ID), avro(), closed(id="integer"), ("schemaType", "JSON")),
], ids=["avro", "protobuf", "json", "enum", "type"])
def test_rejection_names_the_field_and_the_reason(registry, name, old, compatible, incompatible, reason):
    registry.register(name, old)
    error = registry.error("POST", f"/subjects/{name}/versions", incompatible)
    explanation = error.message.partition("version 1")[2]
    assert error.code == 40901 and "BACKWARD" in error.message and all(it in explanation for it in reason), error
    for version in ("", "/1", "/latest"):
        path = f"/compatibility/subjects/{name}/versions{version}"
        assert registry.post(path, compatible) == {"is_compatible": True}
        verdict = registry.post(f"{path}?verbose=true", incompatible)
        assert not verdict["is_compatible"] and verdict["messages"][0] in error.message
    assert registry.register(name, compatible)["version"] == 2
    registry.put(f"/config/{name}", compatibility="none")
    assert registry.register(name, incompatible)["version"] == 3


def test_deletes_are_soft_before_they_are_permanent(registry, name, order):
    first, second = registry.register(name, order(ID)), registry.register(name, order(ID, NOTE))
    subject, path = f"/subjects/{name}", f"/schemas/ids/{second['id']}"
    assert registry.error("DELETE", f"{subject}/versions/2?permanent=true").code == 40407
    assert registry.delete(f"{subject}/versions/latest") == 2
    assert registry.error("DELETE", f"{subject}/versions/2").code == 40406
    assert registry.error("GET", f"{subject}/versions/2").code == 40402
    assert registry.get(f"{subject}/versions/2?deleted=true")["deleted"]
    assert registry.post(f"{subject}?deleted=true", order(ID, NOTE))["version"] == 2
    assert (registry.get(f"{subject}/versions"), registry.get(f"{subject}/versions?deleted=true")) == ([1], [1, 2])
    assert registry.get(path)["schema"] == second["schema"]
    assert registry.register(name, order(ID, NOTE)) == second | {"version": 3}
    registry.put(f"/config/{name}", compatibility="FULL")
    assert registry.error("DELETE", f"{subject}?permanent=true").code == 40405
    assert registry.delete(subject) == [1, 3]
    assert registry.error("DELETE", subject).code == 40404
    assert registry.delete(f"{subject}?permanent=true") == [1, 3]
    assert [registry.error("GET", it).code for it in (path, f"{subject}/versions?deleted=true", f"/config/{name}")] == [40403, 40401, 40408]
    assert registry.register(name, order(ID)) == first | {"id": second["id"] + 1}


def test_referenced_version_cannot_be_deleted(registry, name):
    registry.register(f"{name}.address", avro(EMAIL, name="Address"))
    user = registry.register(name, avro({"name": "home", "type": "Address"}), references=reference("Address", f"{name}.address", -1))
    assert user["references"] == reference("Address", f"{name}.address")
    assert "email" in registry.get(f"/schemas/ids/{user['id']}?format=resolved")["schema"]
    address = f"/subjects/{name}.address"
    assert registry.get(f"{address}/versions/1/referencedby") == [user["id"]]
    assert [registry.error("DELETE", it).code for it in (address, f"{address}/versions/1")] == [42206, 42206]
    registry.delete(f"/subjects/{name}")
    registry.delete(address)
    # Records with the soft-deleted schema's id must stay readable.
    assert registry.error("DELETE", f"{address}?permanent=true").code == 42206


def test_normalization_ignores_the_order_of_properties(registry, name):
    one, other = closed(a="string", b="string"), closed(b="string", a="string")
    registered = registry.post(f"/subjects/{name}/versions?normalize=true", one)
    assert registry.post(f"/subjects/{name}?normalize=true", other)["id"] == registered["id"]
    registry.put(f"/config/{name}", normalize=True)
    assert registry.register(name, other) == registered


def test_lookup_ignores_an_order_that_a_registration_keeps(registry, name):
    one, other = closed(b="string", a="string"), closed(a="string", b="string")
    registered = registry.register(name, one)
    assert registry.post(f"/subjects/{name}", other)["id"] == registered["id"]
    assert registry.register(name, other)["id"] != registered["id"]
    assert registry.post(f"/subjects/{name}", one)["id"] == registered["id"]


def test_import_keeps_ids_versions_and_text(registry, name, order):
    registry.register(name, order(ID))
    assert registry.error("PUT", f"/mode/{name}", {"mode": "IMPORT"}).code == 42205
    assert registry.put(f"/mode/{name}?force=true", mode="IMPORT") == {"mode": "IMPORT"}
    versions, body = f"/subjects/{name}/versions", order(EMAIL) | {"id": 5000, "version": 7, "guid": "01234567-89ab-cdef-0123-456789abcdef"}
    assert registry.register(name, body) == registry.register(name, body) == body
    assert registry.get(f"/schemas/guids/{body['guid']}")["schema"] == body["schema"]
    assert registry.error("POST", versions, order(NOTE)).code == 42205
    assert registry.error("POST", versions, order(NOTE) | {"id": 5000, "version": 8}).code == 42205
    assert registry.error("POST", versions, order(NOTE) | {"id": 5001, "version": 7}).code == 42207
    assert registry.delete(f"/mode/{name}") == {"mode": "IMPORT"}
    # Karapace 89: the stored text is not in canonical form.
    assert registry.post(f"/subjects/{name}", order(EMAIL))["id"] == registry.register(name, order(EMAIL))["id"] == 5000
    following = registry.register(name, order(EMAIL, NOTE))
    assert following["version"] == 8 and following["id"] > 5000


def test_read_only_mode_still_returns_registered_ids(registry, name, order):
    first = registry.register(name, order(ID))
    registry.put(f"/mode/{name}", mode="READONLY")
    assert registry.register(name, order(ID)) == first
    for request in [("POST", f"/subjects/{name}/versions", order(ID, NOTE)), ("DELETE", f"/subjects/{name}"), ("PUT", f"/config/{name}", {"compatibility": "NONE"})]:
        assert registry.error(*request).code == 42205


def test_primitive_type_has_one_form(registry, name):
    """Redpanda 4970, Karapace 411."""
    assert registry.register(name, {"schema": '{"type": "string"}'})["schema"] == '"string"'
    assert registry.post(f"/subjects/{name}", {"schema": '"string"'})["version"] == 1


def test_built_in_imports_need_no_references(registry, name):
    """Redpanda 5771."""
    imports = "".join(f'import "{it}.proto";' for it in ("google/protobuf/timestamp", "google/type/money", "confluent/meta", "confluent/type/decimal"))
    registry.register(name, proto(imports + "message M { google.protobuf.Timestamp at = 1; google.type.Money price = 2; confluent.type.Decimal tax = 3; }"))


def test_map_value_can_be_an_imported_type(registry, name):
    """Karapace 704."""
    registry.register(f"{name}.item", proto("package shop; message Item { string id = 1; }"))
    for more in ("", "string note = 2;"):
        text = f'import "item.proto"; message Cart {{ map<string, shop.Item> items = 1; {more} }}'
        registry.register(name, proto(text, references=reference("item.proto", f"{name}.item")))


def test_protobuf_has_its_type_in_every_response_and_one_id_in_both_forms(registry, name):
    """Redpanda 3633: a client takes a schema without a type for Avro. """
    registered = registry.register(name, proto("message Typed { string id = 1; }"))
    by_id = registry.get(f"/schemas/ids/{registered['id']}?format=serialized")
    assert FileDescriptorProto.FromString(base64.b64decode(by_id["schema"])).message_type[0].name == "Typed"
    assert registry.register(name, by_id) == registered
    versions = [registry.post(f"/subjects/{name}", by_id), registry.get(f"/subjects/{name}/versions/1"), *registry.get(f"/schemas?subjectPrefix={name}")]
    assert [it["schemaType"] for it in (registered, by_id, *versions)] == ["PROTOBUF"] * 5


def test_older_java_clients_get_only_the_fields_that_they_know(registry, name, order):
    """Karapace 435."""
    registry.put(f"/config/{name}", compatibility="FULL")
    registry.headers["User-Agent"] = "Java/11.0.2"
    registered = registry.register(name, order(ID))
    assert set(registered) == {"id"}
    assert set(registry.get(f"/schemas/ids/{registered['id']}?subject={name}")) == {"schema"}
    for version in (registry.get(f"/subjects/{name}/versions/latest"), registry.post(f"/subjects/{name}", order(ID))):
        assert set(version) == {"subject", "version", "id", "schema"}
    registry.headers["Confluent-Accept-Unknown-Properties"] = "true"
    assert set(registry.register(name, order(ID))) == {"id", "version", "guid", "schema"}


def test_metadata_and_rules_are_stored_and_inherited(registry, name, order):
    """Karapace 916."""
    first = registry.register(name, order(ID), metadata=None, ruleSet=None, references=None, unknown=1)
    contract = {"metadata": {"properties": {"major": "1"}},
                "ruleSet": {"domainRules": [{"name": "positive", "kind": "CONDITION", "mode": "WRITE", "type": "CEL", "expr": "message.id > 0", "disabled": False}]}}
    assert registry.register(name, order(ID) | contract)["id"] != first["id"]
    assert registry.register(name, order(ID, NOTE)).items() >= contract.items()
    registry.put(f"/config/{name}", compatibilityGroup="major")
    assert registry.register(name, order(EMAIL), metadata={"properties": {"major": "2"}})["version"] == 4
    assert registry.get(f"/subjects/{name}/metadata?key=major&value=1")["version"] == 3


def test_alias_redirects_requests(registry, name, order):
    first = registry.register(name, order(ID))
    registry.put(f"/config/{name}.alias", alias=name)
    assert registry.get(f"/subjects/{name}.alias/versions/latest") == first | {"subject": name}


def test_listing_filters_by_rule_type_and_includes_aliases(registry, name, order):
    rules = {"domainRules": [{"name": "r", "type": "CEL"}]}
    registry.register(f"{name}.a", order(ID))
    stored = registry.register(f"{name}.b", order(ID), ruleSet=rules)
    assert stored["ruleSet"]["domainRules"][0].items() >= {"kind": "TRANSFORM", "mode": "WRITEREAD"}.items()
    assert registry.register(f"{name}.b", order(ID), ruleSet=rules) == stored
    registry.put(f"/config/{name}.c", alias=f"{name}.a")
    assert [it["subject"] for it in registry.get(f"/schemas?subjectPrefix={name}.&ruleType=CEL")] == [f"{name}.b"]
    assert [(it["subject"], it["aliases"]) for it in registry.get(f"/schemas?subjectPrefix={name}.c&aliases=true")] == [(f"{name}.a", [f"{name}.c"])]


def test_recursive_delete_removes_the_modes_of_subjects(own):
    registry = Registry(own(arguments=WITH_REGISTRY).start())
    registry.put("/mode/a", mode="READONLY")
    registry.delete("/mode")
    assert registry.get("/mode/a") == {"mode": "READONLY"}
    registry.delete("/mode?recursive=true")
    assert registry.error("GET", "/mode/a").code == 40409


def test_unsupported_fields_are_rejected(registry, name):
    registry.register(name, proto('import "confluent/meta.proto"; message M { int32 a = 1 [(confluent.field_meta).doc = "d"]; }'))
    for code, method, path, body in [
        (42203, "PUT", f"/config/{name}", {"compatibilityPolicy": "LOGICAL"}),
        (42201, "POST", f"/subjects/{name}/versions", proto("message M {}", schemaTagsToAdd=[{"tags": ["PII"]}])),
        (42201, "GET", f"/subjects/{name}/versions/1?format=ignore_extensions", None),
        (400, "GET", f"/subjects/{name}/versions/1?findTags=PII", None),
    ]:
        assert registry.error(method, path, body).code == code, path


def test_lenient_policy_lets_an_open_schema_gain_an_optional_property(registry, name):
    def opened(required: list[str], **properties: str) -> dict[str, Any]:
        return {"schemaType": "JSON", "schema": json.dumps({"properties": {name: {"type": it} for name, it in properties.items()}, "required": required})}

    def accepts(body: dict[str, Any]) -> bool:
        return bool(registry.post(f"/compatibility/subjects/{name}/versions", body)["is_compatible"])

    registry.register(name, opened([], a="string"))
    bodies = [opened([], a="string", b="string"), opened(["b"], a="string", b="string"), opened([], a="integer")]
    for policy, expected in ("lenient", [True, False, False]), ("STRICT", [False] * 3):
        assert registry.put(f"/config/{name}", compatibilityPolicy=policy)["compatibilityPolicy"] == policy.upper()
        assert [accepts(it) for it in bodies] == expected


def test_reserved_fields_are_enforced_with_validate_fields(registry, name, order):
    registry.put(f"/config/{name}", validateFields=True)
    registry.register(name, order(ID), metadata={"properties": {"confluent:reserved": "note, old"}})
    for body, expected in (order(ID, NOTE), "'note' is in confluent:reserved"), (order(ID) | {"metadata": {"properties": {"confluent:reserved": "note"}}}, "no longer has 'old'"):
        assert expected in registry.error("POST", f"/subjects/{name}/versions", body).message


def test_only_a_subject_that_has_a_defect_may_keep_it(registry, name):
    first, second = (proto(f'import "missing.proto"; message M {{ {it} }}') for it in ("", "int32 a = 1;"))
    assert "add a reference" in registry.error("POST", f"/subjects/{name}/versions", first).message
    registry.put(f"/config/{name}", validateNewSchemas=False)
    registry.register(name, first)
    registry.delete(f"/config/{name}")
    assert registry.register(name, second)["version"] == 2
    registry.put(f"/config/{name}.strict", validateNewSchemas=True)
    assert "Order.note" in registry.error("POST", f"/subjects/{name}.strict/versions", avro(NOTE | {"default": None})).message


def test_lookup_prefers_the_version_without_a_version_property(registry, name, order):
    registry.register(name, order(ID))
    assert registry.register(name, order(ID), version=2)["version"] == 2
    assert registry.post(f"/subjects/{name}", order(ID))["version"] == 1


def test_normalized_lookup_finds_avro_with_inlined_references(registry, name):
    address = avro(ID, name="Address", z=1, a=2)
    registry.register(f"{name}.address", address)
    stored = registry.post(f"/subjects/{name}/versions?normalize=true", avro({"name": "to", "type": "Address"}, z=1, a=2) | {"references": reference("Address", f"{name}.address")})
    inlined = avro({"name": "to", "type": json.loads(address["schema"])}, z=1, a=2)
    assert registry.post(f"/subjects/{name}?normalize=true", inlined)["id"] == stored["id"]


def test_hostile_schemas_fail_and_open_nothing(registry, name, tmp_path):
    (tmp_path / "local.proto").write_text('syntax = "proto3"; message Local {}')
    with socket.create_server(("127.0.0.1", 0)) as listener:
        remote = {"$ref": f"http://127.0.0.1:{listener.getsockname()[1]}/schema.json"}
        for body in [{"schemaType": "JSON", "schema": json.dumps(remote)}, proto(f'import "{tmp_path}/local.proto"; message M {{ Local it = 1; }}'),
                     {"schema": "[" * 100_000}, {"schemaType": "JSON", "schema": '{"not":' * 10_000}, proto("message M {" * 10_000)]:
            assert registry.error("POST", f"/subjects/{name}/versions", body).code == 42201, body["schema"][:60]
        listener.setblocking(False)
        with pytest.raises(BlockingIOError):
            listener.accept()
    assert registry.error("POST", f"/subjects/{name}/versions", b" " * (4 * 2**20 + 1)).code == 413


def test_confluents_client_manages_a_new_registry(own):
    node = own(arguments=WITH_REGISTRY).start()
    client = SchemaRegistryClient({"url": Registry(node).url})
    assert (client.get_subjects(), client.get_compatibility(), client.get_global_mode()) == ([], "BACKWARD", "READWRITE")
    with node.connect() as raw:
        assert not raw.topic(TOPIC).partitions, "a read has created the topic"
    old, new = (Schema(avro(*fields)["schema"], "AVRO") for fields in ([ID], [ID, EMAIL]))
    assert client.register_schema("orders/eu", old) == 1
    assert not client.test_compatibility("orders/eu", new)
    client.set_compatibility(level="FORWARD")
    assert client.test_compatibility_all_versions("orders/eu", new)
    assert client.register_schema("orders/eu", new) == 2
    client.set_compatibility("orders/eu", "FULL")
    assert (client.get_compatibility("orders/eu"), client.delete_config("orders/eu").compatibility_level.value) == ("FULL", "FULL")
    client.clear_caches()
    assert client.get_latest_version("orders/eu").schema_id == client.lookup_schema("orders/eu", new).schema_id == 2
    assert client.get_subjects_by_schema_id(1) == ["orders/eu"]
    client.update_global_mode("READONLY")
    with pytest.raises(SchemaRegistryError, match="read-only"):
        client.delete_subject("orders/eu")
    client.update_global_mode("READWRITE")
    assert client.delete_version("orders/eu", 1) == 1
    assert client.delete_subject("orders/eu") == [2]


def test_topic_is_recreated_after_it_was_deleted(own):
    node = own(settings={"state.topic.protection.enable": "false"}, arguments=WITH_REGISTRY).start()
    registry = Registry(node)
    old = registry.register("old", avro(ID))
    with node.connect() as raw:
        raw.ask("DeleteTopics", 6, timeout_ms=30_000, topics=[{"name": TOPIC, "topic_id": None}])
        wait_until(lambda: registry.get("/subjects") == [], "the registry to notice")
        assert registry.register("new", avro(NOTE))["id"] > old["id"]
        assert registry.get("/subjects") == ["new"]
        raw.ask("DeleteTopics", 6, timeout_ms=30_000, topics=[{"name": TOPIC, "topic_id": None}])
        raw.create(TOPIC, 2)
    error = registry.error("GET", "/subjects")
    assert error.code == 50001 and "2 partitions" in error.message


def stored(keytype: str, subject: str | None, value: dict[str, Any] | None, version: int | None = None) -> Record:
    """A record as Confluent's registry writes it."""
    key = {"keytype": keytype, "subject": subject, **({"version": version} if version else {})}
    data = value and json.dumps({"subject": subject, "version": version, **value}).encode()
    return Record(data, json.dumps(key | {"magic": int(bool(version))}, separators=(",", ":")).encode())


def test_topic_of_confluents_registry_is_continued(own):
    node = own(settings={"state.topic.protection.enable": "false"}, arguments=WITH_REGISTRY).start()
    editions = {"schemaType": "PROTOBUF", "schema": 'edition = "2023"; message M {}'}
    with node.connect() as raw:
        raw.create(TOPIC)
        assert not raw.produce(TOPIC, [
            Record(None, b'{"keytype":"NOOP","magic":0}'), Record(b"not", b"JSON"), stored("KEK", "key", {"name": "key"}),
            stored("CONFIG", None, {"compatibilityLevel": "FULL", "validateNewSchemas": True}),
            stored("MODE", "frozen", {"mode": "READONLY"}),
            stored("SCHEMA", "orders", avro(ID) | {"id": 21, "deleted": False, "ts": 1}, 1),
            stored("SCHEMA", "editions", editions | {"id": 22, "references": [], "deleted": False}, 1),
            stored("SCHEMA", "soft", avro(NOTE) | {"id": 23, "deleted": False}, 1), stored("DELETE_SUBJECT", "soft", {"version": 1}),
            stored("SCHEMA", "hard", avro(EMAIL) | {"id": 24, "deleted": True}, 1), stored("SCHEMA", "hard", None, 1),
            stored("SCHEMA", "custom", {"id": 25, "schemaType": "XML", "schema": "<a/>"}, 1),
        ]).error_code
        registry = Registry(node)
        assert registry.get("/subjects?deleted=true") == ["editions", "orders", "soft"]
        assert registry.get("/subjects") == ["editions", "orders"]
        assert (registry.get("/config"), registry.get("/mode/frozen")) == ({"compatibilityLevel": "FULL", "validateNewSchemas": True}, {"mode": "READONLY"})
        assert registry.get("/schemas/ids/22").items() >= editions.items()
        assert [registry.register(*it)["id"] for it in [("editions", editions), ("orders", avro(ID)), ("orders", avro(ID, NOTE))]] == [22, 21, 26]
        written = raw.records(TOPIC, offset=12)[0]
    assert written.key == stored("SCHEMA", "orders", None, 2).key
    assert json.loads(written.value).items() >= {"subject": "orders", "version": 2, "id": 26, "deleted": False}.items()
    wait_until(lambda: "from delete to compact" in node.log() and "ignores 2 records" in node.log(), "both warnings")


def test_acls_decide_who_may_change_what(own, authority: Authority):
    node = secure(own(arguments=WITH_REGISTRY), authority).start()
    alice, bob = (Registry(node, (user, password_of(user))) for user in ("alice", "bob"))
    for login in (None, ("alice", "wrong")):
        assert Registry(node, login).send("GET", "/subjects")[0] == 401
    with node.connect() as admin:
        grant(admin, [Acl("User:alice", Operation.WRITE, Resource.TOPIC, "orders"),
                      *(Acl("User:bob", it, Resource.TOPIC, TOPIC) for it in (Operation.DESCRIBE, Operation.ALTER_CONFIGS))])
    alice.register("orders-value", avro(ID))
    assert alice.post("/subjects/orders-value", avro(ID))["version"] == 1
    for request in [("POST", "/subjects/payments-value/versions", avro(ID)), ("POST", "/subjects/shop.Order/versions", avro(ID)),
                    ("PUT", "/config/orders-value", {"compatibility": "NONE"}), ("DELETE", "/config/orders-value"),
                    ("PUT", "/mode/orders-value?force=true", {"mode": "IMPORT"}),
                    ("POST", "/subjects/orders-value/versions", avro(NOTE) | {"id": 9}), ("DELETE", "/mode/orders-value"),
                    ("DELETE", "/subjects/orders-value/versions/1"), ("DELETE", "/subjects/orders-value")]:
        assert alice.error(*request).code == 40301, request
        assert bob.send(*request)[0] != 403, request
    # An alias must not lend the permission on one topic to the subject of another.
    bob.put("/config/orders-key", alias="payments-value")
    assert alice.error("POST", "/subjects/orders-key/versions", avro(ID, NOTE)).code == 40301
