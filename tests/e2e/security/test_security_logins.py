"""Unmodified clients log in with TLS and SASL. The authorizer is on, so each test also checks the principal.

`OTTLA_TEST_BROKER=apache` runs the same tests against Apache Kafka.
"""

import hashlib
import random
import re
import shutil
import ssl
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import confluent_kafka
import pytest
import secured_clients
from brokers import Broker, wait_until
from certificates import Authority, IdentityProvider, openssl, password_of
from clients import CONFLUENT, Tools, run
from logins import HASHES, MECHANISMS, OAUTHBEARER, PLAIN, SCRAM_256, SCRAM_512, Login, LoginFailed, jaas
from secured import (SASL_AUTHENTICATION_FAILED, TOPIC_AUTHORIZATION_FAILED, add_scram_user, can_log_in, full_access, grant, metrics_page,
                     sasl_login, secure)
from secured_clients import CLIENTS, VALUES, Target
from wire import Connection, Refused, batch, batches

SESSION_MS = 2000
STORE_PASSWORD, KEY_PASSWORD = "store-password", "key-password"
UNSUPPORTED_SASL_MECHANISM = 33


def keytool(*arguments: object) -> bytes:
    quick = ("-J-XX:TieredStopAtLevel=1", "-J-XX:+UseSerialGC")
    return bytes(run(["keytool", *quick, "-noprompt", *map(str, arguments)]).stdout)


@pytest.fixture(scope="module")
def stores(authority: Authority) -> dict[str, dict[str, str]]:
    """The settings for keystores of User:alice and truststores, by type, made as Kafka's documentation shows."""
    directory = authority.directory
    pkcs12 = ("-keystore", directory / "keystore.PKCS12", "-storepass", STORE_PASSWORD, "-alias", "alice")
    keytool(*pkcs12, "-genkeypair", "-keyalg", "RSA", "-keysize", 2048, "-dname", "CN=alice,O=Tests")
    (directory / "chain.pem").write_bytes(authority.sign(keytool(*pkcs12, "-certreq")) + authority.certificate.read_bytes())
    keytool(*pkcs12, "-importcert", "-file", directory / "chain.pem")
    keytool("-importkeystore", "-srckeystore", directory / "keystore.PKCS12", "-srcstorepass", STORE_PASSWORD, "-srcalias", "alice",
            "-destkeystore", directory / "keystore.JKS", "-deststoretype", "JKS", "-deststorepass", STORE_PASSWORD, "-destkeypass", KEY_PASSWORD)
    settings = {}
    for kind, key_password in (("PKCS12", STORE_PASSWORD), ("JKS", KEY_PASSWORD)):
        keytool("-importcert", "-file", authority.certificate, "-keystore", directory / f"truststore.{kind}", "-storetype", kind,
                "-storepass", STORE_PASSWORD)
        settings[kind] = {"ssl.key.password": key_password}
        for store in ("keystore", "truststore"):
            settings[kind] |= {f"ssl.{store}.type": kind, f"ssl.{store}.location": str(directory / f"{store}.{kind}"),
                               f"ssl.{store}.password": STORE_PASSWORD}
    return settings


@pytest.fixture(scope="module")
def broker(shared: Callable[..., Broker], authority: Authority, provider: IdentityProvider, stores: dict[str, dict[str, str]]) -> Broker:
    settings = {
        "listener.name.mtls.ssl.client.auth": "required",
        "listener.name.rotating.ssl.keystore.location": str(authority.issue("node", "rotating")),
        **{f"listener.name.expiring.{mechanism.lower()}.connections.max.reauth.ms": str(SESSION_MS) for mechanism in MECHANISMS},
        **{f"listener.name.{kind.lower()}.{key}": value for kind in stores for key, value in {**stores[kind], "ssl.client.auth": "required"}.items()}}
    node = shared(settings=settings, arguments=["--metrics", "127.0.0.1:0"])
    secure(node, authority, provider, SASL_PLAINTEXT="SASL_PLAINTEXT", SSL="SSL", MTLS="SSL", EXPIRING="SASL_SSL", ROTATING="SSL",
           PKCS12="SSL", JKS="SSL").start()
    with node.connect() as admin:
        add_scram_user(admin, "alice")
        grant(admin, [*full_access("alice"), *full_access("ANONYMOUS")])
        wait_until(lambda: can_log_in(sasl_login(authority, "alice", SCRAM_512), node.address), "the SCRAM user")
        wait_until(lambda: admin.ask("FindCoordinator", 3, key="any", key_type=0).error_code == 0, "the group coordinator")
    return node


