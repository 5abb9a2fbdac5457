"""The command line of `./test`. The exit code is 1 if a stage fails, and 2 for a usage error."""

import argparse
import json
import os
import sys
import time

from . import builds, changed, options, stages  # noqa: F401
from .execution import Background, Result, execute
from .paths import CACHE, SKIPPED
from .report import report
from .stage import STAGES, Kind, names

GROUPS = {"quick": names("quick"), "nightly": names("nightly")}
BACKGROUND = ("sql-rust", "sim")
HEADINGS: dict[Kind, str] = {
    "default": "default stages, which CI runs",
    "quick": "stages of `./test quick`, which needs only Rust and Python",
    "nightly": "stages of `./test nightly`, up to 30 minutes each",
}


def affected_stages() -> list[str]:
    """Selects the default stages and the crates that the changes since main can affect."""
    change = changed.Change(changed.files(), changed.crates())
    options.crates = changed.tested_crates(change.tested())
    selected = [name for name in names("default") if change.noticed_by(STAGES[name].inputs) and (name != "rust" or options.crates)]
    print(f"{len(change.paths)} files differ from main: {', '.join(change.paths[:6])}{' ..' * (len(change.paths) > 6)}")
    print(f"affected crates: {', '.join(options.crates) or 'none'}\naffected stages: {', '.join(selected) or 'none'}")
    if nightly := [name for name in names("nightly") if change.noticed_by(STAGES[name].inputs) and STAGES[name].inputs]:
        print(f"also affected, but not run: {', '.join(nightly)}")
    return selected


def parse(words: list[str]) -> argparse.Namespace:
    sections = (f"{heading}:\n" + "".join(f"  {name:<17} {STAGES[name].run.__doc__}\n" for name in names(kind))
                for kind, heading in HEADINGS.items())
    parser = argparse.ArgumentParser(
        prog="./test", description="Runs Ottla's tests. Arguments after -- go to pytest: ./test crash -- -k kill_9",
        formatter_class=argparse.RawDescriptionHelpFormatter, epilog="\n".join(sections))
    parser.add_argument("stages", nargs="*", metavar="STAGE",
                        help="a stage, `quick`, `nightly`, or `changed` for the stages that your changes since main can affect")
    parser.add_argument("--debug", action="store_true", help="test the debug build, which compiles faster and runs much more slowly")
    parser.add_argument("--one-build", action="store_true",
                        help="like --debug, and clippy runs inside that build, so that each crate is compiled once; CI uses this")
    parser.add_argument("--stop", action="store_true", help="stop at the first stage that fails")
    parser.add_argument("--list", action="store_true", help="print the selected stages as JSON, and run nothing")
    if "--" in words:
        options.pytest_arguments = words[words.index("--") + 1:]
        words = words[:words.index("--")]
    arguments = parser.parse_intermixed_args(words)
    for name in arguments.stages:
        if name not in (*STAGES, *GROUPS, "changed"):
            parser.error(f"unknown stage {name}; choose from {', '.join([*STAGES, *GROUPS, 'changed'])}")
    return arguments


def main() -> None:
    arguments = parse(sys.argv[1:])
    options.profile = "dev" if arguments.debug or arguments.one_build else "release"
    options.lints_in_builds = arguments.one_build
    if options.lints_in_builds:
        # The tests that run cargo themselves inherit it too, and so reuse the same build.
        os.environ.update(builds.LINTING)
    expanded = (affected_stages() if name == "changed" else GROUPS.get(name, [name]) for name in arguments.stages)
    selected = list(dict.fromkeys(name for group in expanded for name in group)) if arguments.stages else names("default")
    if arguments.list:
        return print(json.dumps(selected))
    # Many containers set it. Each of the tests' Python processes would then compile its modules, for seconds.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    CACHE.mkdir(exist_ok=True)
    SKIPPED.unlink(missing_ok=True)
    start, results = time.monotonic(), list[Result]()
    foreground = [name for name in selected if name not in BACKGROUND] or selected
    others = [name for name in BACKGROUND if name in selected and name not in foreground]
    background = Background(others) if others else None
    for name in foreground:
        results.append(execute(name))
        if results[-1].failure and arguments.stop:
            break
    if background:
        results += background.wait()
    report(results, (time.monotonic() - start) / 60)
    sys.exit(any(result.failure for result in results))
