"""Opens the samples that have a node, its bucket and a lake. `tests/vectors/README.md` describes them."""

import tarfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from brokers import ROOT, Broker, Ottla
from stores import QUICK

VECTORS = ROOT / "tests" / "vectors"
FORMAT_4 = VECTORS / "ottla-ba4d03f4" / "node-bucket-lake.tar.gz"
FORMAT_5 = VECTORS / "ottla-424a4512" / "node-bucket-lake-cache.tar.gz"
FORMAT_6 = VECTORS / "ottla-d8b09219" / "node-source-lake.tar.gz"
# The records' times are old, and so will be those of the offsets.
AGELESS = {"log.retention.ms": "-1", "offsets.retention.minutes": "2147483647"}


def node_of(own: Callable[..., Any], sample: Path, directory: Path) -> Broker:
    """Extracts a sample into `directory`, and returns its node, which is not started yet."""
    with tarfile.open(sample) as archive:
        archive.extractall(directory, filter="tar")
    node = own(kind=Ottla, settings={
        **AGELESS, **QUICK, "remote.log.storage.url": (directory / "bucket").as_uri(), "group.initial.rebalance.delay.ms": "0",
        "offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"})
    node.data = directory / "node"
    return node
