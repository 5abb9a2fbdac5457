"""Runs the scenarios of bindings/scenarios.json, which every language binding must pass."""

import json
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

import ottla

SCENARIOS = json.loads((Path(__file__).parents[2] / "bindings" / "scenarios.json").read_text())["scenarios"]


class Connections:
    """Raw requests and responses over named connections."""

    def __init__(self, kafka: ottla.Broker) -> None:
        host, port = kafka.bootstrap.split(",")[0].rsplit(":", 1)
        self.address, self.open = (host, int(port)), dict[str, socket.socket]()

    def send(self, over: str, request: str) -> None:
        if over not in self.open:
            self.open[over] = socket.create_connection(self.address, timeout=30)
        self.open[over].sendall(bytes.fromhex(request))

    def hear(self, over: str) -> str | None:
        with self.open[over].makefile("rb") as answers:
            length = answers.read(4)
            return (length + answers.read(int.from_bytes(length))).hex() if length else None

    def ask(self, request: str) -> str | None:
        self.send("", request)
        try:
            return self.hear("")
        finally:
            self.open.pop("").close()

    def close(self) -> None:
        for connection in self.open.values():
            connection.close()


def plain(value: Any) -> Any:
    if isinstance(value, bytes):
        return value.decode()
    if isinstance(value, ottla.Record):
        return {**{name: plain(field) for name, field in value._asdict().items()}, "headers": dict(plain(value.headers))}
    if isinstance(value, tuple) and hasattr(value, "_asdict"):
        return {name: plain(field) for name, field in value._asdict().items()}
    if isinstance(value, list | tuple):
        return [plain(element) for element in value]
    return value


def result(kafka: ottla.Broker, connections: Connections, verb: str, fields: dict[str, Any]) -> Any:
    if hasattr(connections, verb):
        return getattr(connections, verb)(**fields)
    if verb == "topics":
        return [{"name": name, "partitions": len(partitions)} for name, partitions in kafka.topics().items()]
    if verb == "groups":
        return plain(list(kafka.groups().values()))
    if verb in ("advance", "slow_disk", "delay"):
        fields["by"] = fields.pop("seconds")
    if verb.startswith("wait_"):
        fields["timeout"] = fields.pop("seconds")
        verb = "records" if verb == "wait_for_records" else verb
    return plain(getattr(kafka, verb)(**({"name": fields.pop("topic"), **fields} if verb == "create_topic" else fields)))


def holds(wanted: Any, found: Any) -> bool:
    """Compares the listed fields of an object, and every element of a list."""
    if isinstance(wanted, Mapping):
        return all(name in found and holds(value, found[name]) for name, value in wanted.items())
    if isinstance(wanted, list):
        return len(wanted) == len(found) and all(map(holds, wanted, found))
    return bool(wanted == found)


@pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario["name"])
def test_scenario(scenario: dict[str, Any]) -> None:
    with ottla.Broker(nodes=scenario.get("nodes", 1), topics=scenario.get("topics", {}), settings=scenario.get("settings")) as kafka:
        connections, kept = Connections(kafka), dict[Any, Any]()
        for step in scenario["steps"]:
            told = {"do", "gives", "answer", "fails", "code", "keep", "not"}
            fields = {name: kept.get(value, value) if isinstance(value, str) else value for name, value in step.items() if name not in told}
            if "fails" in step:
                with pytest.raises(ottla.KafkaError) as error:
                    result(kafka, connections, step["do"], fields)
                assert (error.value.kind, step.get("code", error.value.code)) == (step["fails"], error.value.code), step
                continue
            found = kept[f"${step.get('keep')}"] = result(kafka, connections, step["do"], fields)
            assert "not" not in step or found != kept[step["not"]], step
            for name in ("gives", "answer"):
                assert name not in step or holds(step[name], found), (step, found)
        connections.close()
