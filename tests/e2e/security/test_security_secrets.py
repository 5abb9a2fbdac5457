"""No secret leaves a node through its log, its metrics, DescribeConfigs or a dump, and its files are private."""

import base64
import hashlib
import hmac
import stat
from collections.abc import Callable
from dataclasses import replace
from typing import NamedTuple

import pytest
from brokers import BINARY, Broker, Ottla, wait_until
from certificates import Authority, IdentityProvider, openssl, password_of
from clients import run
from logins import HASHES, MECHANISMS, OAUTHBEARER, PLAIN, SCRAM_256, Login, jaas
from secured import TOKEN_SECRET_KEY, add_scram_user, can_log_in, create_token, full_access, grant, metrics_page, sasl_login, scram_upsertion, secure
from wire import Connection

pytestmark = pytest.mark.ottla_only

BROKER_CONFIG = 4
KEY_PASSWORD, DYNAMIC_KEY_PASSWORD, WRONG_PASSWORD = "static-key-password", "dynamic-key-password", "mistyped-password"


class Run(NamedTuple):
    """A stopped node that has handled every kind of secret, and what it has revealed by source."""

    node: Broker
    secrets: dict[str, bytes]
    outputs: dict[str, str]


def encodings(secret: bytes) -> list[str]:
    """The ways in which a program could print these bytes, including Rust's `Debug`."""
    return [secret.decode("latin-1"), secret.hex(), secret.hex().upper(), base64.b64encode(secret).decode().rstrip("="),
            base64.urlsafe_b64encode(secret).decode().rstrip("="), ", ".join(map(str, secret)), ",".join(map(str, secret))]


def scram_secrets(user: str) -> dict[str, bytes]:
    secrets = {}
    for mechanism, algorithm in HASHES.items():
        salted = scram_upsertion(user, mechanism)["salted_password"]
        secrets |= {f"{mechanism} salted password": salted, f"{mechanism} server key": hmac.digest(salted, b"Server Key", algorithm),
                    f"{mechanism} stored key": hashlib.new(algorithm, hmac.digest(salted, b"Client Key", algorithm)).digest()}
    return secrets


def alter_broker(admin: Connection, configs: dict[str, str]) -> str:
    return repr(admin.ask("IncrementalAlterConfigs", 1, validate_only=False, resources=[{
        "resource_type": BROKER_CONFIG, "resource_name": "1",
        "configs": [{"name": key, "config_operation": 0, "value": value} for key, value in configs.items()]}]))