@pytest.fixture
def raw(broker: Broker) -> Iterator[Connection]:
    with broker.connect() as connection:
        yield connection


@pytest.fixture
def topic(raw: Connection, name: str) -> str:
    """A topic that only alice may use."""
    raw.create(f"alice-{name}")
    return f"alice-{name}"


@pytest.fixture(scope="module")
def alice(authority: Authority, provider: IdentityProvider) -> dict[str, Login]:
    """Alice's login by mechanism, and for MTLS."""
    logins = {mechanism: sasl_login(authority, "alice", mechanism) for mechanism in MECHANISMS}
    logins[OAUTHBEARER] = replace(logins[OAUTHBEARER], provider=provider)
    return {**logins, "MTLS": Login(authority.certificate, authority.issue("alice"))}


# Debian's kcat has only unsigned tokens, and Kafka 4 rejects the SCRAM nonce of its librdkafka.
SASL_CASES = [pytest.param(client, mechanism, marks=[pytest.mark.ottla_only] * (client == "kcat" and mechanism in HASHES))
              for client in CLIENTS for mechanism in MECHANISMS if (client, mechanism) != ("kcat", OAUTHBEARER)]


@pytest.mark.parametrize("client", CLIENTS)
def test_tls_client_is_anonymous(broker: Broker, raw: Connection, authority: Authority, tools: Tools, client: str) -> None:
    raw.create(f"ANONYMOUS-{client}")
    assert CLIENTS[client](Target(broker.address_of("SSL"), Login(authority.certificate), f"ANONYMOUS-{client}", tools)) == VALUES


@pytest.mark.parametrize("client", CLIENTS)
def test_mutual_tls(broker: Broker, alice: dict[str, Login], topic: str, tools: Tools, client: str) -> None:
    assert CLIENTS[client](Target(broker.address_of("MTLS"), alice["MTLS"], topic, tools)) == VALUES


@pytest.mark.parametrize("client, mechanism", SASL_CASES)
def test_sasl_over_tls(broker: Broker, alice: dict[str, Login], topic: str, tools: Tools, client: str, mechanism: str) -> None:
    assert CLIENTS[client](Target(broker.address, alice[mechanism], topic, tools)) == VALUES


@pytest.mark.parametrize("client", CLIENTS)
def test_sasl_without_tls(broker: Broker, alice: dict[str, Login], topic: str, tools: Tools, client: str) -> None:
    assert CLIENTS[client](Target(broker.address_of("SASL_PLAINTEXT"), replace(alice[PLAIN], ca=None), topic, tools)) == VALUES


# Each client's name for a rejected login.
LOGIN_ERRORS = {
    "java": "SaslAuthenticationException", "confluent-kafka": "_AUTHENTICATION", "kcat": "SASL authentication error",
    "kafka-python": "SaslAuthenticationFailedError", "aiokafka": "SaslAuthenticationFailed", "kafkajs": "KafkaJSSASLAuthenticationError"}
# These take OAUTHBEARER's error message for a success, also with Kafka, and then lose the connection.
OAUTHBEARER_ERRORS = {"aiokafka": "Kafka", "kafkajs": "KafkaJS"}


@pytest.mark.parametrize("client, mechanism", SASL_CASES)
def test_wrong_password_is_reported(broker: Broker, alice: dict[str, Login], topic: str, tools: Tools, caplog: pytest.LogCaptureFixture,
                                    raw: Connection, client: str, mechanism: str) -> None:
    caplog.set_level("WARNING")
    error = (LOGIN_ERRORS | (OAUTHBEARER_ERRORS if mechanism == OAUTHBEARER else {}))[client]

    def is_reported() -> bool:
        with pytest.raises(Exception) as failure:
            CLIENTS[client](Target(broker.address, replace(alice[mechanism], password="wrong"), topic, tools, bootstrap_timeout_ms=500))
        print(failure.value)
        return error in f"{failure.value!r} {failure.value} {caplog.text}"

    wait_until(is_reported, error)
    assert raw.list_offset(topic, -1).offset == 0


