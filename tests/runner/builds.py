"""Builds the server and the packages under test, once per run."""

import functools
import os
import shutil
from pathlib import Path
from typing import Any

from . import options
from .commands import run
from .paths import CACHE, PYTHON, SQL, TARGET
from .prerequisites import pip_install, python_environment

# The crates and files that each package is built from, as inputs of a stage.
PYTHON_PACKAGE = ("ottla-python", "python/ottla/*", "pyproject.toml")
NODE_PACKAGE = ("ottla-node", "node/*", "package.json")


@functools.cache
def server(profile: str) -> str:
    """Returns the path of the `ottla` binary."""
    run("cargo", "build", "--locked", "--package", "ottla-server", "--profile", profile)
    return str(TARGET / ("debug" if profile == "dev" else profile) / "ottla")


# Makes a build run clippy on the workspace's own crates. A separate `cargo clippy` would process all dependencies again.
LINTING: dict[str, Any] = {"RUSTC_WORKSPACE_WRAPPER": "clippy-driver", "CLIPPY_ARGS": "-Dwarnings"}

# With the same selection, the program and the unit tests share one build of DataFusion.
SQL_TARGETS = ("--locked", "--workspace", "--tests")


@functools.cache
def sql() -> str:
    """Returns the path of `ottla-sql`. It always has the dev profile, because optimizing DataFusion takes too long."""
    run("cargo", "build", *SQL_TARGETS, "--bins", cwd=SQL, **LINTING)
    return str(Path(os.environ.get("CARGO_TARGET_DIR", SQL / "target")) / "debug" / "ottla-sql")


@functools.cache
def python_package() -> None:
    """Builds the wheel, and installs it in the tests' environment."""
    python_environment()
    wheels = CACHE / "wheels"
    shutil.rmtree(wheels, ignore_errors=True)
    run(PYTHON, "-m", "maturin", "build", "--quiet", "--profile", options.profile, "--out", wheels)
    pip_install("--no-deps", "--force-reinstall", *wheels.glob("*.whl"))


@functools.cache
def node_addon() -> None:
    run("node", "node/build.mjs", *(["--release"] if options.profile == "release" else []))


@functools.cache
def node_project() -> Path:
    """Returns a project in which the packed npm package is installed, with the test runners."""
    node_addon()
    run("node", "node/test/install.mjs", CACHE / "installed")
    return CACHE / "installed"
