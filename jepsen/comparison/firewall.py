"""Drops single ports and connections between nodes, with nftables in each node's network namespace."""

import re
import subprocess

from ..surroundings import CLIENTS, Network


def block_port(network: Network, node: int, port: int) -> None:
    """Only clients still reach this port of the node."""
    _drop(network, node, [f"ip saddr != {network.host(CLIENTS)} tcp dport {port}"])


def forget_connections(network: Network, node: int) -> None:
    """Silently drops the packets of a node's current connections with other nodes. New ones work."""
    matches: dict[int, list[str]] = {number: [] for number in range(1, network.count + 1)}
    numbers = {network.host(number): number for number in matches}
    for line in _run(network, node, "ss", "--no-header", "--tcp", "--numeric", "state", "established").splitlines():
        # A JVM's addresses have the form [::ffff:10.99.0.1]:9092.
        (host, port), (peer, peer_port) = re.findall(r"(\d+\.\d+\.\d+\.\d+)\]?:(\d+)", line)
        if peer in numbers and peer != host:
            matches[node].append(f"ip saddr {peer} tcp sport {peer_port} tcp dport {port}")
            matches[numbers[peer]].append(f"ip saddr {host} tcp sport {port} tcp dport {peer_port}")
    assert matches[node], "the node has connections with other nodes"
    for number, some in matches.items():
        _drop(network, number, some)


def clear(network: Network, node: int) -> None:
    _run(network, node, "nft", "delete", "table", "ip", "jepsen")


def _drop(network: Network, node: int, matches: list[str]) -> None:
    rules = "".join(f"{match} drop; " for match in matches)
    _run(network, node, "nft", f"table ip jepsen {{ chain input {{ type filter hook input priority 0; {rules}}}; }}")


def _run(network: Network, node: int, *command: str) -> str:
    return subprocess.run([*network.inside(node), *command], stdout=subprocess.PIPE, text=True, check=True).stdout
