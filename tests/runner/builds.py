"""Builds the server and the packages under test, once per run."""

import functools
import shutil

from . import options
from .commands import run
from .paths import CACHE, PYTHON, TARGET
from .prerequisites import pip_install, python_environment

# The crates and files that each package is built from, as inputs of a stage.
PYTHON_PACKAGE = ("ottla-python", "python/ottla/*", "pyproject.toml")
NODE_PACKAGE = ("ottla-node", "node/*", "package.json")


@functools.cache
def server(profile: str) -> str:
    """Returns the path of the `ottla` binary."""
    run("cargo", "build", "--locked", "--package", "ottla-server", "--profile", profile)
    return str(TARGET / ("debug" if profile == "dev" else profile) / "ottla")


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
