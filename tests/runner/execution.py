"""Runs stages, measures them and records their passes."""

import multiprocessing
import os
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import NamedTuple

from . import commands, options, passes
from .paths import CACHE
from .stage import STAGES

BACKGROUND = ("sql-rust", "sim")


class Result(NamedTuple):
    name: str
    seconds: float
    cpu_seconds: float
    passed: int
    failure: str | None
    output: str


def execute_all(selected: list[str], hashes: dict[str, str], stops_at_failure: bool) -> list[Result]:
    """Runs these stages. `hashes` describes their inputs before the first build."""
    foreground = [name for name in selected if name not in BACKGROUND] or selected
    others = {name: hashes[name] for name in selected if name not in foreground}
    dependent = [name for name in foreground if others.keys() & STAGES[name].needs]
    results: list[Result] = []

    def execute_each(names: list[str]) -> None:
        for name in names:
            if stops_at_failure and any(it.failure for it in results):
                return
            results.append(execute(name, hashes[name]))

    background = Background(others) if others else None
    execute_each([name for name in foreground if name not in dependent])
    if background:
        results += background.wait()
    execute_each(dependent)
    return results


def execute(name: str, inputs: str) -> Result:
    print(f"\n=== {name}: {STAGES[name].run.__doc__}", flush=True)
    # With arguments, pytest may run only a part of the stage.
    is_recorded = not options.pytest_arguments
    if is_recorded:
        passes.note_start(name)
    start, cpu, passed = time.monotonic(), commands.cpu_seconds(), commands.passed_tests
    failure, output = None, ""
    try:
        STAGES[name].run()
    except commands.Failed as error:
        failure, output = str(error), error.output
    except FileNotFoundError as error:
        failure = f"{error.filename} is not installed"
    seconds = time.monotonic() - start
    if failure:
        print(f"--- {name} FAILED: {failure}", flush=True)
    elif is_recorded:
        # If a file has changed meanwhile, the stage may have tested either version.
        is_unchanged = passes.hashes([name])[name] == inputs
        passes.note_pass(name, inputs if is_unchanged else "", seconds)
    return Result(name, seconds, commands.cpu_seconds() - cpu, commands.passed_tests - passed, failure, output)


class Background:
    """Runs CPU-bound stages concurrently at a low priority, beside the stages that mostly wait for clients."""

    def __init__(self, hashes: dict[str, str]) -> None:
        names = list(hashes)
        print(f"in parallel with the other stages, with their output at the end: {', '.join(names)}", flush=True)
        self.pool = ProcessPoolExecutor(len(names), multiprocessing.get_context("fork"), initializer=os.nice, initargs=(5,))
        logs = {name: CACHE / f"{name}.log" for name in names}
        self.results = {log: self.pool.submit(self._execute, name, hashes[name], log) for name, log in logs.items()}

    @staticmethod
    def _execute(name: str, inputs: str, log: Path) -> Result:
        with log.open("wb") as file:
            os.dup2(file.fileno(), sys.stdout.fileno())
            os.dup2(file.fileno(), sys.stderr.fileno())
        return execute(name, inputs)

    def wait(self) -> list[Result]:
        results = [it.result() for it in self.results.values()]
        self.pool.shutdown()
        for log in self.results:
            print(log.read_text(errors="replace"), flush=True)
        return results
