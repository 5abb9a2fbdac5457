"""Runs `./test` in a lasting copy of the working tree, for .ci/run.

CI starts from a new clone, in which Cargo would build everything again. In the copy, unchanged files
keep their times, and builds and downloads stay. Everything else that Git does not track is removed.
"""

import fcntl
import os
import shutil
import subprocess
import sys
from pathlib import Path

from .paths import ROOT

BUILDS = ("target", "sim/target", "sql/target", "tests/codec-comparison/target", "tests/fuzz/target", "tests/network/target",
          "tests/repair-model/target")
DOWNLOADS = (".cache", "tests/browser/node_modules", "tests/node/node_modules")
# Our own packages and results among the downloads. A test must not find those of another commit.
PRODUCTS = ("venv/lib/*/site-packages/ottla*", "venv/bin/ottla", "c", "installed", "failed-seeds", "jepsen")
# Cargo never deletes the builds of earlier compilers and dependencies.
MAX_BUILD_GIB = 40
IDENTITY = ("-c", "user.name=The Ottla authors", "-c", "user.email=")


def git(*arguments: object, stdin: bytes = b"") -> bytes:
    # Within a hook, these variables would name the user's own repository.
    environment = {name: value for name, value in os.environ.items() if name not in ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")}
    return subprocess.run(["git", *map(str, arguments)], env=environment, input=stdin, stdout=subprocess.PIPE, check=True).stdout


def snapshot(source: Path, repository: Path) -> None:
    """Makes a new repository whose branch `main` has the history and the working tree of `source`."""
    if repository.exists():
        shutil.rmtree(repository)
    git("clone", "--quiet", "--bare", source, repository)
    inside = ("-C", source, f"--git-dir={repository}", f"--work-tree={source}")
    git(*inside, "config", "core.bare", "false")
    listed = git("-C", source, "ls-files", "-z", "--cached", "--others", "--exclude-standard").split(b"\0")
    paths = [it for it in listed if (path := source / os.fsdecode(it)).is_file() or path.is_symlink()]
    git(*inside, "update-index", "--add", "-z", "--stdin", stdin=b"\0".join(paths))
    tree = git(*inside, "write-tree").decode().strip()
    commit, committed_tree = git("-C", source, "rev-parse", "HEAD", "HEAD^{tree}").decode().split()
    if tree != committed_tree:
        commit = git(*inside, *IDENTITY, "commit-tree", "--no-gpg-sign", "-p", commit, "-m", "Uncommitted changes", tree).decode().strip()
    git(*inside, "update-ref", "refs/heads/main", commit)
    git(*inside, "symbolic-ref", "HEAD", "refs/heads/main")


def update(copy: Path, source: Path) -> None:
    """Gives `copy` the files of `source`, including its uncommitted changes."""
    snapshot(source, copy / ".git")
    # Git must never search for a repository, because it could find one around the cache.
    inside = ("-C", copy, f"--git-dir={copy / '.git'}", f"--work-tree={copy}")
    # This compares the contents, so that the next command rewrites only the files that differ.
    git(*inside, "reset", "--quiet", "--refresh")
    git(*inside, "reset", "--quiet", "--hard")
    git(*inside, "clean", "--quiet", "-ffdx", *(f"--exclude=/{it}" for it in (*BUILDS, *DOWNLOADS)))
    for product in [path for pattern in PRODUCTS for path in (copy / ".cache").glob(pattern)]:
        if product.is_dir() and not product.is_symlink():
            shutil.rmtree(product)
        else:
            product.unlink()


def limit_builds(copy: Path) -> None:
    builds = [copy / it for it in BUILDS if (copy / it).exists()]
    if not builds:
        return
    sizes = subprocess.run(["du", "-skc", *builds], stdout=subprocess.PIPE, text=True, check=True).stdout
    gib = int(sizes.splitlines()[-1].split()[0]) >> 20
    if gib >= MAX_BUILD_GIB:
        print(f"the builds have grown to {gib} GiB; deleting them", flush=True)
        for build in builds:
            shutil.rmtree(build)
        # Their artifacts were among the builds.
        for record in (copy / ".cache" / "passes").glob("release-*"):
            record.unlink()


def main() -> None:
    home = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").absolute() / "ottla-ci"
    copy = home / "checkout"
    if home.resolve().is_relative_to(ROOT) or ROOT.is_relative_to(home.resolve()):
        sys.exit(f".ci/run: its cache {home} overlaps this checkout; set XDG_CACHE_HOME to another directory")
    home.mkdir(parents=True, exist_ok=True)
    with (home / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            print(f"waiting for another run in {home}", flush=True)
            fcntl.flock(lock, fcntl.LOCK_EX)
        print(f"testing a copy in {copy}, which keeps the builds and downloads", flush=True)
        try:
            update(copy, ROOT)
        except (subprocess.CalledProcessError, OSError) as error:
            sys.exit(f".ci/run: cannot copy {ROOT} to {copy}: {error}")
        limit_builds(copy)
        # A shared target directory would mix the builds of both trees.
        os.environ.pop("CARGO_TARGET_DIR", None)
        os.chdir(copy)
        # The run holds the lock until it ends. Its commands do not inherit it.
        os.set_inheritable(lock.fileno(), True)
        os.execv(sys.executable, [sys.executable, "test", *sys.argv[1:]])


if __name__ == "__main__":
    main()
