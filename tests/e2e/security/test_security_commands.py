"""Ottla's commands where security settings would otherwise fail silently or lock the operator out."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from certificates import Authority, password_of
from commands import Cli
from secured import listen, secure

pytestmark = pytest.mark.ottla_only


def test_lockout_is_undone_through_the_controller(own: Callable[..., Any], tmp_path: Path) -> None:
    node = own(settings={"node.id": "1", "process.roles": "broker,controller", "controller.listener.names": "CONTROLLER"})
    listen(node, {"PLAINTEXT": "PLAINTEXT", "CONTROLLER": "PLAINTEXT"})
    cli, controller = Cli(tmp_path, node.start().address), ["--bootstrap-controller", node.address_of("CONTROLLER")]
    config = ["cluster", "config", "--broker", 1]
    cli(*config, "-c", "max.connections=0")
    cli.error("topic", "list")
    assert {"name": "max.connections", "value": "0"}.items() <= next(it for it in cli.json(*config, *controller) if it["source"] == "broker").items()
    cli(*config, *controller, "--unset", "max.connections")
    cli("topic", "list")
    assert "This is a broker listener" in cli.error(*config, "--bootstrap-controller", node.address)


def test_client_file_takes_its_password_from_a_provider(own: Callable[..., Any], authority: Authority, tmp_path: Path) -> None:
    node = secure(own(), authority).start()
    (tmp_path / "client.properties").write_text(
        f"security.protocol=SASL_SSL\nssl.ca.location={authority.certificate}\nsasl.mechanism=PLAIN\nsasl.username=admin\n"
        "config.providers=env\nconfig.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n"
        "sasl.password=${env:SECRET}\n")
    command = ["acl", "list", "--command-config", "client.properties"]
    assert "line 7: cannot resolve ${env:SECRET}" in Cli(tmp_path, node.address).error(*command, code=2)
    assert "ignoring" not in Cli(tmp_path, node.address, {"SECRET": password_of("admin")}).run(*command).stderr
    assert "login-failed" not in node.stderr()


@pytest.mark.parametrize("command", [
    "acl add --principal bob --deny --operation all --topic payroll*",
    "acl add --principal bob --deny --operation all --topic * --prefixed",
    "quota set --user User:bob producer_byte_rate=1KiB",
    "quota set --client-id * producer_byte_rate=1KiB",
])
def test_rule_that_cannot_match_is_rejected(command: str, broker: Any, tmp_path: Path) -> None:
    assert "would never match" in Cli(tmp_path, broker.address).error(*command.split(), code=2)
