"""The pytest fixtures ``kafka`` and ``kafka_broker``.

.. code-block:: python

    @pytest.mark.kafka(topics={"orders": 3})
    def test_orders(kafka):
        producer = confluent_kafka.Producer({"bootstrap.servers": kafka.bootstrap})

``pytest --kafka HOST:PORT`` runs the same tests against an external cluster. Tests that need an
embedded broker are skipped, and the topics and groups that a test created are deleted after it.
``--ottla-kafka`` does the same, also in a project that has its own ``--kafka``.
"""

import argparse
import itertools
import os
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple, cast

import pytest

from ottla import _arguments as check
from ottla.broker import Broker
from ottla.kafka import Cluster
from ottla.values import Settings, Topics


class _StoreCluster(argparse.Action):
    """The fixtures read only ``ottla_kafka``, because ``kafka`` may be the value of a project's own option."""

    def __call__(self, parser: argparse.ArgumentParser, namespace: argparse.Namespace, values: object, option_string: str | None = None) -> None:
        namespace.kafka = namespace.ottla_kafka = values


class _UnusedOption:
    """Lets a project read ``--kafka`` while it is not registered, until a later ``conftest.py`` defines its own."""

    def __init__(self, config: pytest.Config, parser: pytest.Parser) -> None:
        self._config, self._parser = config, parser
        vars(config.option).update({"--kafka": None, "kafka": None})

    def pytest_plugin_registered(self, plugin: object) -> None:
        if hasattr(plugin, "pytest_addoption") and self._config.option.kafka is None:
            # Pytest applies the default of a new option only if the attribute is missing.
            self._config.option.kafka = getattr(self._parser.parse_known_args([]), "kafka", None)


def _add_short_option(parser: pytest.Parser) -> None:
    parser.getgroup("kafka").addoption("--kafka", action=_StoreCluster, metavar="HOST:PORT", help="the same as --ottla-kafka")


def _defines_kafka(parser: pytest.Parser) -> bool:
    """Whether the project or another plugin has the option or its destination. Pytest has no public way to list them."""
    groups = [parser._anonymous, *parser._groups]
    return any("--kafka" in option.names() or option.dest == "kafka" for group in groups for option in group.options)


def pytest_addoption(parser: pytest.Parser, pluginmanager: pytest.PytestPluginManager) -> None:
    """Registers ``--ottla-kafka``."""
    description = "run against this cluster instead of an embedded broker, and skip the tests that need one"
    parser.getgroup("kafka").addoption("--ottla-kafka", metavar="HOST:PORT", help=description)
    # A conftest.py that names this plugin in `pytest_plugins` loads it too late for the next hook.
    if any(name.endswith("conftest.py") for name, _ in pluginmanager.list_name_plugin()) and not _defines_kafka(parser):
        _add_short_option(parser)


@pytest.hookimpl(hookwrapper=True)
def pytest_load_initial_conftests(early_config: pytest.Config, parser: pytest.Parser, args: list[str]) -> Iterator[None]:
    """Registers ``--kafka`` after the project's options, if the name is free.

    Pytest loads further ``conftest.py`` files while it collects tests. The name stays free for them unless this run uses it.
    """
    # Pytest takes the value of an unknown option for a path, and would then skip the conftest.py files of `testpaths`.
    paths = early_config.known_args_namespace.file_or_dir
    for flag, value in itertools.pairwise(args):
        if flag == "--kafka" and value in paths and not os.path.exists(value.partition("::")[0]):
            paths.remove(value)
    yield
    if _defines_kafka(parser):
        return
    if any(it.partition("=")[0] in ("--kafka", "--help", "-h") for it in args):
        _add_short_option(parser)
    else:
        early_config.pluginmanager.register(_UnusedOption(early_config, parser))


def pytest_configure(config: pytest.Config) -> None:
    """Registers the marker."""
    config.addinivalue_line("markers", "kafka(topics=..., settings=..., nodes=..., console=..., schema_registry=..., http=..., tls=..., users=..., super_users=...): configure the broker of the kafka fixture")


class _Marker(NamedTuple):
    """The arguments of ``@pytest.mark.kafka``."""

    topics: Topics = ()
    settings: Settings | None = None
    nodes: int = 1
    tls: bool = False
    users: Mapping[str, str] | None = None
    super_users: Iterable[str] = ()
    console: bool = False
    schema_registry: bool = False
    http: bool = False

    @property
    def servers(self) -> list[str]:
        """The arguments that turn a server on."""
        return [name for name in ("console", "schema_registry", "http") if check.boolean(name, getattr(self, name))]

    @property
    def is_secured(self) -> bool:
        return any(check.security(self.tls, self.users, self.super_users))

    @classmethod
    def of(cls, test: pytest.Item) -> "_Marker":
        marker = test.get_closest_marker("kafka")
        if marker is None:
            return cls()
        unknown = [*map(repr, marker.args), *(f"{name}=" for name in marker.kwargs if name not in cls._fields)]
        if unknown:
            known = "topics=, settings=, nodes=, console=, schema_registry=, http=, tls=, users= and super_users="
            raise pytest.UsageError(f"{test.nodeid}: @pytest.mark.kafka takes {known}, not {', '.join(unknown)}")
        return cls(**marker.kwargs)


