"""Runs files of Flink SQL in a local mini cluster, with the jars that `prerequisites.flink_jars` installs."""

import json
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from jvm import ROOT, SOURCES

JARS = ROOT / ".cache" / "flink"
# For tests. A benchmark passes its own flags.
QUICK = ("-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1")


@dataclass
class Outcome:
    """The rows of a script's SELECT statements after all retractions, and the error that ended the script."""

    rows: list[dict[str, Any]] = field(default_factory=list)
    error: str | None = None


def command(scripts: Sequence[Path], settings: Mapping[str, str] | None = None, flags: Sequence[str] = QUICK) -> list[str]:
    """The command line that runs the `*.sql` files in order, in one JVM. RunScripts.java describes its output.

    It ends when all jobs have ended. A job over Kafka ends only if its tables have `scan.bounded.mode`.
    """
    assert JARS.is_dir(), f"{JARS} is missing; run ./test sql-slow once"
    pairs = [f"{key}={value}" for key, value in (settings or {}).items()]
    return ["java", *flags, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", f"{JARS}/*",
            str(SOURCES / "flink" / "RunScripts.java"), *pairs, *map(str, scripts)]


def run(scripts: Sequence[Path], timeout: float, settings: Mapping[str, str] | None = None) -> dict[Path, Outcome]:
    """Runs scripts whose jobs end. An error in one script does not stop the others."""
    done = subprocess.run(command(scripts, settings), capture_output=True, text=True, timeout=timeout)
    outcomes = {script: Outcome() for script in scripts}
    for line in map(json.loads, done.stdout.splitlines()):
        outcome = outcomes[Path(line["script"])]
        if "error" in line:
            outcome.error = line["error"]
        elif line.get("kind") in ("+I", "+U"):
            outcome.rows.append(line["row"])
        elif "row" in line:
            outcome.rows.remove(line["row"])
    assert done.returncode == 0 or any(it.error for it in outcomes.values()), done.stderr
    return outcomes
