"""The broker under test as a real process: ours, or Apache Kafka 4.3.1 to calibrate the tests.

In: the release binary (OTTLA_BIN, default target/release/ottla), or Apache Kafka's jars in .cache/.
Out: a process with a data directory of its own, found by what it prints, ended by its pid.
`OTTLA_TEST_BROKER=apache` chooses Apache Kafka: a test that fails there is wrong, not the broker.
"""

import atexit
import base64
import os
import re
import signal
import socket
import subprocess
import sys
import time
import uuid
from pathlib import Path

import compatibility
import jvm

ROOT = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
BINARY = Path(os.environ.get("OTTLA_BIN", TARGET / "release" / "ottla"))
APACHE = os.environ.get("OTTLA_TEST_BROKER", "ottla") == "apache"

# A bound on waiting, never a pace: whoever waits looks again every few milliseconds.
START_SECONDS = 60
STOP_SECONDS = 60

_running: list[subprocess.Popen] = []
_reservations: list[socket.socket] = []


@atexit.register
def _end_what_is_left():
    for process in _running:
        if process.poll() is None:
            process.kill()


def wait_until(condition, what, seconds=30.0, pause=0.005):
    """The first true value of `condition()`; an AssertionError naming `what` when the time is up."""
    limit = time.monotonic() + seconds
    while True:
        value = condition()
        if value:
            return value
        assert time.monotonic() < limit, f"waited {seconds} s in vain for {what}"
        time.sleep(pause)


def free_port():
    """Reserves a port for a process that will listen on it later.

    The socket stays bound, so the kernel gives the port to no other test in the meantime. It does
    not listen, so connections are refused, and a server that sets SO_REUSEADDR can bind the port.
    """
    reservation = socket.socket()
    reservation.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reservation.bind(("127.0.0.1", 0))
    port = reservation.getsockname()[1]
    if sys.platform == "linux":
        _reservations.append(reservation)
    else:
        # Other systems do not let the server share the port.
        reservation.close()
    return port


def random_id():
    """A cluster or directory id. It has no "-", which Kafka's tools would take for an option."""
    return base64.urlsafe_b64encode(uuid.uuid4().bytes).decode().rstrip("=").replace("-", "A")