class _Brokers:
    """One broker for each combination of settings, node count and security options."""

    def __init__(self) -> None:
        self._brokers: dict[tuple[object, ...], Broker] = {}

    def of(self, marker: _Marker) -> Broker:
        tls, users, super_users = check.security(marker.tls, marker.users, marker.super_users)
        key = (check.integer("nodes", marker.nodes), tuple(marker.servers), tls, tuple(users), frozenset(super_users), *sorted(check.settings(marker.settings)))
        broker = self._brokers.get(key)
        if broker is None or broker.closed:
            broker = Broker(settings=marker.settings, nodes=marker.nodes, tls=tls, users=dict(users), super_users=super_users,
                            console=marker.console, schema_registry=marker.schema_registry, http=marker.http)
            self._brokers[key] = broker
        return broker

    def close(self) -> None:
        for broker in self._brokers.values():
            broker.close()


class _External(Cluster):
    """Stands in for a `Broker`, and skips a test that calls a method that only a `Broker` has."""

    running = True

    def client_settings(self, user: str | None = None, *, mechanism: str = "PLAIN", client: str = "ottla") -> dict[str, Any]:
        """The cluster has no authentication, so a client needs only its address."""
        if client in ("kafka-python", "aiokafka"):
            return {"bootstrap_servers": self.bootstrap.split(",")}
        return {"bootstrap.servers": self.bootstrap}

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or not hasattr(Broker, name):
            raise AttributeError(name)
        pytest.skip(f"kafka.{name} needs an embedded broker, but --kafka names a cluster")


@pytest.fixture(scope="session")
def kafka_brokers() -> Iterator[_Brokers]:
    """The pool of brokers behind the ``kafka`` fixture."""
    brokers = _Brokers()
    yield brokers
    brokers.close()


@pytest.fixture(scope="session")
def kafka_broker(pytestconfig: pytest.Config) -> Iterator[Broker]:
    """One broker for the whole run. It is reset only for tests that also use ``kafka``.

    Start long-lived services on it. To configure it, override this fixture in ``conftest.py``.
    """
    if address := pytestconfig.getoption("--ottla-kafka"):
        yield from _external(address, ())
    else:
        with Broker() as broker:
            yield broker


@pytest.fixture
def kafka(request: pytest.FixtureRequest, kafka_brokers: _Brokers) -> Iterator[Broker]:
    """A running broker with a clean state and the topics of ``@pytest.mark.kafka``.

    If the test or one of its fixtures uses ``kafka_broker``, this is that broker, and services that
    were started on it outside of tests keep running.
    """
    marker = _Marker.of(request.node)
    shared = request.getfixturevalue("kafka_broker") if "kafka_broker" in request.fixturenames else None
    if address := request.config.getoption("--ottla-kafka"):
        if marker.settings:
            pytest.skip(f"the test needs a broker with {', '.join(marker.settings)}, but --kafka names a cluster")
        if marker.is_secured:
            pytest.skip("the test needs a secured embedded broker, but --kafka names a cluster")
        if marker.servers:
            pytest.skip(f"the test needs an embedded broker with {marker.servers[0]}=True, but --kafka names a cluster")
        if isinstance(shared, Broker | _External):
            pytest.skip("resetting kafka_broker needs an embedded broker, but --kafka names a cluster")
        yield from _external(address, marker.topics)
    # A project may have an unrelated fixture of the same name.
    elif isinstance(shared, Broker):
        if marker.settings or marker.nodes != 1:
            raise pytest.UsageError(f"{request.node.nodeid}: settings= and nodes= do not apply to kafka_broker: override that fixture instead")
        if marker.is_secured:
            raise pytest.UsageError(f"{request.node.nodeid}: tls=, users= and super_users= do not apply to kafka_broker: override that fixture instead")
        if marker.servers:
            raise pytest.UsageError(f"{request.node.nodeid}: {marker.servers[0]}= does not apply to kafka_broker: override that fixture instead")
        shared.begin_test(marker.topics)
        yield shared
        if not shared.closed:
            shared.end_test()
    else:
        # No other fixture can reach this broker between tests, so it needs no end_test.
        broker = kafka_brokers.of(marker)
        broker.begin_test(marker.topics)
        yield broker


def _external(address: str, topics: Topics) -> Iterator[Broker]:
    cluster = _External(address)
    try:
        for name, partitions, settings in check.topics(topics):
            cluster.create_topic(name, partitions, dict(settings))
        yield cast(Broker, cluster)
    finally:
        cluster.reset()
