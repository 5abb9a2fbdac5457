"""Runs a folder of tests/e2e/ with pytest, for the stages that test real nodes."""

from collections.abc import Callable
from typing import Any

from . import builds, options
from .commands import run
from .paths import CACHE, PYTHON, ROOT, SKIPPED, TESTS
from .prerequisites import python_environment
from .stage import Function, stage

E2E = TESTS / "e2e"
# The broker, without the tools that share its binary.
NODE = ("ottla-runtime", "server/Cargo.toml", "server/src/*")
# The inputs of every such stage. Modules that it imports from other folders are found automatically.
HARNESS = ("ottla-server", "tests/support/*", "tests/e2e/conftest.py", "tests/pytest.ini", "tests/requirements.txt",
           "tests/java/*", "tests/node/*", "tests/vectors/*")
COMMAND_REFERENCE = ("docs/reference/cli.md", "scripts/reference*")


def folder_stage(*subjects: str, uses: tuple[str, ...] = (), **more: Any) -> Callable[[Function], Function]:
    """Registers the stage for the folder of the same name."""
    def register(function: Function) -> Function:
        own_tests = (f"tests/e2e/{function.__name__}/*", "tests/e2e/conftest.py")
        return stage(*own_tests, *subjects, uses=(*HARNESS, *uses), **more)(function)
    return register


def pytest(folder: str, *arguments: str, marked: str = "not nightly", workers: int = 3, **environment: Any) -> None:
    """The tests mostly wait for other processes, so there are more workers than cores."""
    python_environment()
    if "OTTLA_BIN" not in environment:
        environment["OTTLA_BIN"] = builds.server(options.profile)
    run(PYTHON, "-m", "pytest", "--quiet", f"--numprocesses={workers}", "--dist=worksteal", "--durations=3", "-m", marked,
        *arguments, *options.pytest_arguments, E2E / folder, OTTLA_SKIPPED=str(SKIPPED), **environment)


def slow_pytest(folder: str, *arguments: str, **more: Any) -> None:
    """Runs the tests that are marked `nightly`, on the distributed binary."""
    pytest(folder, *arguments, marked="nightly", OTTLA_BIN=builds.optimized_server(), **more)


def count_api_versions(name: str) -> dict[str, Any]:
    """The environment in which the brokers record API versions for `compatibility`. A partial run records none."""
    if options.pytest_arguments:
        return {}
    file = CACHE / "cells" / name
    file.parent.mkdir(exist_ok=True)
    file.write_text("")
    return {"OTTLA_CELLS": str(file)}


def check_command_reference(**environment: Any) -> None:
    """docs/reference/cli.md matches the help texts. Its part about `ottla sql` is checked only with OTTLA_SQL_BIN."""
    run(PYTHON, "-B", ROOT / "scripts" / "reference", "--check", "cli", OTTLA_BIN=builds.server(options.profile), **environment)