class Broker:
    """One node. `address` is "host:port"; start and stop may be repeated on the same directory and port."""

    # What a process ends with that was asked to stop.
    CLEAN_EXIT = 0

    def __init__(self, directory, settings=None, arguments=(), environment=None, wrapper=()):
        self.directory = Path(directory)
        self.directory.mkdir(parents=True, exist_ok=True)
        self.data = self.directory / "data"
        self.settings = dict(settings or {})
        self.arguments = list(arguments)
        self.environment = dict(environment or {})
        self.wrapper = list(wrapper)
        self.process = None
        self.host, self.port, self.controller_port = "127.0.0.1", 0, 0
        self.starts = 0
        # Set by secured.py: the port of each listener, and the credentials for `address`.
        self.ports = {}
        self.login = None

    # What the two kinds of broker differ in

    def command(self):
        """The command line of the next start."""
        raise NotImplementedError

    def ready(self):
        """True once the running process serves; fills in `port`."""
        raise NotImplementedError

    # What they share

    @property
    def address(self):
        return f"{self.host}:{self.port}"

    def address_of(self, listener):
        return f"{self.host}:{self.ports[listener]}"

    def connect(self, seconds=15):
        """A raw connection to `address`, logged in if the node is secured."""
        from wire import Connection
        return self.login.connect(self.address, seconds) if self.login else Connection(self.address, seconds)

    @property
    def pid(self):
        return self.process.pid

    def stdout(self):
        return (self.directory / f"stdout-{self.starts}").read_text(errors="replace")

    def stderr(self):
        return (self.directory / f"stderr-{self.starts}").read_text(errors="replace")

    def log(self, lines=60):
        """The end of what the process of the last start said."""
        return "\n".join((self.stdout() + self.stderr()).splitlines()[-lines:])

    def launch(self):
        """Starts the process without waiting for it."""
        assert self.process is None or self.process.poll() is not None, "already running"
        command = self.wrapper + self.command()
        self.starts += 1
        with open(self.directory / f"stdout-{self.starts}", "wb") as out, \
                open(self.directory / f"stderr-{self.starts}", "wb") as err:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=out, stderr=err,
                cwd=self.directory, env={**clean_environment(), **self.environment})
        _running.append(self.process)

    def start(self, pause=0.005):
        self.launch()
        return self.await_ready(pause)

    def serves(self):
        """Whether the launched process serves. Fails if it has exited."""
        assert self.process.poll() is None, \
            f"the broker ended with {self.process.returncode} instead of starting:\n{self.log()}"
        return self.ready()

    def await_ready(self, pause=0.005):
        """Until the process that was launched serves."""
        await_serving([self], pause)
        return self

    def kill(self):
        """SIGKILL: no warning, no cleaning up."""
        self.process.send_signal(signal.SIGKILL)
        self.process.wait()
        return self

    def terminate(self):
        """Sends SIGTERM, and does not wait."""
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)

    def stop(self):
        """SIGTERM; returns the exit code."""
        self.terminate()
        return self.await_exit()

    def await_exit(self):
        """Waits for the exit that follows `terminate`, and returns its code."""
        try:
            return self.process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            Broker.kill(self)
            raise AssertionError(f"no end within {STOP_SECONDS} s of SIGTERM:\n{self.log()}") from None

    def alive(self):
        return self.process.poll() is None

    def resident(self):
        """Resident memory of the process in bytes."""
        status = Path(f"/proc/{self.pid}/status").read_text()
        return int(re.search(r"VmRSS:\s+(\d+) kB", status)[1]) * 1024

    def processor_seconds(self):
        """User and system time the process has used."""
        fields = Path(f"/proc/{self.pid}/stat").read_text().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def descriptors(self):
        return len(os.listdir(f"/proc/{self.pid}/fd"))


def await_serving(nodes, pause=0.005):
    """Waits until all nodes serve. A node may need the others, so this fails as soon as any exits."""
    starting = list(nodes)

    def all_serve():
        starting[:] = [node for node in starting if not node.serves()]
        return not starting

    try:
        wait_until(all_serve, "the brokers to serve", START_SECONDS, pause)
    except AssertionError as error:
        for node in nodes:
            error.add_note(f"output of {node.directory.name}:\n{node.log()}")
        raise


def clean_environment():
    """This process's environment without anything that would configure the broker."""
    return {k: v for k, v in os.environ.items() if not k.startswith(("OTTLA_", "KAFKA_"))}


class Ottla(Broker):
    """Our server, by its command line. Settings become `--override KEY=VALUE`."""

    binary = BINARY

    def command(self):
        command = [str(self.binary), "serve"]
        if "listeners" not in self.settings:
            command += ["--listen", f"127.0.0.1:{self.port}"]
        if "log.dirs" not in self.settings:
            command += ["--data-dir", str(self.data)]
        for key, value in self.settings.items():
            command += ["--override", f"{key}={value}"]
        return command + self.arguments

    def kill(self):
        self._note()
        return super().kill()

    def terminate(self):
        self._note()
        super().terminate()

    def _note(self):
        if self.alive():
            compatibility.note(self)

    def listeners(self):
        """Every "host:port" it has said it listens on, in order."""
        return re.findall(r"^listening on (\S+)$", self.stdout(), re.M)

    def ready(self):
        # A listener is named once it serves; all of the command line are awaited, or the one that it has by itself.
        if len(self.listeners()) < max(1, self.command().count("--listen")):
            return False
        self.port = int(self.listeners()[0].rsplit(":", 1)[1])
        return True


