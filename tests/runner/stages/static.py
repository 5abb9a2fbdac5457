"""Checks of the source code."""

from ..changed import UNTESTED_CRATES
from ..commands import Failed, output_of, run
from ..import_cycles import find_cycle
from ..paths import CACHE, PYTHON, ROOT, TESTS
from ..prerequisites import conda_packages, node_modules, python_environment
from ..stage import stage


@stage("*.rs")
def fmt() -> None:
    """rustfmt"""
    run("cargo", "fmt", "--all", "--check")


@stage("*.py", "*.js", "*.ts", "*.mjs", "test", "bench/run", "jepsen/run", "jepsen/check", "jepsen/compare", "scripts/*", "tests/*",
       "*.pyi", "include/*", "docs/reference/*")
def lint() -> None:
    """ruff, mypy and biome on Python and JavaScript; no import cycle; the API references are current; the tests of ./test itself"""
    check_import_cycles()
    python_environment()
    node_modules()
    # Lambdas in loops are called in the same iteration here, and zip may stop at the shorter input.
    rules = ("--target-version=py311", "--select=E,F,W,B,UP", "--ignore=B023,B905,E501,UP031")
    typed_scripts = ("test", "jepsen/run", "jepsen/check", "jepsen/compare", "scripts/release", "scripts/reference")
    run(PYTHON, "-m", "ruff", "check", "--quiet", "--no-cache", "--isolated", *rules, ".", *typed_scripts, "bench/run", "scripts/fuzz")
    # Only source is type-checked: the package, and the tools that run the tests.
    folders = ("python/ottla", "python/ottla/compat", "jepsen", "jepsen/comparison", "jepsen/overload", "bench", "scripts",
               "scripts/references", "tests/runner", "tests/runner/stages")
    sources = [path for folder in folders for path in sorted((ROOT / folder).glob("*.py")) if not path.name.startswith("test_")]
    run(PYTHON, "-m", "mypy", "--config-file", TESTS / "mypy.ini", "--cache-dir", CACHE / "mypy", "--scripts-are-modules",
        *typed_scripts, TESTS / "support" / "launcher.py", *sources,
        MYPYPATH=":".join(str(ROOT / folder) for folder in ("tests", "tests/support", "python", "bench", "scripts")))
    # The examples have the same module names as some of those files.
    run(PYTHON, "-m", "mypy", "--config-file", TESTS / "mypy.ini", "--cache-dir", CACHE / "mypy-examples",
        *sorted((ROOT / "examples").glob("*/*.py")), MYPYPATH=str(ROOT / "python"))
    scripts = output_of("git", "ls-files", "*.js", "*.mjs", "*.ts").split()
    run("npx", "--no-install", "biome", "lint", "--error-on-warnings", *(ROOT / name for name in scripts), cwd=TESTS / "node")
    run(PYTHON, "-B", ROOT / "scripts" / "reference", "--check", "python", "node", "c")
    run(PYTHON, "-B", "-m", "pytest", "--quiet", TESTS / "runner")


def check_import_cycles() -> None:
    if cycle := find_cycle(ROOT / "python" / "ottla"):
        raise Failed(f"python/ottla has an import cycle: {' -> '.join(cycle)}; move the shared names to a module of their own")


@stage("*.rs", "*.toml", "*.lock", "*.spec")
def clippy() -> None:
    """clippy, including tests and each feature of the crate `ottla`; the fuzzer's lock file is current"""
    run("cargo", "clippy", "--locked", "--workspace", "--all-targets", "--", "--deny", "warnings")
    run("cargo", "tree", "--locked", "--quiet", "--depth", "0", "--manifest-path", "tests/fuzz/Cargo.toml")
    check_optional_features()


def check_optional_features() -> None:
    """The crate `ottla` compiles with each of its features alone, and then does not depend on the other parts."""
    # This selection gives all dependencies the features that `clippy` has just used, so that only `ottla` is checked again.
    # `--examples` adds those of the dev-dependencies. The language packages would turn the default features on.
    workspace = ("--workspace", *(f"--exclude=ottla-{name}" for name in ("c", "node", "python")), "--lib", "--examples")
    for features, excluded in {
        "": {"ottla-broker", "ottla-schemas", "ottla-web"},
        "ottla/schemas": {"ottla-broker", "ottla-web"},
        "ottla/broker": {"ottla-schemas", "ottla-web"},
        "ottla/web": set(),
    }.items():
        chosen = ("--locked", "--no-default-features", f"--features={features}")
        run("cargo", "clippy", "--quiet", *workspace, *chosen, "--", "--deny", "warnings")
        tree = output_of("cargo", "tree", "--package=ottla", *chosen, "--edges=normal", "--prefix=none")
        if found := excluded & set(tree.split()):
            raise Failed(f"with the features [{features}], the crate ottla depends on {', '.join(sorted(found))}; "
                         "make the dependency optional in bindings/rust/Cargo.toml")


@stage("*.rs", "*.toml")
def rustdoc() -> None:
    """the API documentation builds without warnings"""
    # `--examples` enables the features of dev-dependencies, so that cargo reuses what clippy has checked.
    run("cargo", "doc", "--locked", "--workspace", *(f"--exclude=ottla-{name}" for name in ("c", "node", "python")),
        "--lib", "--bin=ottla-kafka-replay", "--examples", "--no-deps", "--quiet", RUSTDOCFLAGS="--deny warnings")


@stage("*")
def tidy() -> None:
    """the workspace rules (layers, purity, lengths, headers, links); generated files are current; no stage rebuilds the server"""
    run("cargo", "test", "--locked", "--quiet", "--package", "ottla-tidy", "--package", "ottla-generator")
    check_shared_features()


def check_shared_features() -> None:
    """Fails if a stage enables more features in the server's dependencies than the server does.

    Cargo unifies features per invocation. One extra feature of a low-level crate would make that
    stage compile most of the broker a second time.
    """
    def crates(edges: str, *selection: str) -> set[str]:
        tree = output_of("cargo", "tree", "--locked", "--prefix=none", "--format={p} [{f}]", f"--edges={edges}", *selection)
        return {line.removesuffix(" (*)") for line in tree.splitlines()}

    server = crates("normal,build", "--package=ottla-server")
    for name, built in {
        "rust": crates("normal,build,dev", "--workspace", *(f"--exclude={name}" for name in UNTESTED_CRATES)),
        "c": crates("normal,build", "--package=ottla-c", "--package=ottla-server"),
        "python": crates("normal,build", "--package=ottla-python"),
        "node": crates("normal,build", "--package=ottla-node"),
    }.items():
        if rebuilt := sorted(server - built):
            raise Failed(f"stage {name} would build these crates again with other features: {'; '.join(rebuilt)}. "
                         "Enable the same features in server/Cargo.toml")


@stage(".github/*", kind="nightly")
def workflows() -> None:
    """actionlint on the GitHub workflows"""
    tools = CACHE / "actionlint"
    if not (tools / "bin" / "actionlint").exists():
        conda_packages(tools, "actionlint")
    run(tools / "bin" / "actionlint")
