"""The checks of deploy/ that need no other tools. `test_deploy_nightly.py` has the rest."""

import json
import re
import socket
import tempfile

import pytest

from brokers import ROOT, free_port
from commands import Cli
from deployments import get

pytestmark = pytest.mark.ottla_only


@pytest.fixture
def manager():
    """A socket in the place of systemd's. Its path must be short, which `tmp_path` is not."""
    with tempfile.TemporaryDirectory() as directory, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as receiver:
        receiver.bind(f"{directory}/notify")
        receiver.settimeout(60)
        yield receiver


def test_systemd_is_notified_when_the_node_serves_and_stops(own, manager):
    node = own(environment={"NOTIFY_SOCKET": manager.getsockname()})
    node.launch()
    assert manager.recv(1000).startswith(b"STATUS=starting")
    assert manager.recv(1000) == b"READY=1\nSTATUS=serving\n"
    assert node.ready()
    assert node.stop() == 0
    assert manager.recv(1000) == b"STOPPING=1\nSTATUS=stopping\n"


def test_node_without_a_quorum_is_not_reported_ready(own, manager):
    ports = [free_port() for _ in range(3)]
    node = own(environment={"NOTIFY_SOCKET": manager.getsockname()}, settings={
        "node.id": "0", "controller.listener.names": "CONTROLLER",
        "listeners": f"PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:{ports[0]}",
        "controller.quorum.voters": ",".join(f"{index}@127.0.0.1:{port}" for index, port in enumerate(ports))})
    node.launch()
    assert manager.recv(1000).startswith(b"STATUS=starting")
    assert node.stop() == 0
    assert manager.recv(1000).startswith(b"STOPPING=1")


def test_missing_notification_socket_causes_only_a_warning(own, tmp_path):
    node = own(environment={"NOTIFY_SOCKET": str(tmp_path / "missing")}).start()
    assert "cannot notify systemd" in node.stderr()


def test_apis_work_although_the_advertised_port_exists_only_outside(own):
    node = own(arguments=["--advertise", f"127.0.0.1:{free_port()}", "--schema-registry", "127.0.0.1:0", "--http", "127.0.0.1:0"]).start()
    urls = dict(re.findall(r"^(.+) on (http\S+)$", node.stdout(), re.M))
    assert get(f"{urls['schema registry']}/subjects") == "[]"
    assert isinstance(json.loads(get(f"{urls['HTTP API']}/topics")), list)


def test_topics_of_the_variable_exist_when_the_node_is_ready(own, tmp_path):
    node = own(environment={"KAFKA_CREATE_TOPICS": "wide:1:2, prices:3:1:compact,orders"}).start()
    described = Cli(tmp_path, node.address)("topic", "describe", "prices")
    assert "Partitions  3" in described and "compact" in described
    assert node.stop() == 0
    assert 'ignored "orders" in KAFKA_CREATE_TOPICS' in node.stderr() and re.search("wide.*retrying", node.stderr())
    node.environment["KAFKA_CREATE_TOPICS"] = "prices:3:1:delete"
    assert node.start().stop() == 0
    assert "topic prices differs from KAFKA_CREATE_TOPICS" in node.stderr()


def test_dashboard_and_alerts_use_existing_metrics():
    known = set(re.findall(r'^ +\("(\w+)",$', (ROOT / "server" / "src" / "metrics_help.rs").read_text(), re.M))
    for name in ("grafana/ottla.json", "prometheus/alerts.yaml"):
        used = re.findall(r"\b(?:kafka|ottla|process)_\w+", (ROOT / "deploy" / name).read_text())
        assert used and not {metric.removesuffix("_bucket") for metric in used} - known, name


def test_every_alert_has_a_unit_test_and_a_row_in_the_manual():
    alerts = set(re.findall(r"alert: (\w+)", (ROOT / "deploy" / "prometheus" / "alerts.yaml").read_text()))
    for path in ("deploy/prometheus/alerts.test.yaml", "docs/metrics.md"):
        assert set(re.findall(r"Ottla[A-Z]\w+", (ROOT / path).read_text())) == alerts, path


def test_chart_and_packages_have_the_version_of_the_binary():
    version = re.search(r'^version = "(.+)"', (ROOT / "Cargo.toml").read_text(), re.M)[1]
    assert f'appVersion: "{version}"' in (ROOT / "deploy" / "helm" / "ottla" / "Chart.yaml").read_text()
    assert f'version = "{version}"' in (ROOT / "pyproject.toml").read_text()
    assert json.loads((ROOT / "package.json").read_text())["version"] == version
