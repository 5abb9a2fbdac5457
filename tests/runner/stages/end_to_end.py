"""Real nodes with third-party clients and tools. Each stage runs a folder of tests/e2e/."""

import sys
from collections.abc import Callable
from typing import Any

from .. import builds, options
from ..commands import run
from ..paths import CACHE, PYTHON, ROOT, SKIPPED, TESTS
from ..prerequisites import chart_tools, deployment_tools, kafka_jars, node_modules, podman, programs, python_environment, seaweedfs, testcontainers
from ..stage import Function, stage

E2E = TESTS / "e2e"
SHARED_INPUTS = ("ottla-server", "tests/support/*", "tests/e2e/conftest.py", "tests/pytest.ini", "tests/requirements.txt",
                 "tests/java/*", "tests/node/*")
COMMAND_REFERENCE = ("docs/reference/cli.md", "scripts/reference*")


def folder_stage(*inputs: str) -> Callable[[Function], Function]:
    """Registers the stage for the folder of the same name."""
    return lambda function: stage(*SHARED_INPUTS, f"tests/e2e/{function.__name__}/*", *inputs)(function)


def pytest(folder: str, *arguments: str, marked: str = "not nightly", workers: int = 3, **environment: Any) -> None:
    """The tests mostly wait for other processes, so there are more workers than cores."""
    python_environment()
    if "OTTLA_BIN" not in environment:
        environment["OTTLA_BIN"] = builds.server(options.profile)
    run(PYTHON, "-m", "pytest", "--quiet", f"--numprocesses={workers}", "--dist=worksteal", "--durations=3", "-m", marked,
        *arguments, *options.pytest_arguments, E2E / folder, OTTLA_SKIPPED=str(SKIPPED), **environment)


def count_api_versions(name: str) -> dict[str, Any]:
    """The environment in which the brokers record API versions for `compatibility`. A partial run records none."""
    if options.pytest_arguments:
        return {}
    file = CACHE / "cells" / name
    file.parent.mkdir(exist_ok=True)
    file.write_text("")
    return {"OTTLA_CELLS": str(file)}


def check_command_reference(**environment: Any) -> None:
    """docs/reference/cli.md matches the help texts. Its part about `ottla sql` is checked only with OTTLA_SQL_BIN."""
    run(PYTHON, "-B", ROOT / "scripts" / "reference", "--check", "cli", OTTLA_BIN=builds.server(options.profile), **environment)


def third_party_clients() -> None:
    programs("kcat")
    node_modules()
    kafka_jars()


@stage(kind="quick")
def smoke() -> None:
    """confluent-kafka and kafka-python against the debug build of the server"""
    pytest("protocol", marked="smoke", workers=0, OTTLA_BIN=builds.server("dev"))


@folder_stage("ottla-kafka-replay")
def protocol() -> None:
    """raw requests, Kafka's recorded group responses, the command line, kcat, confluent-kafka, kafka-python and KafkaJS"""
    third_party_clients()
    # Selecting the server too reuses the crates that the Rust tests have built.
    run("cargo", "build", "--locked", "--package", "ottla-kafka-replay", "--package", "ottla-server")
    pytest("protocol", **count_api_versions("protocol"))


@folder_stage()
def java() -> None:
    """Kafka's command-line tools, on the broker and on its files"""
    kafka_jars()
    pytest("java", **count_api_versions("java"))


@folder_stage()
def groups() -> None:
    """consumer groups: kcat, confluent-kafka, kafka-python, aiokafka, KafkaJS and Kafka's tools"""
    programs("openssl")
    third_party_clients()
    pytest("groups", workers=4, **count_api_versions("groups"))


@folder_stage()
def transactions() -> None:
    """transactions: confluent-kafka, kafka-python, aiokafka, KafkaJS and Kafka's tools; exactly-once copying through crashes"""
    third_party_clients()
    pytest("transactions", workers=4, **count_api_versions("transactions"))


# Its inputs also select the stages that record the API versions.
@stage(*SHARED_INPUTS)
def compatibility() -> None:
    """`protocol`, `java` and `groups` exercised every API version in docs/compatibility.md"""
    run(sys.executable, TESTS / "support" / "compatibility.py")


@folder_stage("tests/e2e/cluster/*")
def migration() -> None:
    """Ottla and Kafka take over each other's data directories, Ottla joins a Kafka cluster, and old directories open"""
    kafka_jars()
    pytest("migration", workers=4)


@folder_stage()
def malformed() -> None:
    """malformed input, partial frames, floods and thousands of connections"""
    pytest("malformed")


