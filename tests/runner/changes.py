"""The files that differ from an earlier commit, and the stages that they affect."""

import re
import subprocess
import sys

from .commands import output_of
from .inputs import Files, crates, tested_crates
from .paths import ROOT
from .stage import Stage

# In CI's clone, `origin/main` is the commit under test. This file therefore names the last commit
# that had landed before it. An outdated one only selects more.
BASE = ROOT / ".ci" / "base"


def _paths(*arguments: str) -> set[str]:
    return set(output_of("git", arguments[0], "-z", *arguments[1:]).split("\0")) - {""}


def all_paths() -> set[str]:
    """The files that are tracked, or new and not ignored."""
    return _paths("ls-files", "--cached", "--others", "--exclude-standard")


def _merge_base(name: str) -> str | None:
    done = subprocess.run(["git", "merge-base", "--end-of-options", "HEAD", name], cwd=ROOT, capture_output=True, text=True)
    return done.stdout.strip() if done.returncode == 0 else None


def since(commit: str) -> set[str]:
    """The files that differ from a commit, committed or not."""
    return _paths("diff", "--name-only", "--no-renames", commit) | _paths("ls-files", "--others", "--exclude-standard")


def since_base() -> set[str]:
    text = BASE.read_text(errors="replace").strip() if BASE.exists() else ""
    # A name such as HEAD would move with the change, and hide it.
    base = _merge_base(text) if re.fullmatch(r"[0-9a-f]{7,64}", text) else None
    if base is None:
        print("every file counts as changed, because .ci/base has no hash of this history; see CONTRIBUTING.md", file=sys.stderr)
        return all_paths()
    print(f"comparing with .ci/base: {output_of('git', 'log', '-1', '--format=%h of %cs, %s', base).strip()}", file=sys.stderr)
    return since(base)


def since_main() -> set[str]:
    main = _merge_base("origin/main")
    return since(main) if main else since_base()


class Change:
    def __init__(self, paths: set[str]) -> None:
        self.paths = paths
        self.files = Files(all_paths() | paths, crates())

    def concerns(self, stage: Stage) -> bool:
        """Whether the stage tests what has changed, or its own tests or module have changed."""
        return stage.module in self.paths or bool(self.paths & self.files.with_imports(self.files.of(stage.subjects)))

    def affects(self, stage: Stage) -> bool:
        """Whether the stage can notice the change."""
        return bool(self.paths & stage.files(self.files))

    def tested_crates(self) -> list[str]:
        """The crates whose tests can notice the change."""
        return [name for name in tested_crates(crates()) if self.paths & self.files.of([f"tests of {name}"])]

    def __str__(self) -> str:
        shown = sorted(self.paths)[:6]
        more = ", ..." if len(shown) < len(self.paths) else ""
        return f"changed files ({len(self.paths)}): {', '.join(shown) or 'none'}{more}"
