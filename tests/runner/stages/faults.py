"""Fault injection on real clusters."""

import shutil

from .. import builds
from ..commands import run
from ..e2e import HARNESS
from ..paths import CACHE, PYTHON, ROOT, TESTS
from ..prerequisites import fault_tools, nftables, node_modules, python_environment
from ..stage import stage

FAULT_RUNS = ("jepsen/*", *HARNESS)


def inject_faults(seconds: int, seed: int, *arguments: object) -> None:
    """Runs jepsen/run, which leaves its report in .cache/jepsen."""
    out = CACHE / "jepsen" / str(seed)
    shutil.rmtree(out, ignore_errors=True)
    run(PYTHON, ROOT / "jepsen" / "run", "--seconds", seconds, "--seed", seed, "--out", out,
        "--server", builds.dynamic_server(), *arguments)


@stage("jepsen/*", uses=("tests/support/*", "tests/pytest.ini", "tests/requirements.txt"), minutes=1)
def jepsen() -> None:
    """the harness for fault injection; its checkers detect planted violations"""
    python_environment()
    fault_tools()
    run(PYTHON, "-m", "pytest", "--quiet", "--config-file", TESTS / "pytest.ini", ROOT / "jepsen" / "tests")


@stage("jepsen/*", uses=(*FAULT_RUNS, *builds.PYTHON_PACKAGE), kind="long")
def jepsen_plans() -> None:
    """three fixed fault plans on real clusters: all clients, coordinators and wiped disks, corruption and power cuts"""
    builds.python_package()
    node_modules()
    fault_tools()
    inject_faults(12, 11, "--clients", "writers,readers,members,bank,committers,kafkajs,ottla")
    inject_faults(17, 28, "--faults", "group-coordinator,txn-coordinator,wipe", "--rate", 50)
    inject_faults(14, 15, "--faults", "corrupt,power", "--rate", 50)


@stage("jepsen/*", uses=FAULT_RUNS, kind="long")
def jepsen_scenarios() -> None:
    """Ottla's half of jepsen/compare: corrupt files, a wrong clock, bad disks, half-connected and lost nodes"""
    python_environment()
    fault_tools()
    nftables()
    out = CACHE / "jepsen" / "compare"
    shutil.rmtree(out, ignore_errors=True)
    run(PYTHON, ROOT / "jepsen" / "compare", "--against", "ottla", "--out", out, "--server", builds.dynamic_server())


@stage("jepsen/*", uses=(*FAULT_RUNS, "bench/*.py"), kind="long")
def soak() -> None:
    """twenty minutes of overload, and ten on busy cores without an election"""
    python_environment()
    inject_faults(1200, 5, "--overload")
    run(PYTHON, ROOT / "bench" / "failover.py", "--binary", builds.dynamic_server(), "--busy", 600)
