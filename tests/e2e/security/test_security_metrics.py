"""A secured node's metrics need a login, and name only what the caller may describe."""

import base64
import re
import ssl
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection, HTTPSConnection
from pathlib import Path

import pytest
from brokers import Broker, wait_until
from certificates import Authority, password_of
from commands import Cli
from launcher import Cluster
from logins import Login
from secured import (AUTHORIZER, DENY, OTHER_ADDRESS, Acl, Operation, Resource, add_scram_user, grant, listen, revoke, secure,
                     tls_settings)

pytestmark = pytest.mark.ottla_only

METRICS = ["--metrics", "127.0.0.1:0"]


def get(node: Broker, user: str = "", *, path: str = "/metrics", password: str = "", ca: Path | None = None, source: str = "127.0.0.1") -> tuple[int, str]:
    [address] = wait_until(lambda: re.findall(r"^metrics on http://(\S+)/metrics$", node.stdout(), re.M), "the metrics address")
    connection = HTTPSConnection(address, timeout=30, context=ssl.create_default_context(cafile=ca)) if ca else HTTPConnection(
        address, timeout=30, source_address=(source, 0))
    login = base64.b64encode(f"{user}:{password or password_of(user)}".encode()).decode()
    with closing(connection):
        connection.request("GET", path, headers={"Authorization": f"Basic {login}"} if user else {})
        response = connection.getresponse()
        return response.status, response.read().decode()


def test_each_user_sees_only_the_names_that_their_acls_allow(own: Callable[..., Broker], authority: Authority, tmp_path: Path) -> None:
    node = secure(own(arguments=METRICS), authority).start()
    (tmp_path / "admin.properties").write_text(
        f"security.protocol=SASL_SSL\nssl.ca.location={authority.certificate}\nsasl.mechanism=PLAIN\n"
        f"sasl.username=admin\nsasl.password={password_of('admin')}\nclient.id=hidden-client\n")
    cli = Cli(tmp_path, node.address, {"OTTLA_COMMAND_CONFIG": "admin.properties"})
    for name in ("hidden-orders", "hidden-prices"):
        cli("produce", name, "--value", "1")
    cli("consume", "hidden-orders", "--group", "hidden-billing", "--count", 1)

    def names(user: str, source: str = "127.0.0.1") -> set[str]:
        status, page = get(node, user, source=source)
        assert status == 200 and "\nottla_connections " in page
        return set(re.findall(r"hidden-(\w+)", page))

    assert names("admin") == {"orders", "prices", "billing", "client"}
    assert names("alice") == set() and str(node.data) not in get(node, "alice")[1]
    group = Acl("User:alice", Operation.READ, Resource.GROUP, "hidden-billing")
    with node.connect() as admin:
        grant(admin, [group])
        assert names("alice") == {"billing"}
        topic = Acl("User:alice", Operation.DESCRIBE, Resource.TOPIC, "hidden-orders")
        grant(admin, [topic, topic._replace(permission_type=DENY, host=OTHER_ADDRESS)])
        assert names("alice") == {"billing", "orders"} and names("alice", OTHER_ADDRESS) == {"billing"}
        revoke(admin, [group])
        grant(admin, [Acl("User:alice", Operation.DESCRIBE, Resource.CLUSTER, "kafka-cluster")])
        assert names("alice") == {"orders", "client"}


@pytest.mark.parametrize("omitted", [{}, AUTHORIZER], ids=["acls", "only-logins"])
def test_metrics_need_a_login_and_the_probes_do_not(own: Callable[..., Broker], authority: Authority, omitted: dict[str, str]) -> None:
    node = secure(own(arguments=METRICS), authority)
    node.settings = {key: value for key, value in node.settings.items() if key not in omitted}
    node.start()
    for ca in (None, authority.certificate):
        assert [get(node, path=path, ca=ca)[0] for path in ("/healthz", "/readyz", "/readyz?require=in-sync", "/metrics")] == [200, 200, 200, 401]
        assert get(node, "admin", ca=ca)[0] == 200
    assert get(node, path="/readyz?require=insync")[0] == 400
    assert get(node, "alice", password="wrong") == get(node, "unknown") == (401, "the user name or the password is wrong\n")
    assert [get(node, "bob", password=str(guess))[0] for guess in range(11)] == [401] * 10 + [429]
    assert (get(node, "bob")[0], get(node, "alice")[0]) == (429, 200)
    wait_until(lambda: 'event=login-failed principal="User:ANONYMOUS" address=127.0.0.1 api=Metrics user="bob"' in node.stderr(), "the audit line")


def test_cluster_without_sasl_is_scraped_on_all_roles_and_without_a_quorum(own: Callable[..., Broker], authority: Authority, tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    controller, broker = (cluster.add(node_id, role, arguments=METRICS, kind=lambda directory, **options: own(directory.name, **options))
                          for node_id, role in ((1, "controller"), (2, "broker")))
    listen(controller, {"CONTROLLER": "SSL"})
    listen(broker, {"SSL": "SSL"})
    broker.controller_port = 0
    cluster.configure({**AUTHORIZER, **tls_settings(authority), "ssl.client.auth": "required", "inter.broker.listener.name": "SSL",
                       "listener.security.protocol.map": "SSL:SSL,CONTROLLER:SSL", "controller.quorum.voters": cluster.static_voters})
    controller.login = broker.login = Login(authority.certificate, keystore=authority.issue("admin"))
    cluster.start()
    with broker.connect() as admin:
        add_scram_user(admin, "alice")
    for node in (controller, broker):
        wait_until(lambda: get(node, "alice", ca=authority.certificate)[0] == 200, "the login", pause=1)
        assert get(node)[0] == get(node, "alice", password="wrong")[0] == 401
    controller.kill()
    wait_until(lambda: "\nottla_quorum_connected 0\n" in get(broker, "alice", ca=authority.certificate)[1], "the loss of the quorum", 60, 0.5)
