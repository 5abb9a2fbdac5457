"""Fault injection on real clusters, and fuzzing."""

import shutil
import sys
import time

from .. import builds, options
from ..commands import run
from ..paths import CACHE, PYTHON, ROOT, TESTS
from ..prerequisites import block_disks, kafka_jars, nftables, node_modules, python_environment
from ..stage import stage
from .end_to_end import cluster, crash


def inject_faults(seconds: int, seed: int, *arguments: object) -> None:
    """Runs jepsen/run, which leaves its report in .cache/jepsen."""
    out = CACHE / "jepsen" / str(seed)
    shutil.rmtree(out, ignore_errors=True)
    run(PYTHON, ROOT / "jepsen" / "run", "--seconds", seconds, "--seed", seed, "--out", out,
        "--server", builds.server(options.profile), *arguments)


@stage("ottla-server", "jepsen/*", "tests/support/*", "tests/requirements.txt", "tests/node/*", *builds.PYTHON_PACKAGE)
def jepsen() -> None:
    """fault injection and overload on real clusters; the checkers detect planted violations"""
    builds.python_package()
    node_modules()
    block_disks()
    run(PYTHON, "-m", "pytest", "--quiet", "--config-file", TESTS / "pytest.ini", ROOT / "jepsen" / "tests")
    inject_faults(12, 11, "--clients", "writers,readers,members,bank,committers,kafkajs,ottla")
    inject_faults(17, 28, "--faults", "group-coordinator,txn-coordinator,wipe", "--rate", 50)
    inject_faults(14, 15, "--faults", "corrupt,power", "--rate", 50)
    inject_faults(60, 5, "--overload")


@stage(kind="nightly")
def optimized() -> None:
    """`crash`, `cluster` and `jepsen`, which CI runs on the dev build, on the release build"""
    crash()
    cluster()
    jepsen()


@stage(kind="nightly")
def jepsen_seeds() -> None:
    """five minutes of all faults with every client and a new seed, on three nodes, five and three again; then corruption and power cuts alone"""
    builds.python_package()
    node_modules()
    kafka_jars()
    block_disks()
    for nodes in (3, 5, 3):
        inject_faults(300, int(time.time()), "--nodes", nodes, "--clients", "writers,readers,members,bank,committers,java,kafkajs,ottla")
    inject_faults(240, int(time.time()), "--faults", "corrupt,power")


@stage(kind="nightly")
def jepsen_scenarios() -> None:
    """Ottla's half of jepsen/compare: corrupt files, a wrong clock, bad disks, half-connected and lost nodes"""
    python_environment()
    block_disks()
    nftables()
    out = CACHE / "jepsen" / "compare"
    shutil.rmtree(out, ignore_errors=True)
    run(PYTHON, ROOT / "jepsen" / "compare", "--against", "ottla", "--out", out, "--server", builds.server(options.profile))


@stage(kind="nightly")
def soak() -> None:
    """twenty minutes of overload, and ten on busy cores without an election"""
    python_environment()
    inject_faults(1200, int(time.time()), "--overload")
    run(PYTHON, ROOT / "bench" / "failover.py", "--binary", builds.server(options.profile), "--busy", 600)


@stage(kind="nightly")
def fuzz() -> None:
    """libFuzzer on each parser of external input, for 30 seconds"""
    run(sys.executable, ROOT / "scripts" / "fuzz", "--seconds", 30)
