"""Ottla and Apache Kafka give the same authorization errors, one ACL at a time.

One user sends the same requests to both brokers while the user's ACLs change. The responses must
agree in their error codes, in the resources that they name, and in their authorized operations.
"""

import functools
import itertools
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import pytest
from authorized_requests import PREFIX, SPARE_TOPICS, Fixtures
from brokers import Apache, Broker, Ottla, await_serving
from certificates import Authority
from raw_members import PATIENT
from secured import ALLOW, DENY, LITERAL, PREFIXED, Acl, Operation, Resource, grant, revoke, sasl_login, secure
from wire import api_key, last_version

pytestmark = pytest.mark.ottla_only

UNKNOWN_TOPIC, NOT_LEADER_OR_FOLLOWER, INVALID_REQUEST = 3, 6, 42

# The operations that apply to each resource.
OPERATIONS = {
    (Resource.TOPIC, PREFIX): "DESCRIBE READ WRITE CREATE DELETE ALTER DESCRIBE_CONFIGS ALTER_CONFIGS",
    (Resource.GROUP, PREFIX): "DESCRIBE READ DELETE DESCRIBE_CONFIGS ALTER_CONFIGS",
    (Resource.TRANSACTIONAL_ID, PREFIX): "DESCRIBE WRITE TWO_PHASE_COMMIT",
    (Resource.CLUSTER, "kafka-cluster"): "DESCRIBE CREATE DELETE ALTER DESCRIBE_CONFIGS ALTER_CONFIGS IDEMPOTENT_WRITE CLUSTER_ACTION",
    (Resource.USER, "*"): "CREATE_TOKENS DESCRIBE_TOKENS",
    (Resource.DELEGATION_TOKEN, "*"): "DESCRIBE",
}


def acl(resource: tuple[Resource, str], operation: str, permission: int = ALLOW) -> Acl:
    return Acl("User:alice", Operation[operation], *resource, PREFIXED if resource[1] == PREFIX else LITERAL, permission)


GRANTS = [acl(resource, operation) for resource, operations in OPERATIONS.items() for operation in operations.split()]
EVERYTHING = [acl(resource, "ALL") for resource in OPERATIONS]

# The versions to which a request is limited, by API and label.
VERSIONS = {
    ("Metadata", ""): range(4, 99), ("Metadata", "by id"): range(12, 99), ("Metadata", "all"): range(1, 99),
    ("DeleteTopics", ""): range(6, 99), ("DeleteTopics", "by id"): range(6, 99), ("DeleteTopics", "old"): range(6),
    ("CreateDelegationToken", "for another user"): range(3, 99), ("FindCoordinator", "app-txn"): range(1, 99),
    ("FindCoordinator", "share"): range(6, 99),
}
# Repeating these would meet the effect of the first request.
ONCE = {("DeleteTopics", ""), ("DeleteTopics", "by id"), ("Metadata", "creating"), ("DeleteGroups", "")}
NAME_FIELDS = ("name", "topic", "topic_name", "group_id", "key", "transactional_id", "resource_name", "user", "topic_id")
IGNORED_FIELDS = {"brokers", "node_endpoints", "nodes", "current_voters", "observers", "aborted_transactions", "active_producers"}


def outline(struct: Any, version: int, names: dict[Any, str], path: str = "") -> Iterator[tuple[str, Any]]:
    """The parts of a response that authorization decides, by a path of fields and resource names."""
    for field, shape in struct._struct.fields.items():
        if not shape.for_version_q(version) or field in IGNORED_FIELDS:
            continue
        value = getattr(struct, field)
        if field == "configs":
            yield path + field, bool(value)
        elif field.endswith(("error_code", "authorized_operations")):
            yield path + field, value
        elif field in NAME_FIELDS:
            yield path + field, names.get(value) if field == "topic_id" else value
        elif shape.is_struct_array():
            for index, item in enumerate(value or []):
                # The default config of brokers has an empty name. Other unnamed entries keep the request's order.
                name = next(filter(None, (getattr(item, it, None) for it in NAME_FIELDS)), getattr(item, "resource_name", index))
                yield path + f"{field}[{names.get(name, name)}]", "listed"
                yield from outline(item, version, names, path + f"{field}[{names.get(name, name)}].")


def comparable(api: str, label: str, path: str, value: Any) -> Any:
    """Evens out what depends on timing, and the differences that authorization does not cause."""
    if (api, label) == ("Metadata", "creating"):
        # Kafka reports a topic that it is creating as unknown. Ottla waits for it.
        return value or UNKNOWN_TOPIC if path.endswith("].error_code") and "partitions" not in path else None
    if "-auto-" in path:
        return None
    if (api, label) == ("Fetch", "replica") and value == NOT_LEADER_OR_FOLLOWER:
        # Ottla serves an authorized broker even if that has no replica of the partition.
        return 0
    if api in ("ReadShareGroupState", "WriteShareGroupState") and path.endswith("error_code") and value == INVALID_REQUEST:
        # For a partition that does not exist, Kafka reports the missing state, and Ottla the missing partition.
        return UNKNOWN_TOPIC
    if api == "AlterShareGroupOffsets" and path.endswith("topic_id"):
        # Kafka reveals the id of a topic that it denies.
        return None
    if api == "DescribeUserScramCredentials" and path.startswith("results[0]"):
        # Kafka repeats the error of the request in a result without a user name.
        return None
    return value