def test_kcat_logs_in_with_an_unsigned_token(own: Callable[..., Broker], authority: Authority) -> None:
    node = own(settings={"sasl.oauthbearer.allow.unsigned.tokens": "true", "listener.name.unsigned.sasl.enabled.mechanisms": OAUTHBEARER,
                         "listener.name.unsigned.oauthbearer.sasl.jaas.config": jaas(OAUTHBEARER, unsecuredLoginStringClaim_sub="unused")})
    with secure(node, authority, UNSIGNED="SASL_PLAINTEXT").start().connect() as admin:
        admin.create("alice")
        grant(admin, full_access("alice"))
    assert secured_clients.kcat(Target(node.address_of("UNSIGNED"), Login(), "alice"), **{
        "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": OAUTHBEARER, "enable.sasl.oauthbearer.unsecure.jwt": "true",
        "sasl.oauthbearer.config": "principal=alice"}) == VALUES


@pytest.mark.parametrize("mechanism", [PLAIN, SCRAM_256, SCRAM_512])
def test_unknown_user_and_wrong_password_get_the_same_error(broker: Broker, alice: dict[str, Login], mechanism: str) -> None:
    expected = ("Authentication failed: Invalid username or password" if mechanism == PLAIN else
                f"Authentication failed during authentication due to invalid credentials with SASL mechanism {mechanism}")
    for login in (replace(alice[mechanism], password="wrong"), replace(alice[mechanism], user="unknown")):
        with pytest.raises(LoginFailed) as failure:
            login.connect(broker.address)
        assert (failure.value.code, failure.value.message) == (SASL_AUTHENTICATION_FAILED, expected)


@pytest.mark.parametrize("claims", [{"iss": "https://other.test"}, {"aud": "other"}, {"exp": 1_000_000_000}, {"sub": ""}], ids=lambda it: [*it][0])
def test_token_with_a_wrong_claim_is_rejected(broker: Broker, alice: dict[str, Login], provider: IdentityProvider, claims: dict[str, Any]) -> None:
    def accepted(token: str) -> bool:
        return can_log_in(replace(alice[OAUTHBEARER], provider=None, password=token), broker.address)

    assert accepted(provider.token("alice", password_of("alice")))
    assert not accepted(provider.token("alice", password_of("alice"), **claims))


@pytest.mark.ottla_only
def test_new_signing_key_is_fetched(broker: Broker, alice: dict[str, Login], provider: IdentityProvider) -> None:
    provider.rotate_key()
    for listener in ("SASL_SSL", "EXPIRING"):
        wait_until(lambda: can_log_in(alice[OAUTHBEARER], broker.address_of(listener)), "the new key set", seconds=60, pause=0.2)


def test_disabled_mechanism_lists_the_enabled_ones(broker: Broker) -> None:
    with Connection(broker.address_of("SASL_PLAINTEXT")) as connection:
        response = connection.ask("SaslHandshake", 1, mechanism="GSSAPI")
        assert (response.error_code, sorted(response.mechanisms)) == (UNSUPPORTED_SASL_MECHANISM, sorted(MECHANISMS))
        assert connection.ended()


def test_request_before_the_login_closes_the_connection(broker: Broker) -> None:
    with Connection(broker.address_of("SASL_PLAINTEXT")) as connection:
        assert connection.ask("ApiVersions", 2).error_code == 0
        with pytest.raises(Refused):
            connection.ask("Metadata", 12, topics=[])


def test_mutual_tls_needs_a_trusted_certificate(broker: Broker, authority: Authority, tmp_path: Path) -> None:
    for keystore in (None, Authority(tmp_path).issue("alice")):
        with pytest.raises((OSError, Refused)) as failure, Login(authority.certificate, keystore).connect(broker.address_of("MTLS")) as connection:
            connection.ask("ApiVersions", 2)
        assert failure.type is not TimeoutError


def test_tls_12_client_is_served(broker: Broker, alice: dict[str, Login], topic: str) -> None:
    context = alice["MTLS"].tls_context()
    context.maximum_version = ssl.TLSVersion.TLSv1_2
    with Connection(broker.address_of("MTLS")) as connection:
        connection.socket = context.wrap_socket(connection.socket, server_hostname=broker.host)
        assert connection.produce(topic, [b"value"]).error_code == 0


