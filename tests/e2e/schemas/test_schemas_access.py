"""What the users of a secured Schema Registry may read. Alice reads the topic `orders`, Bob writes it, and Carol has no ACL."""

import json
from typing import Any

import pytest
from brokers import wait_until
from certificates import password_of
from commands import DEADLINE_SECONDS
from confluent_kafka.schema_registry import (
    Schema,
    SchemaReference,
    SchemaRegistryClient,
    record_subject_name_strategy,
    topic_record_subject_name_strategy,
    topic_subject_name_strategy,
)
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from logins import SCRAM_512
from registries import WITH_REGISTRY, Registry, avro, registry_url
from secured import Acl, Operation, Resource, add_scram_user, can_log_in, grant, sasl_login, secure

pytestmark = pytest.mark.ottla_only


def referring(body: dict[str, Any], name: str, subject: str, version: int = 1) -> dict[str, Any]:
    return body | {"references": [{"name": name, "subject": subject, "version": version}]}


ID = {"name": "id", "type": "long"}
ORDER = referring(avro({"name": "customer", "type": "Customer"}), "Customer", "customers-value")
SECRET = avro({"name": "salary", "type": "long"}, name="Salary")
VERSIONS = [
    ("customers-value", avro(ID, name="Customer")),
    ("customers-value", avro(ID, {"name": "salary", "type": "long", "default": 0}, name="Customer")),
    ("common.Common", avro(ID, name="Common")),
    *((subject, ORDER) for subject in ("orders-value", "orders-Order", "Order", "payroll-key")),
    *((subject, SECRET) for subject in ("payroll-value", "payroll-Salary", "payroll-v2", "payroll-value-v2", "planned-value")),
    ("payroll-Bonus", referring(avro({"name": "common", "type": "Common"}, name="Bonus"), "Common", "common.Common")),
]


@pytest.fixture(scope="module")
def node(shared: Any, authority: Any) -> Any:
    node = secure(shared(arguments=WITH_REGISTRY), authority).start()
    with node.connect() as admin:
        for topic in ("orders", "payroll"):
            admin.create(topic)
        add_scram_user(admin, "carol")
        grant(admin, [Acl("User:alice", Operation.READ, Resource.TOPIC, "orders"), Acl("User:bob", Operation.WRITE, Resource.TOPIC, "orders")])
    wait_until(lambda: can_log_in(sasl_login(authority, "carol", SCRAM_512), node.address), "the SCRAM user", DEADLINE_SECONDS)
    registry = user(node, "admin")
    for subject, body in VERSIONS:
        registry.register(subject, body)
    registry.put("/config/orders-key", alias="payroll-value")
    registry.put("/config/payroll-Alias", alias="orders-value")
    return node


def user(node: Any, name: str) -> Registry:
    return Registry(node, (name, password_of(name)))


def test_listings_have_only_readable_subjects(node: Any) -> None:
    alice, carol = user(node, "alice"), user(node, "carol")
    readable = ["Order", "common.Common", "orders-Order", "orders-value"]
    assert alice.get("/subjects") == readable and alice.get("/subjects?offset=1&limit=1") == readable[1:2]
    assert [(it["subject"], it.get("aliases")) for it in alice.get("/schemas?aliases=true&deleted=true")] == [(it, None) for it in readable]
    id = alice.get("/subjects/orders-value/versions/1")["id"]
    assert alice.get(f"/schemas/ids/{id}/subjects") == ["Order", "orders-Order", "orders-value"]
    assert not {"subject", "maxId"} & alice.get(f"/schemas/ids/{id}?subject=payroll-key&fetchMaxId=true").keys()
    assert alice.get("/subjects/common.Common/versions/1/referencedby") == []
    assert carol.get("/subjects") == carol.get("/schemas") == []
    assert alice.get("/config") and alice.get("/mode")
    for path in ("/config", "/mode", "/subjects/Order/versions/1", "/subjects/common.Common/versions"):
        assert carol.error("GET", path).code == 40301
    assert carol.error("GET", f"/schemas/ids/{id}").code == 40403


def test_listing_audits_no_denial_for_a_topic_that_exists(node: Any) -> None:
    bob = user(node, "bob")
    before = len(node.stderr())
    assert "payroll-value" not in bob.get("/subjects")
    assert bob.error("GET", "/subjects/last-value/versions").code == 40301
    wait_until(lambda: "Topic:last" in node.stderr(), "the audit line")
    assert "Topic:payroll" not in node.stderr()[before:]


