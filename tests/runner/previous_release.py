"""The sources and the programs of the previous release, from the Git history."""

import contextlib
import os
import tempfile
from collections.abc import Iterator
from pathlib import Path

from .commands import Failed, run
from .paths import CACHE

# Release 0.3.0. After a release, set this to its commit.
COMMIT = "424a451296742930842f54bee82262fc8f9ce422"


@contextlib.contextmanager
def sources() -> Iterator[Path]:
    """Yields a temporary copy of its tree."""
    with tempfile.TemporaryDirectory(dir=CACHE) as directory:
        root = Path(directory)
        try:
            run("git", "archive", "--output", root / "source.tar", COMMIT)
        except Failed:
            raise Failed(f"cannot read commit {COMMIT[:8]}; run `git fetch --unshallow`") from None
        run("tar", "--extract", "--file", "source.tar", cwd=root)
        yield root


def server() -> str:
    """Returns the path of its `ottla`."""
    return _program("ottla", "server", "OTTLA_PREVIOUS_BIN")


def sql() -> str:
    """Returns the path of its `ottla-sql`."""
    return _program("ottla-sql", "sql", "OTTLA_PREVIOUS_SQL_BIN")


def _program(name: str, folder: str, variable: str) -> str:
    """Makes a dev build, unless the variable names the program."""
    if given := os.environ.get(variable):
        return str(Path(given).absolute())
    binary = CACHE / f"{name}-{COMMIT[:8]}"
    if not binary.exists():
        with sources() as root:
            run("cargo", "build", "--locked", "--bin", name, "--target-dir", root / "target", cwd=root / folder, CARGO_INCREMENTAL="0")
            (root / "target" / "debug" / name).rename(binary)
    return str(binary)
