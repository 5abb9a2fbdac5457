"""Secures a node of either kind with the same settings, and manages its ACLs, users and quotas with raw requests."""

import base64
import hashlib
import re
import urllib.request
from collections.abc import Iterable, Mapping
from enum import IntEnum
from typing import Any, NamedTuple

from brokers import Broker, free_port, wait_until
from certificates import Authority, IdentityProvider, password_of
from logins import HASHES, OAUTHBEARER, PACKAGE, PLAIN, SCRAM_256, SCRAM_512, Login, jaas
from wire import Connection, Refused

AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users": "User:admin;User:node"}
TOKEN_SECRET_KEY = "key-of-all-delegation-tokens"
SMALL_INTERNAL_TOPICS = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1",
                         "group.initial.rebalance.delay.ms": "0"}
# A second loopback address, for ACLs and quotas that depend on the client's address.
OTHER_ADDRESS = "127.0.0.9"
SCRAM_CODES = {SCRAM_256: 1, SCRAM_512: 2}
TOPIC_AUTHORIZATION_FAILED, CLUSTER_AUTHORIZATION_FAILED, SASL_AUTHENTICATION_FAILED = 29, 31, 58

Resource = IntEnum("Resource", "TOPIC GROUP CLUSTER TRANSACTIONAL_ID DELEGATION_TOKEN USER", start=2)
Operation = IntEnum("Operation", "ALL READ WRITE CREATE DELETE ALTER DESCRIBE CLUSTER_ACTION DESCRIBE_CONFIGS ALTER_CONFIGS "
                                 "IDEMPOTENT_WRITE CREATE_TOKENS DESCRIBE_TOKENS TWO_PHASE_COMMIT", start=2)
LITERAL, PREFIXED = 3, 4
DENY, ALLOW = 2, 3


def listen(node: Broker, protocols: Mapping[str, str]) -> None:
    """Sets the node's listeners by name and protocol. The first is `node.address`; a name keeps its port."""
    node.controller_port = node.controller_port or free_port()
    node.ports.setdefault("CONTROLLER", node.controller_port)
    for name in protocols:
        node.ports[name] = node.ports.get(name) or free_port()
    node.port = node.ports[next(iter(protocols))]
    listeners = ",".join(f"{name}://{node.address_of(name)}" for name in protocols)
    node.settings |= {"listeners": listeners, "advertised.listeners": listeners,
                      "listener.security.protocol.map": ",".join(f"{name}:{protocol}" for name, protocol in protocols.items())}


def tls_settings(authority: Authority) -> dict[str, str]:
    """A certificate for User:node. A certificate's common name is its user."""
    keystore = authority.directory / "node.pem"
    return {"ssl.keystore.type": "PEM", "ssl.keystore.location": str(keystore if keystore.exists() else authority.issue("node")),
            "ssl.truststore.type": "PEM", "ssl.truststore.location": str(authority.certificate),
            "ssl.principal.mapping.rules": "RULE:^CN=([^,]+),O=Tests$/$1/,DEFAULT"}


def sasl_settings(listener: str, provider: IdentityProvider | None = None) -> dict[str, str]:
    """PLAIN for node, admin, alice and bob; SCRAM; and OAUTHBEARER if there is a provider."""
    users = {f"user_{user}": password_of(user) for user in ("node", "admin", "alice", "bob")}
    settings = {"sasl.enabled.mechanisms": ",".join([PLAIN, *HASHES, *([OAUTHBEARER] if provider else [])]),
                "plain.sasl.jaas.config": jaas(PLAIN, username="node", password=password_of("node"), **users),
                **{f"{mechanism.lower()}.sasl.jaas.config": jaas(mechanism) for mechanism in HASHES}}
    if provider:
        settings |= {
            "oauthbearer.sasl.jaas.config": jaas(OAUTHBEARER, unsecuredLoginStringClaim_sub="unused"),
            "oauthbearer.sasl.server.callback.handler.class": f"{PACKAGE}.oauthbearer.OAuthBearerValidatorCallbackHandler",
            "sasl.oauthbearer.jwks.endpoint.url": provider.jwks_url,
            "sasl.oauthbearer.expected.issuer": provider.ISSUER, "sasl.oauthbearer.expected.audience": provider.AUDIENCE}
    return {f"listener.name.{listener.lower()}.{key}": value for key, value in settings.items()}


