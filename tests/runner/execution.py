"""Runs one stage and measures it."""

import multiprocessing
import os
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import NamedTuple

from . import commands
from .paths import CACHE
from .stage import STAGES


class Result(NamedTuple):
    name: str
    seconds: float
    cpu_seconds: float
    passed: int
    failure: str | None
    output: str


def execute(name: str) -> Result:
    print(f"\n=== {name}: {STAGES[name].run.__doc__}", flush=True)
    start, cpu, passed = time.monotonic(), commands.cpu_seconds(), commands.passed_tests
    failure, output = None, ""
    try:
        STAGES[name].run()
    except commands.Failed as error:
        failure, output = str(error), error.output
    except FileNotFoundError as error:
        failure = f"{error.filename} is not installed"
    if failure:
        print(f"--- {name} FAILED: {failure}", flush=True)
    return Result(name, time.monotonic() - start, commands.cpu_seconds() - cpu, commands.passed_tests - passed, failure, output)


class Background:
    """Runs CPU-bound stages concurrently at a low priority, beside the stages that mostly wait for clients."""

    def __init__(self, names: list[str]) -> None:
        print(f"in parallel with the other stages, with their output at the end: {', '.join(names)}", flush=True)
        self.pool = ProcessPoolExecutor(len(names), multiprocessing.get_context("fork"), initializer=os.nice, initargs=(5,))
        logs = {name: CACHE / f"{name}.log" for name in names}
        self.results = {log: self.pool.submit(self._execute, name, log) for name, log in logs.items()}

    @staticmethod
    def _execute(name: str, log: Path) -> Result:
        with log.open("wb") as file:
            os.dup2(file.fileno(), sys.stdout.fileno())
            os.dup2(file.fileno(), sys.stderr.fileno())
        return execute(name)

    def wait(self) -> list[Result]:
        results = [it.result() for it in self.results.values()]
        self.pool.shutdown()
        for log in self.results:
            print(log.read_text(errors="replace"), flush=True)
        return results
