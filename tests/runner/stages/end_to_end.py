"""Real nodes with third-party clients and tools. Each stage runs a folder of tests/e2e/."""

import sys

from .. import builds, options
from ..commands import run
from ..e2e import COMMAND_REFERENCE, E2E, HARNESS, NODE, check_command_reference, count_api_versions, folder_stage, pytest, slow_pytest
from ..paths import TESTS
from ..prerequisites import chart_tools, deployment_tools, flink_jars, kafka_jars, node_modules, podman, programs, python_environment, seaweedfs, testcontainers
from ..stage import stage

COORDINATORS = ("core/coordinator/src/*", "core/replicated/src/*", "core/share/src/*")
DEPLOYMENT = ("deploy/*", "docs/kubernetes.md", "examples/replace-kafka-in-compose/*")
# The stages that record API versions for `compatibility`.
COUNTING = ("protocol", "java", "groups", "transactions")


def third_party_clients() -> None:
    programs("kcat")
    node_modules()
    kafka_jars()


def folders(*names: str) -> tuple[str, ...]:
    return tuple(f"tests/e2e/{name}/*" for name in names)


@stage(*NODE, uses=(*HARNESS, *folders("protocol")), kind="quick")
def smoke() -> None:
    """confluent-kafka and kafka-python against the debug build of the server"""
    pytest("protocol", marked="smoke", workers=0, OTTLA_BIN=builds.server("dev"))


@folder_stage(*NODE, "tests/kafka-replay/*", "tests/node/*", "tests/requirements.txt", uses=("ottla-kafka-replay",))
def protocol() -> None:
    """raw requests, Kafka's recorded group responses, the command line, kcat, confluent-kafka, kafka-python and KafkaJS"""
    third_party_clients()
    # Selecting the server too reuses the crates that the Rust tests have built.
    run("cargo", "build", "--locked", "--package", "ottla-kafka-replay", "--package", "ottla-server")
    pytest("protocol", **count_api_versions("protocol"))


@folder_stage("tests/java/*")
def java() -> None:
    """Kafka's command-line tools, on the broker and on its files"""
    kafka_jars()
    pytest("java", **count_api_versions("java"))


@folder_stage(*COORDINATORS, "core/broker/src/api/groups/*")
def groups() -> None:
    """consumer groups: kcat, confluent-kafka, kafka-python, aiokafka, KafkaJS and Kafka's tools"""
    programs("openssl")
    third_party_clients()
    pytest("groups", workers=4, **count_api_versions("groups"))


@folder_stage(*COORDINATORS, "core/broker/src/api/transactions/*")
def transactions() -> None:
    """transactions: confluent-kafka, kafka-python, aiokafka, KafkaJS and Kafka's tools; exactly-once copying through crashes"""
    third_party_clients()
    pytest("transactions", workers=4, **count_api_versions("transactions"))


@stage("docs/compatibility.md", "tests/support/compatibility.py", uses=(*HARNESS, *folders(*COUNTING)), needs=COUNTING, minutes=0)
def compatibility() -> None:
    """`protocol`, `java`, `groups` and `transactions` exercised every API version in docs/compatibility.md"""
    run(sys.executable, TESTS / "support" / "compatibility.py")


@folder_stage(*(f"core/{name}/src/*" for name in ("formats", "journal", "log", "metadata")), "tests/vectors/ottla-*")
def migration() -> None:
    """Ottla and Kafka take over each other's data directories, Ottla joins a Kafka cluster, and old directories open"""
    kafka_jars()
    pytest("migration", workers=4)


@folder_stage("core/broker/src/network/*")
def malformed() -> None:
    """malformed input, partial frames, floods and thousands of connections"""
    pytest("malformed")


@folder_stage(*NODE)
def crash() -> None:
    """SIGKILL under load; no write is acknowledged before it is synced"""
    programs("strace")
    third_party_clients()
    pytest("crash", workers=4)


@folder_stage(*NODE, "docs/data-directory.md")
def cluster() -> None:
    """real clusters: crashes under load, rolling restarts, reassignment, coordinator failover, dedicated controllers and tiered storage"""
    run_cluster_tests(builds.server(options.profile))


def run_cluster_tests(server: str) -> None:
    programs("openssl", "strace")
    kafka_jars()
    seaweedfs()
    pytest("cluster", workers=4, OTTLA_BIN=server)


@folder_stage("core/sasl/src/*", "core/*/src/security/*", "core/broker/src/front/authentication/*", "core/metadata/src/acl/*",
              "crates/oauth/src/*", "crates/pki/src/*")
def security() -> None:
    """TLS, SASL, ACLs and quotas: third-party clients, Kafka's tools and error codes, secured clusters, and no leaked secret"""
    programs("openssl")
    third_party_clients()
    # The tests of a file share JVMs, so they run in one process.
    pytest("security", "--dist=loadfile")