@pytest.fixture(scope="module")
def exercised(shared: Callable[..., Broker], authority: Authority, provider: IdentityProvider) -> Run:
    keystore = authority.issue("node")
    certificate = openssl("x509", "-in", keystore).decode()
    static_key, dynamic_key = (openssl("pkcs8", "-topk8", "-in", keystore, "-passout", f"pass:{password}").decode()
                               for password in (KEY_PASSWORD, DYNAMIC_KEY_PASSWORD))
    inline = "listener.name.inline.ssl"
    node = shared(kind=Ottla, arguments=["--log", "trace", "--metrics", "127.0.0.1:0"], wrapper=["sh", "-c", 'umask 0; exec "$@"', "sh"], settings={
        "sasl.scram.initial.users": f"{SCRAM_256}=[name=first,password={password_of('first')}]",
        "metadata.log.max.record.bytes.between.snapshots": "1", f"{inline}.keystore.location": "",
        f"{inline}.keystore.key": static_key, f"{inline}.keystore.certificate.chain": certificate, f"{inline}.key.password": KEY_PASSWORD})
    secure(node, authority, provider, INLINE="SSL").start()
    bearer, forged = provider.token("alice", password_of("alice")), provider.token("alice", WRONG_PASSWORD)
    with node.connect() as admin:
        add_scram_user(admin, "alice")
        grant(admin, full_access("alice"))
        admin.create("alice")
        token = create_token(admin, authority)
        logins = [token, sasl_login(authority, "first", SCRAM_256), Login(authority.certificate, mechanism=OAUTHBEARER, password=bearer),
                  *(sasl_login(authority, "alice", mechanism) for mechanism in MECHANISMS if mechanism != OAUTHBEARER)]
        for login in logins:
            wait_until(lambda: can_log_in(login, node.address), f"a login with {login.mechanism}")
            assert not can_log_in(replace(login, password=forged if login.mechanism == OAUTHBEARER else WRONG_PASSWORD), node.address)
        # The separator makes this message malformed.
        assert not can_log_in(replace(node.login, password=f"{WRONG_PASSWORD}\0"), node.address)
        assert admin.produce("alice", [b"value"]).error_code == 0
        assert admin.ask("RenewDelegationToken", 2, hmac=base64.b64decode(token.password), renew_period_ms=-1).error_code == 0
        accepted = alter_broker(admin, {f"{inline}.keystore.key": dynamic_key, f"{inline}.key.password": DYNAMIC_KEY_PASSWORD})
        assert "error_code=0" in accepted
        rejected = [alter_broker(admin, {key: value}) for key, value in (
            ("ssl.key.password", WRONG_PASSWORD), (f"{inline}.key.password", WRONG_PASSWORD),
            ("listener.name.sasl_ssl.plain.sasl.jaas.config", jaas(PLAIN, user_eve=WRONG_PASSWORD)))]
        described = admin.ask("DescribeConfigs", 4, include_synonyms=True, include_documentation=True, resources=[
            {"resource_type": BROKER_CONFIG, "resource_name": name, "configuration_keys": None} for name in ("1", "")])
    outputs = {"metrics": metrics_page(node), "DescribeConfigs": repr(described), "IncrementalAlterConfigs": "".join(rejected)}
    metadata = node.data / "__cluster_metadata-0"
    wait_until(lambda: list(metadata.glob("*[1-9]*-*.checkpoint")), "a metadata snapshot")
    assert node.stop() == node.CLEAN_EXIT
    files = [*metadata.glob("*.log"), *node.data.rglob("*.checkpoint")]
    outputs |= {"log": node.stdout() + node.stderr(), "dump": run([BINARY, "log", "dump", *files]).stdout.decode(),
                "JSON dump": run([BINARY, "log", "dump", "--json", *files]).stdout.decode()}
    texts = [*map(password_of, ("node", "admin", "alice", "first")), KEY_PASSWORD, DYNAMIC_KEY_PASSWORD, WRONG_PASSWORD, TOKEN_SECRET_KEY,
             *(jwt.split(".")[2] for jwt in (bearer, forged)), *(pem.splitlines()[3] for pem in (keystore.read_text(), static_key, dynamic_key))]
    return Run(node, {**{text: text.encode() for text in texts}, **scram_secrets("alice"), "token HMAC": base64.b64decode(token.password)}, outputs)


# Each output must contain this, which shows that it covers the security state.
EXPECTED = {"log": "event=login-failed", "metrics": "ottla_authentications_total", "DescribeConfigs": "delegation.token.secret.key",
            "IncrementalAlterConfigs": "ssl.key.password", "dump": "ssl.key.password", "JSON dump": "ssl.key.password"}


@pytest.mark.parametrize("source", EXPECTED)
def test_output_contains_no_secret(exercised: Run, source: str) -> None:
    output = exercised.outputs[source]
    assert output.count(EXPECTED[source]) > 0
    assert [name for name, secret in exercised.secrets.items() if any(text in output for text in encodings(secret))] == []


def test_other_users_cannot_access_data_files(exercised: Run) -> None:
    paths = [exercised.node.data, *exercised.node.data.rglob("*")]
    assert any(path.match("alice-0/*.log") for path in paths)
    assert [path for path in paths if path.stat().st_mode & (stat.S_IRWXO | stat.S_IWGRP)] == []