def secure(node: Broker, authority: Authority, provider: IdentityProvider | None = None, **more_listeners: str) -> Broker:
    """Gives a node the listener SASL_SSL for clients and brokers, mutual TLS for the quorum, and the authorizer.

    The node is a cluster of its own unless its settings name voters. `node.connect()` logs in as a
    super user. Settings that the node already has take precedence.
    """
    protocols = {"SASL_SSL": "SASL_SSL", **more_listeners, "CONTROLLER": "SSL"}
    listen(node, protocols)
    settings = {
        "node.id": "1", "process.roles": "broker,controller", "controller.listener.names": "CONTROLLER",
        "inter.broker.listener.name": "SASL_SSL", "sasl.mechanism.inter.broker.protocol": PLAIN, "sasl.enabled.mechanisms": PLAIN,
        "listener.name.controller.ssl.client.auth": "required", "delegation.token.secret.key": TOKEN_SECRET_KEY,
        **AUTHORIZER, **SMALL_INTERNAL_TOPICS, **tls_settings(authority)}
    for name, protocol in protocols.items():
        if protocol.startswith("SASL"):
            settings |= sasl_settings(name, provider)
    node.settings = settings | node.settings
    if provider:
        node.environment["JAVA_TOOL_OPTIONS"] = " ".join(f"-D{key}={value}" for key, value in provider.java_properties.items())
    node.login = sasl_login(authority, "admin")
    return node


def sasl_login(authority: Authority, user: str, mechanism: str = PLAIN) -> Login:
    return Login(authority.certificate, mechanism=mechanism, user=user, password=password_of(user))


def can_log_in(login: Login, address: str) -> bool:
    try:
        login.connect(address).close()
    except Refused:
        return False
    return True


class Acl(NamedTuple):
    """The fields of CreateAcls."""

    principal: str
    operation: int
    resource_type: int
    resource_name: str
    resource_pattern_type: int = LITERAL
    permission_type: int = ALLOW
    host: str = "*"

    def filter(self) -> dict[str, Any]:
        return {"principal_filter": self.principal, "operation": self.operation, "resource_type_filter": self.resource_type,
                "resource_name_filter": self.resource_name, "pattern_type_filter": self.resource_pattern_type,
                "permission_type": self.permission_type, "host_filter": self.host}


def full_access(user: str) -> list[Acl]:
    """Access to the topics and groups whose names start with the user's."""
    return [Acl(f"User:{user}", Operation.ALL, kind, user, PREFIXED) for kind in (Resource.TOPIC, Resource.GROUP)]


def has_acl(admin: Connection, acl: Acl) -> bool:
    return bool(admin.ask("DescribeAcls", 3, **acl.filter()).resources)


def grant(admin: Connection, acls: Iterable[Acl]) -> None:
    """Creates ACLs, and waits until this broker enforces them."""
    if acls := list(acls):
        results = admin.ask("CreateAcls", 3, creations=[acl._asdict() for acl in acls]).results
        assert not any(result.error_code for result in results), results
        wait_until(lambda: all(has_acl(admin, acl) for acl in acls), "the ACLs to apply")


def revoke(admin: Connection, acls: Iterable[Acl]) -> None:
    if acls := list(acls):
        results = admin.ask("DeleteAcls", 3, filters=[acl.filter() for acl in acls]).filter_results
        assert all(len(result.matching_acls) == 1 for result in results), results
        wait_until(lambda: not any(has_acl(admin, acl) for acl in acls), "the ACLs to be removed")


def scram_upsertion(user: str, mechanism: str) -> dict[str, Any]:
    salt = f"salt of {user}".encode()
    return {"name": user, "mechanism": SCRAM_CODES[mechanism], "iterations": 4096, "salt": salt,
            "salted_password": hashlib.pbkdf2_hmac(HASHES[mechanism], password_of(user).encode(), salt, 4096)}


def add_scram_user(admin: Connection, user: str) -> None:
    """Creates credentials for both mechanisms. They reach the brokers a moment later."""
    for mechanism in HASHES:
        [result] = admin.ask("AlterUserScramCredentials", 0, deletions=[], upsertions=[scram_upsertion(user, mechanism)]).results
        assert result.error_code == 0, result


def set_user_quota(admin: Connection, user: str, key: str, value: float) -> None:
    [result] = admin.ask("AlterClientQuotas", 1, validate_only=False, entries=[
        {"entity": [{"entity_type": "user", "entity_name": user}], "ops": [{"key": key, "value": value, "remove": False}]}]).entries
    assert result.error_code == 0, result


def create_token(connection: Connection, authority: Authority) -> Login:
    """Creates a delegation token for the connection's user."""
    token = connection.ask("CreateDelegationToken", 3, owner_principal_type=None, owner_principal_name=None, renewers=[], max_lifetime_ms=-1)
    assert token.error_code == 0, token
    return Login(authority.certificate, mechanism=SCRAM_256, user=token.token_id, password=base64.b64encode(token.hmac).decode(),
                 is_delegation_token=True)


def metrics_page(node: Broker) -> str:
    """The metrics of an Ottla node that was started with `--metrics`, for the user of `node.login`."""
    [url] = wait_until(lambda: re.findall(r"^metrics on (\S+)$", node.stdout(), re.M), "the metrics address")
    request = urllib.request.Request(url)
    if node.login:
        request.add_header("Authorization", "Basic " + base64.b64encode(f"{node.login.user}:{node.login.password}".encode()).decode())
    with urllib.request.urlopen(request, timeout=30) as response:
        return str(response.read().decode())