class Apache(Broker):
    """Apache Kafka 4.3.1, or the release whose `jars` are given to it: one combined node with the values of its own sample file, unless `settings` say
    otherwise. With `process.roles` of one role it has that one's listener alone; `cluster_id` is that of the cluster to which it is to belong."""

    CLEAN_EXIT = 143
    jars = jvm.JARS
    flags: tuple[str, ...] = jvm.QUICK

    VOTER_SETTINGS = {
        "process.roles": "broker,controller", "node.id": "1",
        "inter.broker.listener.name": "PLAINTEXT", "controller.listener.names": "CONTROLLER",
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        "num.partitions": "1", "offsets.topic.replication.factor": "1",
        "transaction.state.log.replication.factor": "1", "transaction.state.log.min.isr": "1",
        "share.coordinator.state.topic.replication.factor": "1", "share.coordinator.state.topic.min.isr": "1",
        "group.initial.rebalance.delay.ms": "0",
    }

    def __init__(self, directory, cluster_id=None, **options):
        super().__init__(directory, **options)
        self.cluster_id = cluster_id

    def java(self, main, *arguments):
        return jvm.java(main, *arguments, flags=self.flags, jars=self.jars)

    @property
    def roles(self):
        return self.settings.get("process.roles", self.VOTER_SETTINGS["process.roles"]).split(",")

    def configured(self):
        """The file of its settings."""
        self.port = self.port or free_port()
        if "controller" in self.roles:
            self.controller_port = self.controller_port or free_port()
        properties = self.directory / "server.properties"
        listeners = {"broker": f"PLAINTEXT://{self.address}", "controller": f"CONTROLLER://{self.host}:{self.controller_port}"}
        listeners = ",".join(listeners[role] for role in self.roles)
        values = {**self.VOTER_SETTINGS, "listeners": listeners, "advertised.listeners": listeners, "log.dirs": str(self.data), **self.settings}
        if "controller.quorum.voters" not in values:
            values.setdefault("controller.quorum.bootstrap.servers", f"{self.host}:{self.controller_port}")
        if self.roles == ["controller"]:
            del values["inter.broker.listener.name"]
        properties.write_text("".join(f"{k}={v}\n" for k, v in values.items()))
        return properties

    def format(self, *more):
        """Makes its directory, as an operator does before the first start. Who belongs to no cluster yet founds one."""
        alone = [] if self.cluster_id or "controller.quorum.voters" in self.settings else ["--standalone"]
        name = self.cluster_id or random_id()
        done = subprocess.run(
            self.java("kafka.tools.StorageTool", "format", "-t", name, "-c", str(self.configured()), *alone, *more),
            capture_output=True, text=True, cwd=self.directory)
        assert done.returncode == 0, done.stdout + done.stderr

    def command(self):
        if not (self.data / "meta.properties").exists():
            self.format()
        return self.java("kafka.Kafka", str(self.configured()))

    def ready(self):
        from wire import Connection, Refused
        try:
            if "broker" not in self.roles:
                with Connection(f"{self.host}:{self.controller_port}", seconds=2) as c:
                    return bool(c.ask("ApiVersions", 3).api_keys)
            # The port opens before the broker is unfenced, and only then does Metadata list it.
            with self.connect(seconds=2) as c:
                metadata = c.ask("Metadata", 12, topics=None, allow_auto_topic_creation=False)
                node_id = int(self.settings.get("node.id", self.VOTER_SETTINGS["node.id"]))
                return any(it.node_id == node_id for it in metadata.brokers) and _leads(c, node_id, metadata)
        except (OSError, Refused):
            return False


def _leads(connection, node_id, metadata):
    """Whether a broker serves the partitions that `metadata` says it leads.

    Kafka publishes new metadata before it makes its replicas leaders, and responds with
    NOT_LEADER_OR_FOLLOWER or UNKNOWN_TOPIC_OR_PARTITION in between.
    """
    topics = [{"name": topic.name, "partitions": [
        {"partition_index": it.partition_index, "current_leader_epoch": -1, "timestamp": -2}
        for it in topic.partitions if it.leader_id == node_id]} for topic in metadata.topics]
    response = connection.ask("ListOffsets", 7, replica_id=-1, isolation_level=0, topics=topics)
    return not any(it.error_code in (3, 6) for topic in response.topics for it in topic.partitions)


def broker_in(directory, **options):
    """A broker of the kind this run is about, not yet started."""
    return (Apache if APACHE else Ottla)(directory, **options)
