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

BUILDS = ("target", "sim/target", "sql/target", "tests/codec-comparison/target", "tests/fuzz/target", "tests/network/target")
DOWNLOADS = (".cache", "tests/browser/node_modules", "tests/node/node_modules")
# Our own packages and results among the downloads. A test must not find those of another commit.
PRODUCTS = ("venv/lib/*/site-packages/ottla*", "venv/bin/ottla", "c", "installed/node_modules/ottla", "failed-seeds", "jepsen")
# Cargo never deletes the builds of earlier compilers and dependencies.
MAX_BUILD_GIB = 40
IDENTITY = ("-c", "user.name=The Ottla authors", "-c", "user.email=")


def git(directory: Path, *arguments: object) -> str:
    # Within a hook, these variables would name the user's own repository.
    environment = {name: value for name, value in os.environ.items() if name not in ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")}
    command = ["git", "-C", str(directory), *map(str, arguments)]
    return subprocess.run(command, env=environment, stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def snapshot(source: Path, folder: Path) -> str:
    """Returns a commit with the working tree of `source`, in a new repository that shares its objects."""
    shutil.rmtree(folder, ignore_errors=True)
    git(source, "clone", "--quiet", "--shared", "--no-checkout", source, folder)
    in_source = (f"--git-dir={folder / '.git'}", f"--work-tree={source}")
    head = git(source, "rev-parse", "HEAD")
    git(source, *in_source, "read-tree", head)
    git(source, *in_source, "add", "--all")
    tree = git(folder, "write-tree")
    if tree != git(folder, "rev-parse", f"{head}^{{tree}}"):
        head = git(folder, *IDENTITY, "commit-tree", "--no-gpg-sign", "-p", head, "-m", "Uncommitted changes", tree)
    git(folder, "update-ref", "refs/heads/snapshot", head)
    return head


def update(copy: Path, source: Path) -> None:
    """Gives `copy` the files of `source`, including its uncommitted changes."""
    scratch = copy.with_name("snapshot")
    commit = snapshot(source, scratch)
    copy.mkdir(exist_ok=True)
    git(copy, "init", "--quiet")
    # A run that was killed can leave these, and no other run is in progress.
    for lock in (copy / ".git").glob("*.lock"):
        lock.unlink()
    git(copy, "fetch", "--quiet", "--no-tags", "--update-shallow", scratch, "snapshot")
    shutil.rmtree(scratch)
    git(copy, "checkout", "--quiet", "--force", "-B", "main", commit)
    git(copy, "clean", "--quiet", "-ffdx", *(f"--exclude=/{it}" for it in (*BUILDS, *DOWNLOADS)))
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
        except subprocess.CalledProcessError as error:
            sys.exit(f".ci/run: cannot copy {ROOT}: {error} If the copy is corrupt, delete {home}.")
        limit_builds(copy)
        # A shared target directory would mix the builds of both trees.
        os.environ.pop("CARGO_TARGET_DIR", None)
        os.chdir(copy)
        # The run holds the lock until it ends. Its commands do not inherit it.
        os.set_inheritable(lock.fileno(), True)
        os.execv(sys.executable, [sys.executable, "test", *sys.argv[1:]])


if __name__ == "__main__":
    main()