@pytest.mark.parametrize(("hidden", "missing"), [("payroll-value", "payday-value"), ("payroll-Salary", "payday-Salary"), ("planned-value", "payday-value"),
                                                 ("payroll-v2", "payday-v2"), ("payroll-value-v2", "payday-value-v2")])
def test_hidden_subject_gets_the_same_response_as_a_missing_one(node: Any, hidden: str, missing: str) -> None:
    bob = user(node, "bob")

    def responses(subject: str) -> list[tuple[int, str]]:
        reads = ["versions", "versions/1", "versions/9", "versions/latest/schema", "versions/1/referencedby", "metadata?key=a&value=b"]
        requests: list[tuple[str, str, Any]] = [("GET", f"/subjects/{subject}/{it}", None) for it in reads]
        requests += [("GET", f"/{it}/{subject}?defaultToGlobal=true", None) for it in ("config", "mode")]
        for target, body in ((subject, SECRET), *(("orders-value", referring(ORDER, "Salary", subject, it)) for it in (1, -1))):
            requests += [("POST", it, body) for it in (f"/subjects/{target}", f"/subjects/{target}/versions", f"/compatibility/subjects/{target}/versions")]
        errors = [bob.error(*it) for it in requests]
        return [(it.code, it.message.replace(subject.split("-")[0], "TOPIC")) for it in errors]

    assert responses(hidden) == responses(missing)
    assert {code for code, _ in responses(hidden)} == {40301}


def test_hidden_id_gets_the_same_response_as_a_missing_one(node: Any) -> None:
    alice, secret = user(node, "alice"), user(node, "admin").get("/subjects/payroll-value/versions/1")
    ids, guids = (secret["id"], 999), (secret["guid"], "123e4567-e89b-12d3-a456-426614174000")
    for path, names in [*((f"ids/{{}}{it}", ids) for it in ("", "/schema", "/subjects", "/versions")), ("guids/{}", guids), ("guids/{}/ids", guids)]:
        errors = {name: alice.error("GET", f"/schemas/{path.format(name)}") for name in names}
        [(code, _)] = {(error.code, error.message.replace(str(name), "")) for name, error in errors.items()}
        assert code == 40403


def test_reference_reveals_only_its_version_and_an_alias_nothing(node: Any) -> None:
    alice = user(node, "alice")
    first = alice.get("/subjects/customers-value/versions/1")
    assert alice.get(f"/schemas/ids/{first['id']}")["schema"] == first["schema"]
    assert alice.post("/subjects/customers-value", VERSIONS[0][1])["version"] == 1
    assert alice.error("POST", "/subjects/customers-value", VERSIONS[1][1]).code == 40301
    for path in ("versions", "versions/2", "versions/3", "versions/latest"):
        assert alice.error("GET", f"/subjects/customers-value/{path}").code == 40301
    for path in ("/subjects/orders-key/versions/1", "/config/orders-key"):
        error = alice.error("GET", path)
        assert error.code == 40301 and "payroll" not in error.message


@pytest.mark.parametrize("strategy", [topic_subject_name_strategy, record_subject_name_strategy, topic_record_subject_name_strategy])
@pytest.mark.parametrize("registers", [True, False])
def test_serializers_need_only_their_topic(node: Any, authority: Any, strategy: Any, registers: bool) -> None:
    def client(name: str) -> SchemaRegistryClient:
        return SchemaRegistryClient({"url": registry_url(node), "basic.auth.user.info": f"{name}:{password_of(name)}", "ssl.ca.location": str(authority.certificate)})

    schema = Schema(ORDER["schema"], "AVRO", [SchemaReference("Customer", "customers-value", 1)])
    context, order = SerializationContext("orders", MessageField.VALUE), {"customer": {"id": 7}}
    data = AvroSerializer(client("bob"), schema, conf={"subject.name.strategy": strategy, "auto.register.schemas": registers})(order, context)
    assert AvroDeserializer(client("alice"), conf={"subject.name.strategy": strategy})(data, context) == order


def test_reader_of_a_shared_subject_cannot_change_it(node: Any) -> None:
    changed = {"schema": json.dumps(json.loads(VERSIONS[2][1]["schema"]) | {"doc": "new"})}
    assert user(node, "bob").error("POST", "/subjects/common.Common/versions", changed).code == 40301
