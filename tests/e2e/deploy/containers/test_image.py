"""The image with the users, volumes, files and ports of Apache's, Confluent's and Bitnami's images."""

import json
import shutil

import pytest
from brokers import wait_until
from certificates import Authority
from podman import IMAGE, SECONDS

pytestmark = [pytest.mark.ottla_only, pytest.mark.nightly]

HOST = "127.0.0.1:9092"
PUBLISH = f"--publish={HOST}:9092"


@pytest.fixture
def mounted(tmp_path):
    """A directory that belongs to root, and that every user can read."""
    path = tmp_path / "mounted"
    path.mkdir(mode=0o755)
    return path


def test_defaults_cause_no_warning_and_pass_the_health_check(podman):
    podman("run", "--detach", "--name=node", PUBLISH, IMAGE)
    wait_until(lambda: podman.run("podman", "healthcheck", "run", "node", code=None).returncode == 0, "the health check", SECONDS, 0.5)
    podman.ottla(HOST, "produce", "orders", "--value", "paid")
    assert podman("exec", "node", "ottla", "consume", "orders", "--count", 1) == "paid\n"
    assert "WARN" not in podman.log("node")
    podman("stop", "node")
    assert podman("wait", "node") == "0\n"


@pytest.mark.parametrize("user, volume, directory", [
    ("54321:0", "/var/lib/ottla", "/var/lib/ottla/ottla-data"),
    ("appuser", "/var/lib/kafka/data", "/var/lib/kafka/data"),
    ("1001", "/bitnami", "/bitnami/kafka/data"),
    ("root", "/bitnami/kafka", "/bitnami/kafka/data"),
])
def test_any_user_keeps_its_data_in_the_volume_of_its_former_image(podman, user, volume, directory):
    options = PUBLISH, f"--user={user}", f"--volume=data:{volume}"
    assert f"data in {directory}\n" in podman.start("first", *options)
    podman.ottla(HOST, "produce", "orders", "--value", "paid")
    podman("rm", "--force", "--volumes", "first")
    assert "WARN" not in podman.start("second", *options)
    assert podman.ottla(HOST, "consume", "orders", "--count", 1) == "paid\n"


def test_node_does_not_start_empty_beside_data(podman):
    volume = "--volume=data:/var/lib/ottla"
    podman.start("first", volume)
    podman("stop", "first")
    moved = podman.start("moved", volume, "--env=KAFKA_LOG_DIRS=/tmp/kraft-combined-logs")
    assert "set KAFKA_LOG_DIRS=/var/lib/ottla/ottla-data;" in moved and podman("wait", "moved") == "2\n"
    assert "/var/lib/ottla/ottla-data belongs to 10001:10001" in podman.start("other-user", volume, "--user=1000:1000")
    kept = podman.start("kept", volume, "--volume=new:/var/lib/kafka/data")
    assert "data in /var/lib/ottla/ottla-data\n" in kept and "no setting names them: /var/lib/kafka/data\n" in kept


def test_bind_mount_of_root_is_reported_with_the_remedy(podman, mounted):
    log = podman.start("node", f"--volume={mounted}:/var/lib/ottla")
    assert "/var/lib/ottla belongs to 0:0" in log and "chown -R 10001:10001" in log


def test_mounted_properties_file_secures_the_node(podman, mounted):
    (mounted / "server.properties").write_text(
        "listeners=SASL_PLAINTEXT://:9092\nadvertised.listeners=SASL_PLAINTEXT://127.0.0.1:9092\nsasl.enabled.mechanisms=SCRAM-SHA-512\n"
        "security.inter.broker.protocol=SASL_PLAINTEXT\nsasl.mechanism.inter.broker.protocol=SCRAM-SHA-512\n")
    (mounted / "log4j2.yaml").touch()
    log = podman.start("node", PUBLISH, f"--volume={mounted}:/mnt/shared/config:ro", "--env=KAFKA_HEAP_OPTS=-Xmx1g")
    assert "listening on" in log and ": /mnt/shared/config/log4j2.yaml\n" in log and ": KAFKA_HEAP_OPTS\n" in log
    podman.ottla(HOST, "topic", "list", "--timeout", "3s", code=1)


