"""The commands in the READMEs of examples/. The stage `dotnet` runs those for .NET."""

from .. import builds, options
from ..commands import run
from ..paths import CACHE
from ..prerequisites import postgresql, programs, spark
from ..stage import stage
from .end_to_end import folder_stage, pytest

# Selecting the server too reuses the crates that the other stages have built.
ALSO = "--package ottla-server"
GUIDES = ("docs/client/*", "docs/testing.md", "docs/serializers.md")


@folder_stage("examples/*", "ottla", "ottla-c", "include/*", "Makefile", *builds.PYTHON_PACKAGE, *builds.NODE_PACKAGE, *GUIDES)
def examples() -> None:
    """the examples for Python, Node, C, C++ and Rust; the guides' snippets are excerpts of examples"""
    programs("curl", "make", "pkg-config")
    builds.python_package()
    builds.node_project()
    run("make", "install", f"PROFILE={options.profile}", f"ALSO={ALSO}", f"PREFIX={CACHE / 'c'}")
    run("cargo", "build", "--locked", "--quiet", "--package", "ottla", *ALSO.split(), "--examples")
    pytest("examples", workers=4, PKG_CONFIG_PATH=str(CACHE / "c" / "lib" / "pkgconfig"), CARGOFLAGS=ALSO)


@stage("examples/*", kind="nightly")
def jvm_examples() -> None:
    """the examples with Debezium, Flink, Spark, Spring and JUnit"""
    programs("curl")
    postgresql()
    spark()
    pytest("examples", "-k", "jvm", marked="nightly", workers=0)
