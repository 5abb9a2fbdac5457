"""`./test ci`, `./test release` and .ci/run, in a small repository whose stages only check a file."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from runner.paths import ROOT

STAGES = '''
import os
from pathlib import Path

from .. import inputs, passes
from ..commands import Failed
from ..stage import stage

inputs.WORKSPACES = ()
passes.TOOLS = ()


def define(name, **options):
    def check():
        with open(os.environ["RAN"], "a") as ran:
            ran.write(name + "\\n")
        text = Path(name).read_text() + Path("shared").read_text()
        if "edit" in text:
            Path(name).write_text("changed while it ran")
        if "broken" in text or os.environ.get("FAILING") == name:
            raise Failed("it is broken")
    check.__name__ = name
    check.__module__ = "runner.stages.table"
    stage(name, uses=("shared",), **options)(check)


define("style", kind="static")
define("smoke", kind="quick")
define("rust")
define("sim")
define("first")
define("second", needs=("sim",))
define("slow", kind="long")
'''
DEFAULT = {"rust", "sim", "first", "second"}
ALWAYS = {"style", "smoke"}


class Project:
    def __init__(self, folder: Path) -> None:
        self.root = folder / "source tree"
        self.ran = folder / "ran"
        self.copy = folder / "cache" / "ottla-ci" / "checkout"
        # A version manager's `python3` would take longer to start than a run takes.
        path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
        self.environment = {**os.environ, "PATH": path, "RAN": str(self.ran), "XDG_CACHE_HOME": str(folder / "cache")}
        runner = self.root / "tests" / "runner"
        shutil.copytree(ROOT / "tests" / "runner", runner, ignore=shutil.ignore_patterns("stages", "test_*", "__pycache__"))
        (runner / "stages").mkdir()
        (runner / "stages" / "__init__.py").write_text("from . import table\n")
        (runner / "stages" / "table.py").write_text(STAGES)
        (runner / "stages" / "rust.py").write_text("cargo_test = None\n")
        (self.root / ".ci").mkdir()
        for name in ("test", ".ci/run", ".gitignore", "tests/pytest.ini"):
            shutil.copy(ROOT / name, self.root / name)
        for name in (*DEFAULT, *ALWAYS, "slow", "shared"):
            self.write(name, "")
        self.git("init", "--quiet")
        self.land()

    def git(self, *arguments: str) -> str:
        command = ["git", "-c", "user.name=test", "-c", "user.email=", "-c", "commit.gpgsign=false", *arguments]
        return subprocess.run(command, cwd=self.root, check=True, stdout=subprocess.PIPE, text=True).stdout

    def write(self, name: str, text: str) -> None:
        (self.root / name).write_text(text)

    def land(self) -> None:
        self.git("add", "--all")
        self.git("commit", "--quiet", "--message=change")
        self.write(".ci/base", self.git("rev-parse", "HEAD"))

    def run(self, *command: str, code: int = 0, **environment: str) -> set[str]:
        """Returns the stages that ran."""
        self.ran.write_text("")
        done = subprocess.run(command, cwd=self.root, env={**self.environment, **environment}, stdout=subprocess.PIPE,
                              stderr=subprocess.STDOUT, text=True)
        self.output = done.stdout
        assert done.returncode == code, done.stdout
        return set(self.ran.read_text().split())

    def record(self, name: str, **fields: object) -> None:
        file = self.root / ".cache" / "passes" / name
        file.write_text(json.dumps(json.loads(file.read_text()) | fields))


@pytest.fixture
def project(tmp_path):
    return Project(tmp_path)


def test_ci_repeats_only_the_stages_whose_inputs_have_changed(project):
    assert project.run("./test", "ci") == ALWAYS | DEFAULT
    assert project.run("./test", "ci") == ALWAYS
    project.write("first", "new")
    assert project.run("./test", "ci") == ALWAYS | {"first"}
    assert project.run("./test", "ci", OTTLA_TEST_BROKER="apache") == ALWAYS | DEFAULT
    assert project.run("./test", "all") == DEFAULT | {"style"}


def test_ci_leaves_out_only_what_does_not_test_the_change(project):
    project.run("./test", "ci")
    for name in DEFAULT:
        project.record(name, seconds=3600)
    project.write("shared", "new")
    project.write("second", "new")
    assert project.run("./test", "ci") == ALWAYS | {"second", "sim"}
    assert "left out: rust, first\n" in project.output

    project.write("shared", "newer")
    project.write(".ci/base", "HEAD")
    assert project.run("./test", "ci") == ALWAYS | DEFAULT


def test_rotation_starts_with_the_least_recently_passed(project):
    project.run("./test", "ci")
    for passed_at, name in enumerate(["first", "second", "sim", "rust"]):
        project.record(name, passed_at=passed_at)
    project.write("shared", "new")
    project.run("./test", "ci")
    assert project.ran.read_text().split() == ["style", "smoke", "first", "sim", "second", "rust"]


def test_failed_stage_cannot_be_left_out_of_the_next_run(project):
    project.run("./test", "ci")
    project.run("./test", "first", code=1, FAILING="first")
    project.record("first", seconds=3600)
    assert project.run("./test", "ci", code=1, FAILING="first") == ALWAYS | {"first"}


def test_release_continues_where_it_stopped(project):
    project.write("first", "broken")
    assert project.run("./test", "release", "--stop", code=1) == {"style", "rust", "sim", "first"}
    project.write("first", "fixed")
    assert project.run("./test", "nightly") == {"style", "first", "second", "slow"}
    assert project.run("./test", "release") == {"style"}


def test_release_counts_the_passes_of_its_parts(project):
    assert project.run("./test", "release", "first", "slow") == {"first", "slow"}
    assert project.run("./test", "release", "first", "rust") == {"rust"}
    assert project.run("./test", "release", "slow", "--", "-k", "one") == {"slow"}
    assert project.run("./test", "release") == {"style", "sim", "second"}


def test_pass_counts_only_after_those_of_the_stages_that_it_needs(project):
    project.run("./test", "--debug", "second", "first")
    assert project.run("./test", "release") == {"style", "rust", "sim", "second", "slow"}


def test_uncertain_or_partial_pass_is_not_remembered(project):
    project.run("./test", "--debug", "first", "--", "-k", "one")
    project.write("second", "edit")
    project.run("./test", "--debug", "sim", "second", "rust")
    project.write("second", "edit")
    (project.root / ".cache" / "passes" / "rust").write_text("{")
    assert project.run("./test", "release") >= {"first", "second", "rust"}


def test_ci_run_tests_the_working_tree_and_leaves_it_alone(project):
    assert project.run("bash", ".ci/run") == ALWAYS | DEFAULT
    project.write("first", "broken")
    before = project.git("status", "--porcelain", "--ignored"), project.git("count-objects")
    assert project.run("bash", ".ci/run", code=1) == ALWAYS | {"first"}
    assert (project.git("status", "--porcelain", "--ignored"), project.git("count-objects")) == before


def test_corrupt_copy_is_renewed_and_spares_a_repository_around_it(project, tmp_path):
    project.run("bash", ".ci/run")
    project.git("init", "--quiet", str(tmp_path))
    (project.copy / ".git" / "HEAD").write_text("")
    before = sorted(tmp_path.iterdir())
    assert project.run("bash", ".ci/run") == ALWAYS
    assert sorted(tmp_path.iterdir()) == before


def test_new_clone_reuses_the_builds_and_nothing_else(project, tmp_path):
    project.write("removed", "")
    project.run("bash", ".ci/run")
    for name in ("target/built", ".cache/downloaded", ".cache/c/installed", "stray", "node/old.node", ".git/index.lock"):
        (project.copy / name).parent.mkdir(exist_ok=True)
        (project.copy / name).touch()
    modified = (project.copy / "shared").stat().st_mtime_ns

    (project.root / "removed").unlink()
    project.land()
    project.git("clone", "--quiet", "--depth=1", project.root.as_uri(), str(tmp_path / "clone"))
    project.root = tmp_path / "clone"
    assert project.run("bash", ".ci/run") == ALWAYS
    assert (project.copy / "shared").stat().st_mtime_ns == modified
    assert all((project.copy / name).exists() for name in ("target/built", ".cache/downloaded"))
    assert not any((project.copy / name).exists() for name in (".cache/c", "stray", "node/old.node", "removed"))