def test_user_without_acls_is_denied(broker: Broker, authority: Authority, topic: str) -> None:
    for listener, login in (("SASL_SSL", sasl_login(authority, "bob")), ("SSL", Login(authority.certificate)),
                            ("MTLS", Login(authority.certificate, authority.issue("bob")))):
        with login.connect(broker.address_of(listener)) as connection:
            assert connection.produce(topic, [b"value"]).error_code == TOPIC_AUTHORIZATION_FAILED


@pytest.mark.parametrize("mechanism", MECHANISMS)
def test_handshake_v0_exchanges_bare_tokens(broker: Broker, alice: dict[str, Login], topic: str, mechanism: str) -> None:
    with alice[mechanism].connect(broker.address, handshake_version=0) as connection:
        assert connection.produce(topic, [b"value"]).error_code == 0
    with pytest.raises(Refused):
        replace(alice[mechanism], password="wrong").connect(broker.address, handshake_version=0)


@pytest.mark.parametrize("mechanism", [SCRAM_256, pytest.param(OAUTHBEARER, marks=pytest.mark.nightly)])
def test_java_producer_reauthenticates_under_load(broker: Broker, raw: Connection, alice: dict[str, Login], provider: IdentityProvider,
                                                  topic: str, tools: Tools, tmp_path: Path, mechanism: str) -> None:
    count = 3000
    output = tools("ProducerPerformance", "--bootstrap-server", broker.address_of("EXPIRING"), "--command-config", alice[mechanism].java(tmp_path),
                   "--topic", topic, "--num-records", count, "--record-size", 100, "--throughput", count * 1000 // (3 * SESSION_MS), "--print-metrics",
                   properties=provider.java_properties)
    metrics = {name: float(value) for name, value in re.findall(r"^producer-metrics:([\w-]+-total):\S+\s*: (\S+)$", output, re.M)}
    assert metrics["successful-reauthentication-total"] > 0
    assert metrics["failed-reauthentication-total"] == metrics["record-error-total"] == 0
    assert raw.list_offset(topic, -1).offset == count


@pytest.mark.ottla_only
def test_librdkafka_reauthenticates_under_load(broker: Broker, alice: dict[str, Login], topic: str) -> None:
    def logins(outcome: str) -> int:
        return sum(map(int, re.findall(rf'^ottla_authentications_total{{listener="EXPIRING",outcome="{outcome}"}} (\d+)', metrics_page(broker), re.M)))

    settings: dict[str, Any] = {"bootstrap.servers": broker.address_of("EXPIRING"), "log_level": 0, **alice[SCRAM_512].librdkafka()}
    producer = confluent_kafka.Producer({**settings, "enable.idempotence": True})
    consumer = confluent_kafka.Consumer({**settings, "group.id": topic, "auto.offset.reset": "earliest", "fetch.wait.max.ms": 20})
    consumer.subscribe([topic])
    reauthenticated, failed, sent = logins("reauthenticated"), logins("failed"), 0
    consumed: list[int] = []

    def caught_up() -> bool:
        consumed.extend(int(message.value() or b"") for message in consumer.consume(500, 0.05) if not message.error())
        return len(consumed) >= sent

    def reauthenticated_often() -> bool:
        nonlocal sent
        for number in range(sent, sent + 100):
            producer.produce(topic, str(number))
        sent += 100
        caught_up()
        return logins("reauthenticated") >= reauthenticated + 5

    wait_until(reauthenticated_often, "five re-authentications", seconds=60, pause=0.05)
    assert producer.flush(30) == 0
    wait_until(caught_up, "the last records")
    consumer.close()
    assert consumed == list(range(sent)) and logins("failed") == failed


def test_session_ends_without_reauthentication(broker: Broker, authority: Authority, alice: dict[str, Login]) -> None:
    with Login(authority.certificate).connect(broker.address_of("EXPIRING")) as connection:
        start = time.monotonic()
        assert alice[PLAIN].authenticate(connection) == SESSION_MS
        with pytest.raises(Refused):
            wait_until(lambda: not connection.ask("Metadata", 12, topics=[]).brokers, "the session to expire", pause=0.1)
        assert time.monotonic() - start > 0.99 * SESSION_MS / 1000


