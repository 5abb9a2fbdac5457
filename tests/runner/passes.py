"""Remembers each stage's last run in .cache/passes. A pass counts only while the hash of its inputs is the same."""

import functools
import hashlib
import json
import os
import shutil
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from . import options
from .changes import all_paths
from .inputs import Files, crates
from .paths import CACHE, ROOT
from .stage import STAGES

FOLDER = CACHE / "passes"
TOOLS = (("rustc", "-vV"), ("node", "--version"), ("java", "-version"), ("cc", "--version"))
# The variables with these prefixes change what is built or tested.
VARIABLES = ("OTTLA_", "PYTEST_", "PROPTEST_", "RUSTFLAGS")


class Record(NamedTuple):
    # The hash of the inputs with which the last run passed. It is empty if that failed or did not end.
    inputs: str = ""
    passed_at: float = 0
    seconds: float | None = None
    is_failing: bool = False


def read(name: str) -> Record:
    try:
        return Record(**json.loads((FOLDER / name).read_text()))
    except (FileNotFoundError, TypeError, ValueError):
        # Without a usable record, the stage only runs again.
        return Record()


def _write(name: str, record: Record) -> None:
    FOLDER.mkdir(parents=True, exist_ok=True)
    (FOLDER / f"{name}.new").write_text(json.dumps(record._asdict()))
    (FOLDER / f"{name}.new").replace(FOLDER / name)


def note_start(name: str) -> None:
    """A run counts as failed until it ends, because a stage that hangs is killed."""
    _write(name, read(name)._replace(inputs="", is_failing=True))


def note_pass(name: str, inputs: str, seconds: float) -> None:
    _write(name, Record(inputs, time.time(), seconds))


@functools.cache
def _toolchain() -> list[str]:
    installed = [command for command in TOOLS if shutil.which(command[0])]
    return [sys.version, *(subprocess.run(it, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout for it in installed)]


def _describe(file: Path) -> str:
    if file.is_symlink():
        return f"link to {file.readlink()}"
    if not file.is_file():
        return "deleted"
    return f"{hashlib.sha256(file.read_bytes()).hexdigest()} {file.stat().st_mode & 0o100}"


def hashes(names: list[str]) -> dict[str, str]:
    """The hash of everything on which each stage's result depends."""
    files = Files(all_paths(), crates())
    describe = functools.cache(_describe)
    variables = sorted(it for it in os.environ.items() if it[0].startswith(VARIABLES))
    # Some tests are skipped without root.
    common = [_toolchain(), variables, os.geteuid() == 0, options.profile]
    found = {}
    for name in names:
        stage = STAGES[name]
        contents = {path: describe(ROOT / path) for path in sorted(stage.files(files))}
        tested_crates = options.crates if name == "rust" else []
        is_optimized = options.uses_artifacts and stage.kind == "long"
        found[name] = hashlib.sha256(json.dumps([common, contents, tested_crates, is_optimized]).encode()).hexdigest()
    return found
