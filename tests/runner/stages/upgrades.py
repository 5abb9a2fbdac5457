"""The clusters and the programs of the previous release keep working."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from .. import builds, options, previous_release, public_api
from ..builds import ALSO
from ..commands import Failed, output_of, run
from ..e2e import HARNESS, slow_pytest
from ..paths import CACHE, PYTHON, ROOT, TARGET, TESTS
from ..prerequisites import iceberg_readers, kafka_jars, node_modules, programs, semver_checks
from ..stage import stage
from .sql import READERS


@stage("tests/e2e/upgrade/*", "docs/upgrading.md", uses=(*HARNESS, *builds.RELEASED_SERVER, "ottla-sql", READERS), kind="long")
def upgrade() -> None:
    """rolling upgrades from the previous release and back, with tiered topics, SQL and Iceberg; the commands continue from its files"""
    programs("openssl")
    kafka_jars()
    iceberg_readers()
    slow_pytest("upgrade", workers=2, OTTLA_SQL_BIN=builds.sql(),
                OTTLA_PREVIOUS_BIN=previous_release.server(), OTTLA_PREVIOUS_SQL_BIN=previous_release.sql())


@stage(uses=builds.PYTHON_PACKAGE, kind="long")
def old_python() -> None:
    """the previous release's Python tests, with the current wheel"""
    builds.python_package()
    with previous_release.sources() as old:
        shutil.rmtree(old / "python" / "ottla")
        run(PYTHON, "-m", "pytest", "--quiet", *options.pytest_arguments, "python/tests", cwd=old)


@stage(uses=(*builds.NODE_PACKAGE, "tests/node/*"), kind="long")
def old_node() -> None:
    """the previous release's Node tests, with the current package"""
    node_modules()
    builds.node_addon()
    with previous_release.sources() as old:
        # The tests load the package from the folder above theirs.
        (old / "node").rename(old / "old-node")
        shutil.copytree(ROOT / "node", old / "node", ignore=shutil.ignore_patterns("test"))
        shutil.copy(ROOT / "package.json", old)
        (old / "old-node" / "test").rename(old / "node" / "test")
        (old / "tests" / "node" / "node_modules").symlink_to(TESTS / "node" / "node_modules")
        run("node", "--test", *sorted((old / "node" / "test").glob("*.test.js")), cwd=old)
        run("node", "node/test/install.mjs", old / "installed", cwd=old)
        run("node", "node/test/installed.mjs", old / "installed", cwd=old)


@stage(uses=(*builds.C_LIBRARY, "ottla-server"), kind="long")
def old_c() -> None:
    """the previous release's C and C++ examples with the current headers, and its tests with its own headers and the current library"""
    programs("make", "pkg-config")
    server = Path(builds.server(options.profile)).absolute()
    run("make", "install", f"PROFILE={options.profile}", f"ALSO={ALSO}", f"PREFIX={CACHE / 'c'}")
    with previous_release.sources() as old:
        for example in sorted([*old.glob("examples/*/*.c"), *old.glob("examples/*/*.cpp")]):
            run("examples/run", example, cwd=old, PKG_CONFIG_PATH=str(CACHE / "c" / "lib" / "pkgconfig"), PATH=f"{server.parent}:{os.environ['PATH']}")
        # Its Makefile then builds nothing, and installs the current library.
        run(sys.executable, "bindings/c/tests/run.py", cwd=old, CARGO="true", CARGO_TARGET_DIR=str(TARGET.absolute()), PROFILE=options.profile)


@stage(uses=("ottla", "ottla-server"), kind="long")
def old_rust() -> None:
    """the previous release's Rust examples build with the current crate"""
    # A project of their own would compile the broker again.
    built = output_of("cargo", "build", "--locked", "--package", "ottla", *ALSO.split(), "--examples", "--message-format=json-render-diagnostics")
    libraries = {it["target"]["name"]: it["filenames"][0] for it in map(json.loads, built.splitlines())
                 if it["reason"] == "compiler-artifact" and it["target"]["kind"] == ["lib"]}
    with previous_release.sources() as old:
        rustc = ("rustc", "--edition=2024", f"-Ldependency={TARGET / 'debug' / 'deps'}", "-o", old / "program",
                 *(f"--extern={name}={path}" for name, path in libraries.items() if name in ("ottla", "serde_json", "tempfile", "tokio")))
        for source in sorted(old.glob("examples/*/*.rs")):
            run(*rustc, *(["--test"] if "#[test]" in source.read_text() else []), source)


@stage("ottla", kind="long")
def semver() -> None:
    """cargo-semver-checks finds no breaking change in the crate `ottla`, including what it exports from our other crates"""
    checker = semver_checks()
    baseline = CACHE / f"api-{previous_release.COMMIT[:8]}.json"
    if not baseline.exists():
        with previous_release.sources() as old:
            baseline.write_text(describe_api(old, old / "target"))
    current = CACHE / "api.json"
    current.write_text(describe_api(ROOT, TARGET / "api"))
    # By Cargo's rules, 0.4 may break the programs of 0.3. Ours do not allow that.
    command = (str(checker), "semver-checks", "--release-type=minor", f"--current-rustdoc={current}")
    run(*command, f"--baseline-rustdoc={baseline}")
    check_new_variant_is_found(command, current)


def check_new_variant_is_found(command: tuple[str, ...], current: Path) -> None:
    """Plants a break in `ottla::schemas::Value`, which is exported through two crates."""
    api = json.loads(current.read_text())
    (key,) = (key for key, it in api["paths"].items() if it["path"] == ["ottla_schemas", "value", "Value"])
    api["index"][key]["inner"]["enum"]["variants"].pop()
    planted = CACHE / "api-planted.json"
    planted.write_text(json.dumps(api))
    done = subprocess.run([*command, f"--baseline-rustdoc={planted}"], capture_output=True, text=True)
    if "enum_variant_added" not in done.stdout:
        raise Failed("cargo-semver-checks misses a new variant; check public_api.py against rustdoc's format", done.stdout + done.stderr)


def describe_api(root: Path, target: Path) -> str:
    """Returns rustdoc's JSON for the crate `ottla` in a tree."""
    manifest = ("--locked", "--manifest-path", str(root / "Cargo.toml"))
    tree = output_of("cargo", "tree", *manifest, "--package=ottla", "--edges=normal", "--prefix=none")
    packages = sorted({line.split()[0] for line in tree.splitlines() if line.startswith("ottla")})
    # cargo-semver-checks gets the JSON from a stable compiler with the same flags.
    run("cargo", "doc", *manifest, "--quiet", "--lib", "--no-deps", "--target-dir", target, *(f"--package={it}" for it in packages), RUSTC_BOOTSTRAP="1",
        RUSTDOCFLAGS="-Zunstable-options --output-format=json --document-private-items --document-hidden-items --cap-lints=allow")
    names = [it.replace("-", "_") for it in packages]
    crates = {name: json.loads((target / "doc" / f"{name}.json").read_text()) for name in names}
    return json.dumps(public_api.join(crates, "ottla"))
