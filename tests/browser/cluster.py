"""Runs the nodes of the browser tests with the shared launcher, in the working directory.

Each line of input is a JSON array with a command's name and arguments. Each line of output is the
JSON result of one command. The end of the input kills all nodes.
"""

import json
import sys
from contextlib import ExitStack
from pathlib import Path

from brokers import Ottla, free_port
from consoles import console_url
from launcher import Cluster
from sql import Sql
from sql_workers import BROKER_SETTINGS, Worker

CONSOLE = ["--console", "127.0.0.1:0"]
SETTINGS = {"offsets.topic.num.partitions": "3", "share.coordinator.state.topic.num.partitions": "3"}


def start_cluster(cluster: Cluster) -> dict[str, str]:
    """Starts all nodes. Node 1 serves the console and the schema registry."""
    first, registry = cluster.nodes[1], f"127.0.0.1:{free_port()}"
    first.arguments += [*CONSOLE, "--schema-registry", registry]
    cluster.start()
    return {"url": console_url(first.stdout()), "bootstrap": first.address, "registry": f"http://{registry}"}


def start_secured(cluster: Cluster, config: str) -> str:
    """Starts one node from a file that `ottla security init` wrote. Returns its console's URL."""
    node = cluster.add(1, host="localhost", arguments=["--config", config, *CONSOLE])
    listeners = f"CLIENTS://{node.address},BROKERS://localhost:{free_port()},CONTROLLER://{cluster.controllers[1]}"
    cluster.configure({"listeners": listeners, "advertised.listeners": listeners, "controller.quorum.voters": cluster.static_voters})
    cluster.start()
    return console_url(node.stdout())


def start_sql(running: ExitStack) -> tuple[dict[str, str], Worker]:
    """Starts one node with a console, and the SQL worker that the console calls."""
    listen = f"127.0.0.1:{free_port()}"
    node = Ottla(Path.cwd() / "sql", BROKER_SETTINGS, [*CONSOLE, "--console-sql", f"http://{listen}"]).start()
    running.callback(node.kill)
    worker = Worker(Sql(Path.cwd(), node.address), "worker-1", [], listen)
    running.callback(worker.kill)
    return {"url": console_url(node.stdout()), "bootstrap": node.address}, worker


def main() -> None:
    cluster, secured = Cluster.static(Path.cwd(), settings=SETTINGS), Cluster(Path.cwd() / "secured")
    with ExitStack() as running:
        running.callback(cluster.kill)
        running.callback(secured.kill)
        for line in sys.stdin:
            result: object = None
            match json.loads(line):
                case ["start-cluster"]:
                    result = start_cluster(cluster)
                case ["start-secured", config]:
                    result = start_secured(secured, config)
                case ["start-sql"]:
                    result, worker = start_sql(running)
                case ["kill-worker"]:
                    worker.kill()
                case ["start", node_id]:
                    cluster.start(node_id)
                case ["kill", node_id]:
                    cluster.nodes[node_id].kill()
                case _:
                    sys.exit(f"unknown command {line.strip()}: see {__file__}")
            print(json.dumps(result), flush=True)


if __name__ == "__main__":
    main()
