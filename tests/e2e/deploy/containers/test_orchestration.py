"""The compose files and the chart's pods, as containers with their own networks and volumes."""

from contextlib import contextmanager

import pytest
from brokers import ROOT, wait_until
from deployments import COMPOSE, parse_yaml, template
from podman import IMAGE, SECONDS

pytestmark = [pytest.mark.ottla_only, pytest.mark.nightly]

HOST = "127.0.0.1:9092"
RECORDS = "".join(f"{number}\n" for number in range(100))


@contextmanager
def project(podman, file):
    """Yields a function that runs Docker Compose."""
    def compose(*words):
        with podman.health_checks():
            return podman.run(COMPOSE, "--file", ROOT / file, *words).stdout

    try:
        yield compose
    finally:
        print(compose("logs"))
        compose("down", "--volumes", "--timeout", 0)


def fetch(podman, url):
    return podman.run("curl", "--silent", "--fail", "--location", "--noproxy", "*", url, code=None).stdout


def await_cluster(podman):
    podman.ottla(HOST, "ready", "--cluster", "--wait", "2m")


@pytest.mark.parametrize("file", ["deploy/compose.yaml", "deploy/compose.cluster.yaml"])
def test_compose_file_keeps_its_records_through_down_and_up(podman, file):
    with project(podman, file) as compose:
        compose("up", "--detach")
        await_cluster(podman)
        podman.ottla(HOST, "produce", "orders", stdin=RECORDS)
        wait_until(lambda: "<html" in fetch(podman, "http://localhost:8080/"), "the console", SECONDS, 0.5)
        assert "no effect" not in compose("logs") and "no setting names" not in compose("logs")
        compose("down")
        compose("up", "--detach")
        await_cluster(podman)
        if "cluster" in file:
            compose("kill", "node-2")
        podman.ottla(HOST, "produce", "orders", stdin=RECORDS)
        assert podman.ottla(HOST, "consume", "orders", "--until", "end") == 2 * RECORDS


def test_compose_file_of_kafkas_image_creates_its_topic_once_the_node_is_healthy(podman):
    with project(podman, "examples/replace-kafka-in-compose/compose.yaml") as compose:
        compose("up", "--detach")
        wait_until(lambda: "Partitions  3" in podman.ottla(HOST, "topic", "describe", "orders", code=None), "the topic", SECONDS, 0.5)


def test_pods_of_the_chart_keep_their_records_at_new_addresses(podman, tmp_path):
    objects = {it["kind"]: it for it in parse_yaml(template({}))}
    stateful_set = objects["StatefulSet"]["spec"]
    pod = stateful_set["template"]["spec"]
    (container,) = pod["containers"]
    domain = f"{stateful_set['serviceName']}.data.svc.cluster.local"
    names = [f"ottla-{ordinal}" for ordinal in range(stateful_set["replicas"])]
    settings = tmp_path / "settings"
    settings.mkdir(mode=0o755)
    for file, text in objects["ConfigMap"]["data"].items():
        (settings / file).write_text(text)
    podman("network", "create", "pods")

    def start(name):
        sources = {"data": f"data-{name}", "settings": settings}
        mounts = (f"--volume={sources[it['name']]}:{it['mountPath']}:{'ro' if it.get('readOnly') else 'rw'}" for it in container["volumeMounts"])
        podman("run", "--detach", "--no-healthcheck", f"--name={name}", "--network=pods", f"--network-alias={name}.{domain}",
               f"--user={pod['securityContext']['runAsUser']}:{pod['securityContext']['runAsGroup']}", "--read-only", "--read-only-tmpfs=false",
               "--cap-drop=ALL", "--security-opt=no-new-privileges", *mounts, IMAGE, *(it.replace("$(POD_NAME)", name) for it in container["args"]))

    def await_probes(name):
        probe = container["startupProbe"]["exec"]["command"]
        wait_until(lambda: podman.run("podman", "exec", name, *probe, code=None).returncode == 0, f"the startup probe of {name}", SECONDS, 1)
        podman("exec", name, "wget", "-qO-", f"http://127.0.0.1:9100{container['readinessProbe']['httpGet']['path']}")

    for name in names:
        start(name)
    for name in names:
        await_probes(name)
    podman("exec", "--interactive", names[0], "ottla", "produce", "orders", stdin=RECORDS)
    for name in reversed(names):
        assert "no setting names" not in podman.log(name)
        podman("rm", "--force", "--time", pod["terminationGracePeriodSeconds"], name)
        start(name)
        await_probes(name)
    assert podman("exec", names[1], "ottla", "consume", "orders", "--until", "end") == RECORDS
