"""The command line of `./test`. The exit code is 1 if a stage fails, and 2 for a usage error."""

import argparse
import json
import math
import os
import sys
import time

from . import builds, changes, options, passes, search, stages  # noqa: F401
from .commands import Failed
from .execution import execute_all
from .paths import CACHE, SKIPPED
from .report import report
from .rotation import BUDGET_MINUTES, Rotation
from .searches import SEARCHES
from .stage import STAGES, Kind, names

COMMANDS = {
    "quick": "the storage and consensus tests, and two clients against a real broker",
    "changed": "all stages that your changes since origin/main can affect, or without that, since .ci/base",
    "all": "the static and default stages; this is the default",
    "ci": f"the stages that test the changes since .ci/base; then others in turn, until {BUDGET_MINUTES} minutes have passed",
    "release": "also the long stages; skips the default and long ones that have passed with the same inputs; may be followed by stages",
    "nightly": "the same as `release`",
    "search": f"new seeds, fault plans and fuzzing for --minutes; may be followed by {', '.join(SEARCHES)}",
}
HEADINGS: dict[Kind, str] = {
    "static": "static stages",
    "default": "default stages",
    "quick": "stages of `./test quick`, which needs only Rust and Python",
    "long": "long stages, which `./test release` adds",
}


def describe_stages() -> str:
    sections = {"commands": COMMANDS}
    for kind, heading in HEADINGS.items():
        sections[heading] = {name: str(STAGES[name].run.__doc__) for name in names(kind)}
    return "\n".join(f"{heading}:\n" + "".join(f"  {name:<17} {text}\n" for name, text in rows.items())
                     for heading, rows in sections.items())