def test_reauthentication_cannot_change_the_user(broker: Broker, authority: Authority, alice: dict[str, Login]) -> None:
    with alice[PLAIN].connect(broker.address_of("EXPIRING")) as connection, pytest.raises(LoginFailed) as failure:
        sasl_login(authority, "admin").authenticate(connection)
    assert failure.value.code == SASL_AUTHENTICATION_FAILED


@pytest.mark.parametrize("kind", ["PKCS12", "JKS"])
def test_stores_made_by_keytool(broker: Broker, authority: Authority, stores: dict[str, dict[str, str]], topic: str, tools: Tools, kind: str) -> None:
    assert secured_clients.java(Target(broker.address_of(kind), Login(authority.certificate), topic, tools), **stores[kind]) == VALUES


def serves_certificate(broker: Broker, authority: Authority, keystore: Path) -> bool:
    with Login(authority.certificate).connect(broker.address_of("ROTATING")) as connection:
        return bool(connection.socket.getpeercert(binary_form=True) == openssl("x509", "-in", keystore, "-outform", "DER"))


@pytest.mark.ottla_only
def test_changed_keystore_file_is_reloaded(broker: Broker, authority: Authority) -> None:
    in_use, renewed = authority.directory / "rotating.pem", authority.issue("node", "renewed")
    with Login(authority.certificate).connect(broker.address_of("ROTATING")) as earlier:
        assert serves_certificate(broker, authority, in_use)
        shutil.copy(renewed, in_use)
        wait_until(lambda: serves_certificate(broker, authority, renewed), "the new certificate", pause=0.1)
        assert earlier.ask("ApiVersions", 2).error_code == 0
    logged = len(broker.stderr())
    in_use.write_text("not a keystore")
    wait_until(lambda: "the old TLS keys stay in use" in broker.stderr()[logged:], "the warning")
    assert serves_certificate(broker, authority, renewed)
    shutil.copy(renewed, in_use)


@pytest.fixture
def alter_keystore(broker: Broker, authority: Authority, tools: Tools, tmp_path: Path) -> Iterator[Callable[[Path], int]]:
    """Sets the keystore of a listener with kafka-configs, and returns the exit code."""
    key = "listener.name.rotating.ssl.keystore.location"
    alter = ["kafka.admin.ConfigCommand", "--bootstrap-server", broker.address, "--command-config", broker.login.java(tmp_path),
             "--alter", "--entity-type", "brokers", "--entity-name", 1]
    yield lambda keystore: tools(*alter, "--add-config", f"{key}={keystore}", ok=False)["exit"]
    tools(*alter, "--delete-config", key)
    wait_until(lambda: serves_certificate(broker, authority, authority.directory / "rotating.pem"), "the static certificate", pause=0.1)


def test_kafka_configs_replaces_the_keystore(broker: Broker, authority: Authority, alter_keystore: Callable[[Path], int]) -> None:
    moved = authority.issue("node", "moved")
    assert alter_keystore(moved) == 0
    wait_until(lambda: serves_certificate(broker, authority, moved), "the new certificate", pause=0.1)


def test_kafka_configs_rejects_a_missing_keystore(alter_keystore: Callable[[Path], int], tmp_path: Path) -> None:
    assert alter_keystore(tmp_path / "missing.pem") == 1


def test_large_fetches_from_segment_files(own: Callable[..., Broker], authority: Authority) -> None:
    node = secure(own(), authority).start()
    generator = random.Random(39)
    values = [generator.randbytes(generator.randrange(1, 900_000)) for _ in range(50)]
    with node.connect() as admin:
        admin.create("large", segment_bytes=8 << 20)
        assert not any(admin.produce("large", batch([value])).error_code for value in values)
    # After a restart, no record is in memory.
    assert node.stop() == node.CLEAN_EXIT

    def digests(found: list[bytes]) -> list[str]:
        return [hashlib.sha256(value).hexdigest() for value in found]

    with node.start().connect() as admin:
        admin.await_topic("large")
        # The broker must queue the second response while the socket is full.
        for _ in range(2):
            admin.send_fetch("large")
        for _ in range(2):
            fetched = [record.value for it in batches(admin.receive().responses[0].partitions[0].records) for record in it.records]
            assert sum(map(len, fetched)) > 6 << 20 and digests(fetched) == digests(values[:len(fetched)])
    consumed = CONFLUENT.read(node, "large", {0: len(values)}, **node.login.librdkafka())[0]
    assert digests([value for _, value, _, _ in consumed]) == digests(values)