@folder_stage(*(f"crates/{name}/src/*" for name in ("chaos", "cli", "console", "load", "operations")), "server/src/*", "docs/cli.md",
              *COMMAND_REFERENCE)
def cli() -> None:
    """the commands of `ottla` and the console's pages, against real nodes"""
    programs("openssl")
    pytest("cli", "--dist=loadfile", workers=4)
    check_command_reference()


@stage("crates/console/*", "crates/web/src/*", "tests/browser/*", uses=HARNESS)
def browser() -> None:
    """the web console in headless Chromium: logins, live updates, escaping, the content security policy and accessibility"""
    programs("chromium")
    python_environment()
    node_modules("browser")
    run("node", "--test", TESTS / "browser" / "console.test.mjs", OTTLA_BIN=builds.server(options.profile))


@folder_stage(*(f"crates/{name}/src/*" for name in ("proxy", "registry", "schema-client", "schemas", "web")),
              uses=(*builds.PYTHON_PACKAGE, *builds.NODE_PACKAGE))
def schemas() -> None:
    """the Schema Registry and the HTTP API: Confluent's serializers, our commands, and writers while nodes are killed"""
    programs("openssl")
    builds.python_package()
    node_modules()
    builds.node_addon()
    pytest("schemas", "--dist=loadfile", workers=4)


@folder_stage("core/client/src/*", "crates/client/src/*", "python/ottla/compat/*", "bindings/client-scenarios.json",
              uses=(*builds.PYTHON_PACKAGE, "python/tests/*"))
def client() -> None:
    """our client against Apache Kafka, and in groups with Java and librdkafka consumers"""
    programs("openssl")
    builds.python_package()
    kafka_jars()
    # Each secured broker is one group, so that only one worker starts it.
    pytest("client", "--dist=loadgroup")


@folder_stage(*DEPLOYMENT, "docs/metrics.md", "package.json", "pyproject.toml")
def deploy() -> None:
    """the alerts, the dashboard and the versions in deploy/ agree with the server"""
    pytest("deploy", workers=0)


@stage(*DEPLOYMENT, *folders("deploy"), uses=(*HARNESS, *builds.RELEASED_SERVER), kind="long")
def deploy_tools() -> None:
    """the image, compose files, systemd unit, Helm chart and alerts: their own tools, and nodes with the rendered settings"""
    deployment_tools()
    # One test puts its archive into the image, also with --debug.
    builds.released_server()
    slow_pytest("deploy", f"--ignore={E2E / 'deploy' / 'containers'}", workers=2)


@stage(*DEPLOYMENT, "server/src/image/*", *folders("deploy/containers"), uses=(*HARNESS, *builds.RELEASED_SERVER), kind="long")
def containers() -> None:
    """builds the image with Podman, and runs it alone, in the compose files, as the chart's pods and with Testcontainers"""
    podman()
    chart_tools()
    testcontainers()
    slow_pytest("deploy/containers", workers=0)


@stage(*folders("migration"), uses=(*HARNESS, *builds.RELEASED_SERVER), kind="long")
def slow_migration() -> None:
    """the tests of `migration` that are marked `nightly`, including the whole procedure from Kafka 3.9"""
    node_modules()
    kafka_jars("2.4.1")
    slow_pytest("migration", workers=1)


@stage(*folders("groups", "transactions", "security", "crash"), uses=(*HARNESS, *builds.RELEASED_SERVER), kind="long")
def slow_clients() -> None:
    """the tests of `groups`, `transactions` and `security` that are marked `nightly`; `crash` with more kills"""
    programs("openssl", "strace")
    third_party_clients()
    slow_pytest("groups", workers=1)
    slow_pytest("transactions")
    slow_pytest("security", "--dist=loadfile")
    pytest("crash", workers=4, OTTLA_TEST_ALL="1", OTTLA_BIN=builds.optimized_server())


@stage(*folders("cli", "schemas"), uses=(*HARNESS, *builds.RELEASED_SERVER, *builds.PYTHON_PACKAGE), kind="long")
def slow_tools() -> None:
    """the tests of `cli` and `schemas` that are marked `nightly`, including the commands against Apache Kafka"""
    programs("openssl")
    third_party_clients()
    kafka_jars("2.4.1")
    flink_jars()
    builds.python_package()
    slow_pytest("cli", "--dist=loadfile")
    slow_pytest("schemas", "--dist=loadfile")


@stage(uses=(*HARNESS, *builds.RELEASED_SERVER, *folders("cluster"), "docs/data-directory.md"), kind="long")
def optimized() -> None:
    """`cluster` on the distributed binary, also its tests that are marked `nightly`; `slow-clients` runs `crash` on it"""
    run_cluster_tests(builds.optimized_server())
    slow_pytest("cluster")