@folder_stage()
def crash() -> None:
    """SIGKILL under load; no write is acknowledged before it is synced"""
    programs("strace")
    third_party_clients()
    pytest("crash", workers=4)


@folder_stage("tests/e2e/migration/*", "docs/data-directory.md")
def cluster() -> None:
    """real clusters: crashes under load, rolling restarts, reassignment, coordinator failover, dedicated controllers and tiered storage"""
    programs("openssl", "strace")
    kafka_jars()
    seaweedfs()
    pytest("cluster", workers=4)


@folder_stage("tests/e2e/cluster/*")
def security() -> None:
    """TLS, SASL, ACLs and quotas: third-party clients, Kafka's tools and error codes, secured clusters, and no leaked secret"""
    programs("openssl")
    third_party_clients()
    # The tests of a file share JVMs, so they run in one process.
    pytest("security", "--dist=loadfile")


@folder_stage("tests/e2e/cluster/*", "tests/e2e/protocol/*", "docs/cli.md", *COMMAND_REFERENCE)
def cli() -> None:
    """the commands of `ottla` and the console's pages, against real nodes"""
    programs("openssl")
    pytest("cli", "--dist=loadfile", workers=4)
    check_command_reference()


@stage(*SHARED_INPUTS, "tests/browser/*")
def browser() -> None:
    """the web console in headless Chromium: logins, live updates, escaping, the content security policy and accessibility"""
    programs("chromium")
    python_environment()
    node_modules("browser")
    run("node", "--test", TESTS / "browser" / "console.test.mjs", OTTLA_BIN=builds.server(options.profile))


@folder_stage("tests/e2e/cli/*", *builds.PYTHON_PACKAGE, *builds.NODE_PACKAGE)
def schemas() -> None:
    """the Schema Registry and the HTTP API: Confluent's serializers, our commands, and writers while nodes are killed"""
    programs("openssl")
    builds.python_package()
    node_modules()
    builds.node_addon()
    pytest("schemas", "--dist=loadfile", workers=4)


@folder_stage(*builds.PYTHON_PACKAGE, "python/tests/*", "bindings/client-scenarios.json")
def client() -> None:
    """our client against Apache Kafka, and in groups with Java and librdkafka consumers"""
    programs("openssl")
    builds.python_package()
    kafka_jars()
    # Each secured broker is one group, so that only one worker starts it.
    pytest("client", "--dist=loadgroup")


@folder_stage("deploy/*", "docs/metrics.md", "package.json", "pyproject.toml")
def deploy() -> None:
    """the alerts, the dashboard and the versions in deploy/ agree with the server"""
    pytest("deploy", workers=0)


@stage("deploy/*", "docs/kubernetes.md", "examples/replace-kafka-in-compose/*", kind="nightly")
def deploy_tools() -> None:
    """the image, compose files, systemd unit, Helm chart and alerts: their own tools, and nodes with the rendered settings"""
    deployment_tools()
    run(sys.executable, "scripts/release", "binary")
    pytest("deploy", f"--ignore={E2E / 'deploy' / 'containers'}", marked="nightly", workers=2)


@stage("deploy/*", "server/src/image/*", "tests/e2e/deploy/containers/*", "examples/replace-kafka-in-compose/*", kind="nightly")
def containers() -> None:
    """builds the image with Podman, and runs it alone, in the compose files, as the chart's pods and with Testcontainers"""
    podman()
    chart_tools()
    testcontainers()
    pytest("deploy/containers", marked="nightly", workers=0)


@stage(kind="nightly")
def slow_migration() -> None:
    """the tests of `migration` that are marked `nightly`, including the whole procedure from Kafka 3.9"""
    node_modules()
    kafka_jars("2.4.1")
    pytest("migration", marked="nightly", workers=1)


@stage(kind="nightly")
def slow_clients() -> None:
    """the tests of `groups`, `transactions` and `security` that are marked `nightly`; `crash` with more kills"""
    programs("openssl", "strace")
    third_party_clients()
    pytest("groups", marked="nightly", workers=1)
    pytest("transactions", marked="nightly")
    pytest("security", "--dist=loadfile", marked="nightly")
    pytest("crash", workers=4, OTTLA_TEST_ALL="1")


@stage(kind="nightly")
def slow_tools() -> None:
    """the tests of `cli` and `schemas` that are marked `nightly`, including the commands against Apache Kafka"""
    programs("openssl")
    third_party_clients()
    builds.python_package()
    pytest("cli", "--dist=loadfile", marked="nightly")
    pytest("schemas", "--dist=loadfile", marked="nightly")