class Side:
    """One broker, with a connection of its administrator and one of the user."""

    def __init__(self, node: Broker, authority: Authority) -> None:
        self.admin, self.user = node.connect(60), sasl_login(authority, "alice").connect(node.address, 60)
        self.fixtures = Fixtures(self.admin)
        self.versions = {it.api_key: range(it.min_version, it.max_version + 1) for it in self.admin.ask("ApiVersions", 2).api_keys}
        self.acls: set[Acl] = set()
        self.rounds = itertools.count()

    def set_acls(self, acls: set[Acl]) -> None:
        revoke(self.admin, self.acls - acls)
        grant(self.admin, acls - self.acls)
        self.acls = acls

    def responses(self, versions: Callable[[str, str], Sequence[int]]) -> dict[tuple[str, int, str], Any]:
        """The comparable values by request, version and path."""
        names = {topic_id: name for name, topic_id in self.fixtures.ids.items()}
        found, deleted = {}, []
        for api, label, fields in self.fixtures.requests(next(self.rounds)):
            for version in versions(api, label):
                response = self.user.ask(api, version, **fields)
                if api == "DeleteTopics":
                    deleted += [it.name for it in response.responses if it.error_code == 0 and it.name in SPARE_TOPICS]
                for path, value in outline(response, version, names):
                    found[f"{api} {label}", version, path] = comparable(api, label, path, value)
        self.fixtures.restore(deleted)
        return found


@pytest.fixture(scope="module")
def sides(shared: Callable[..., Broker], authority: Authority) -> Iterator[list[Side]]:
    settings = {**PATIENT, "share.coordinator.state.topic.num.partitions": "1"}
    nodes = [secure(shared(kind.__name__, kind, settings=settings), authority) for kind in (Apache, Ottla)]
    for node in nodes:
        node.launch()
    await_serving(nodes, pause=0.2)
    yield [Side(node, authority) for node in nodes]
    nodes[0].kill()


def compare(sides: list[Side], steps: Sequence[Sequence[Acl]], pick: Callable[[list[int]], list[int]] = lambda it: it[-1:]) -> None:
    """Compares the responses with each set of ACLs. `pick` selects from the versions that both brokers serve."""
    @functools.cache
    def versions(api: str, label: str) -> list[int]:
        usable = VERSIONS.get((api, label), range(2 if label.startswith("all of") else 3 if api == "Produce" else 0, 99))
        common = [it for it in range(last_version(api) + 1) if it in usable and all(it in side.versions[api_key(api)] for side in sides)]
        return common[-1:] if (api, label) in ONCE else pick(common)

    differences: dict[str, str] = {}
    for acls in steps:
        for side in sides:
            side.set_acls(set(acls))
        kafka, ottla = (side.responses(versions) for side in sides)
        step = f"{len(acls)} ACLs, last {Operation(acls[-1].operation).name} on {Resource(acls[-1].resource_type).name}" if acls else "no ACL"
        for key in sorted(kafka.keys() | ottla.keys()):
            if kafka.get(key) != ottla.get(key):
                request, version, path = key
                differences.setdefault(f"{request} {path}: Kafka {kafka.get(key)}, Ottla {ottla.get(key)}", f"version {version}, {step}")
    if differences:
        pytest.fail("\n".join(f"{what} (first with {when})" for what, when in differences.items()), pytrace=False)


def test_every_api_is_compared(sides: list[Side]) -> None:
    ottla = sides[1]
    compared = {api_key(api) for api, _, _ in ottla.fixtures.requests(0)}
    # These need no ACL.
    assert ottla.versions.keys() - compared == set(map(api_key, ("ApiVersions", "SaslHandshake", "SaslAuthenticate")))


def test_every_version_without_acls_and_with_all(sides: list[Side]) -> None:
    compare(sides, [[], EVERYTHING], pick=list)


def test_each_grant_alone(sides: list[Side]) -> None:
    compare(sides, [[it] for it in GRANTS])


def test_one_grant_after_another(sides: list[Side]) -> None:
    # A request may need grants on a transactional id, a group and a topic, and checks them in this order.
    steps = itertools.accumulate([it] for it in reversed(GRANTS) if it.resource_name == PREFIX)
    compare(sides, [acls for acls in steps if acls[-1].operation in (Operation.READ, Operation.WRITE, Operation.CREATE)])


@pytest.mark.nightly
def test_each_denial_alone_in_every_version(sides: list[Side]) -> None:
    compare(sides, [[*EVERYTHING, it._replace(permission_type=DENY)] for it in GRANTS], pick=list)


@pytest.mark.nightly
def test_each_grant_alone_in_every_version(sides: list[Side]) -> None:
    compare(sides, [[it] for it in GRANTS], pick=list)