def test_bitnamis_keys_apply_and_require_client_certificates(podman, mounted, tmp_path):
    authority = Authority(tmp_path / "authority")
    key, marker, certificate = authority.issue("node").read_text().partition("-----BEGIN CERTIFICATE")
    (mounted / "kafka.keystore.key").write_text(key)
    (mounted / "kafka.keystore.pem").write_text(marker + certificate)
    shutil.copy(authority.certificate, mounted / "kafka.truststore.pem")
    log = podman.start("node", PUBLISH, f"--volume={mounted}:/opt/bitnami/kafka/config/certs:ro", "--env=KAFKA_TLS_TYPE=PEM",
                       "--env=KAFKA_CFG_LISTENERS=SSL://:9092", f"--env=KAFKA_CFG_ADVERTISED_LISTENERS=SSL://{HOST}",
                       "--env=KAFKA_CFG_INTER_BROKER_LISTENER_NAME=SSL")
    assert "listening on" in log and "no setting names" not in log
    client = tmp_path / "client.properties"
    client.write_text(f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={authority.certificate}\n")
    podman.ottla(HOST, "topic", "list", "--command-config", client, "--timeout", "3s", code=1)
    client.write_text(f"{client.read_text()}ssl.keystore.type=PEM\nssl.keystore.location={authority.issue('alice')}\n")
    podman.ottla(HOST, "topic", "list", "--command-config", client)


def test_https_apis_work_behind_mapped_ports_with_a_name_that_exists_only_outside(podman, mounted):
    secure = mounted / "secure"
    podman("run", "--rm", "--user=root", f"--volume={mounted}:/mounted", IMAGE, "security", "init", "--hosts", "kafka.test", "--out", "/mounted/secure")
    password = (secure / "admin.kcat.conf").read_text().split("sasl.password=")[1].split()[0]
    store = "/mounted/secure/node-1"
    jaas = f'org.apache.kafka.common.security.plain.PlainLoginModule required username="admin" password="{password}" user_admin="{password}";'
    settings = {"listeners": "SASL_SSL://:9092", "advertised.listeners": "SASL_SSL://kafka.test:29092", "inter.broker.listener.name": "SASL_SSL",
                "sasl.enabled.mechanisms": "PLAIN", "sasl.mechanism.inter.broker.protocol": "PLAIN", "listener.name.sasl_ssl.plain.sasl.jaas.config": jaas,
                "ssl.keystore.type": "PEM", "ssl.keystore.location": f"{store}/keystore.pem", "ssl.truststore.type": "PEM",
                "ssl.truststore.location": f"{store}/ca.crt", "schema-registry": ":8081", "http": ":8082"}
    podman.start("node", "--user=root", f"--volume={mounted}:/mounted:ro", "--publish=127.0.0.1:28082:8082", "--env=KAFKA_CREATE_TOPICS=prices:1:1",
                 command=["serve", *(f"--override={key}={value}" for key, value in settings.items())])
    # With a schema, the HTTP API calls the registry, and both call the broker.
    response = podman.run("curl", "--silent", "--fail-with-body", "--noproxy", "*", "--cacert", secure / "ca.crt", "--resolve", "kafka.test:28082:127.0.0.1",
                          "--user", f"admin:{password}", "--header", "Content-Type: application/vnd.kafka.avro.v2+json",
                          "--data", json.dumps({"value_schema": '"double"', "records": [{"value": 9.5}]}), "https://kafka.test:28082/topics/prices")
    assert json.loads(response.stdout)["offsets"][0]["offset"] == 0


def test_small_container_names_its_lowered_limits(podman):
    assert "socket.request.max.bytes=8388608" in podman.start("node", "--memory=128m")


def test_command_is_a_subcommand_or_a_program(podman):
    assert podman("run", "--rm", IMAGE, "sh", "-c", "ottla --version") == podman("run", "--rm", IMAGE, "--version")
    assert "delete the container's command" in podman.run("podman", "run", "--rm", IMAGE, "/opt/bitnami/scripts/kafka/run.sh", code=2).stderr
    assert "unrecognized subcommand" in podman.run("podman", "run", "--rm", IMAGE, "serv", code=2).stderr
    assert "option --feature" in podman.run("podman", "run", "--rm", IMAGE, "kafka-storage", "format", "--feature=a=1", code=2).stderr
