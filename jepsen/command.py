"""The setup that `jepsen/run` and `jepsen/compare` share. It needs only the standard library."""

import importlib.util
import os
import shutil
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


def find_modules() -> None:
    """Makes the launcher and the Kafka clients importable. May restart the program in the tests' environment."""
    sys.path.insert(0, str(ROOT / "tests" / "support"))
    if importlib.util.find_spec("confluent_kafka") and importlib.util.find_spec("kafka"):
        return
    python = ROOT / ".cache" / "venv" / "bin" / "python"
    if not python.exists() or Path(sys.prefix) == python.parent.parent:
        sys.exit(f"{sys.argv[0]} needs Kafka clients: pip install confluent-kafka kafka-python")
    os.execv(python, [str(python), *sys.argv])


def server() -> Path:
    """The newest `ottla` of this checkout, or that of the system."""
    target = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
    built = [path for path in (target / "release" / "ottla", target / "debug" / "ottla") if path.exists()]
    installed = shutil.which("ottla")
    if not built and not installed:
        sys.exit("cannot find the ottla binary: run `cargo build --release --package ottla-server`, or pass --server PATH")
    return max(built, key=lambda path: path.stat().st_mtime) if built else Path(installed or "")


def new_directory(first: Path) -> Path:
    """Creates this directory, or one with a number appended if it exists."""
    number = 1
    path = first
    while path.exists():
        number += 1
        path = first.with_name(f"{first.name}-{number}")
    path.mkdir(parents=True)
    return path.resolve()