def parse(words: list[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="./test", description="Runs Ottla's tests. Arguments after -- go to pytest: ./test crash -- -k kill_9",
        formatter_class=argparse.RawDescriptionHelpFormatter, epilog=describe_stages())
    parser.add_argument("stages", nargs="*", metavar="NAME", help="commands or stages")
    parser.add_argument("--debug", action="store_true", help="test the debug build, which compiles faster and runs much more slowly")
    parser.add_argument("--one-build", action="store_true",
                        help="like --debug, and clippy runs inside that build, so that each crate is compiled once; CI uses this")
    parser.add_argument("--stop", action="store_true", help="start no further stage after a failure; those in the background finish")
    parser.add_argument("--list", action="store_true", help="print the selected stages as JSON, and run nothing; with `ci`, the required ones")
    parser.add_argument("--minutes", type=float, metavar="N", help="the duration of `search`, without its builds")
    if "--" in words:
        options.pytest_arguments = words[words.index("--") + 1:]
        words = words[:words.index("--")]
    arguments = parser.parse_intermixed_args(words)
    arguments.stages = ["release" if it == "nightly" else it for it in arguments.stages or ["all"]]
    if mistake := find_mistake(arguments):
        parser.error(mistake)
    return arguments


def find_mistake(arguments: argparse.Namespace) -> str | None:
    first, *others = arguments.stages
    if first == "search":
        if arguments.minutes is None or not 0 < arguments.minutes < math.inf:
            return "search needs a positive duration, such as --minutes 30"
        if arguments.list or arguments.stop or options.pytest_arguments:
            return "search takes neither --list, --stop nor arguments for pytest"
        unknown = [it for it in others if it not in SEARCHES]
        return f"unknown search {unknown[0]}; choose from {', '.join(SEARCHES)}" if unknown else None
    if arguments.minutes is not None:
        return "--minutes applies only to `./test search`"
    for name in arguments.stages:
        if name not in (*STAGES, *COMMANDS):
            return f"unknown stage {name}; choose from {', '.join([*COMMANDS, *STAGES])}"
        if name in ("ci", "search") and others:
            return f"{name} cannot be combined with other stages"
    if "release" in arguments.stages and not all(name in STAGES for name in others):
        return "release must come first, and only stages can follow it"
    if first in ("ci", "release") and not others and options.pytest_arguments:
        return f"{first} runs complete stages; name a stage to pass arguments to pytest"
    if first == "release" and (arguments.debug or arguments.one_build):
        return "release chooses its own builds; omit --debug and --one-build"
    return None


def expand(name: str) -> list[str]:
    match name:
        case "all":
            return names("static", "default")
        case "quick":
            return names("quick")
        case "release":
            return names("static", "default", "long")
        case "changed":
            return affected_stages(changes.Change(changes.since_main()))
    return [name]


def affected_stages(change: changes.Change) -> list[str]:
    options.crates = change.tested_crates()
    selected = [name for name in names("static", "default") if change.affects(STAGES[name])]
    print(f"{change}\naffected crates: {', '.join(options.crates) or 'none'}\naffected stages: {', '.join(selected) or 'none'}", file=sys.stderr)
    if long := [name for name in names("long") if change.concerns(STAGES[name])]:
        print(f"also affected, but not run: {', '.join(long)}", file=sys.stderr)
    return selected


def run_ci(arguments: argparse.Namespace) -> bool:
    start = time.monotonic()
    change = changes.Change(changes.since_base())
    # The tests of the other crates have passed with these sources at the base.
    options.crates = [] if passes.read("rust").is_failing else change.tested_crates()
    hashes = passes.hashes(names("static", "quick", "default"))
    rotation = Rotation(change, hashes, {name: passes.read(name) for name in hashes})
    required = rotation.take_required()
    if arguments.list:
        print(json.dumps(required))
        return True
    print(f"{change}\nrequired: {', '.join(required)}\nin rotation: {', '.join(rotation.waiting) or 'none'}", flush=True)
    results = execute_all(required, hashes, arguments.stop)
    while not any(it.failure for it in results) and (taken := rotation.take_next((time.monotonic() - start) / 60)):
        results += execute_all(taken, hashes, arguments.stop)
    done = {*rotation.remembered, *(it.name for it in results)}
    report(results, rotation.remembered, [name for name in hashes if name not in done], (time.monotonic() - start) / 60)
    return not any(it.failure for it in results)


def run_stages(arguments: argparse.Namespace) -> bool:
    start = time.monotonic()
    first, *others = arguments.stages
    is_release = first == "release"
    words = others if is_release and others else arguments.stages
    selected = list(dict.fromkeys(name for word in words for name in expand(word)))
    if arguments.list:
        print(json.dumps(selected))
        return True
    hashes = passes.hashes(selected)
    resumable = names("default", "long") if is_release and not options.pytest_arguments else []
    remembered = [name for name in selected if name in resumable and passes.read(name).inputs == hashes[name]]
    results = execute_all([name for name in selected if name not in remembered], hashes, arguments.stop)
    done = {*remembered, *(it.name for it in results)}
    report(results, remembered, [name for name in selected if name not in done], (time.monotonic() - start) / 60)
    return not any(it.failure for it in results)


def main() -> None:
    arguments = parse(sys.argv[1:])
    command = arguments.stages[0]
    is_debug = arguments.debug or arguments.one_build
    # A release optimizes only its artifacts, which the long stages test.
    options.profile = "dev" if is_debug or command == "release" else "release"
    options.uses_artifacts = not is_debug
    options.lints_in_builds = arguments.one_build
    if options.lints_in_builds:
        # The tests that run cargo themselves inherit it too, and so reuse the same build.
        os.environ.update(builds.LINTING)
    # Many containers set it. Each of the tests' Python processes would then compile its modules, for seconds.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    try:
        if not arguments.list:
            CACHE.mkdir(exist_ok=True)
            SKIPPED.unlink(missing_ok=True)
        if command == "search":
            has_passed = search.search(arguments.stages[1:], arguments.minutes)
        else:
            has_passed = run_ci(arguments) if command == "ci" else run_stages(arguments)
    except KeyboardInterrupt:
        print("\n./test: interrupted", file=sys.stderr)
        sys.exit(130)
    except (Failed, OSError) as error:
        sys.exit(f"./test: {error}")
    sys.exit(0 if has_passed else 1)
