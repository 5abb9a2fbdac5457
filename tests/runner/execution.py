"""Runs one stage and measures it."""

import multiprocessing
import os
import resource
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


def _cpu_seconds() -> float:
    """The CPU time of all child processes that have ended, and of theirs."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def execute(name: str) -> Result:
    print(f"\n=== {name}: {STAGES[name].run.__doc__}", flush=True)
    start, cpu, passed = time.monotonic(), _cpu_seconds(), commands.passed_tests
    failure, output = None, ""
    try:
        STAGES[name].run()
    except commands.Failed as error:
        failure, output = str(error), error.output
    except FileNotFoundError as error:
        failure = f"{error.filename} is not installed"
    if failure:
        print(f"--- {name} FAILED: {failure}", flush=True)
    return Result(name, time.monotonic() - start, _cpu_seconds() - cpu, commands.passed_tests - passed, failure, output)


class Background:
    """Runs a CPU-bound stage at a low priority, beside the stages that mostly wait for clients."""

    def __init__(self, name: str) -> None:
        print(f"{name} runs in parallel with the other stages; its output follows at the end", flush=True)
        self.log = CACHE / f"{name}.log"
        self.pool = ProcessPoolExecutor(1, multiprocessing.get_context("fork"))
        self.result = self.pool.submit(self._execute, name, self.log)

    @staticmethod
    def _execute(name: str, log: Path) -> Result:
        os.nice(15)
        with log.open("wb") as file:
            os.dup2(file.fileno(), sys.stdout.fileno())
            os.dup2(file.fileno(), sys.stderr.fileno())
        return execute(name)

    def wait(self) -> Result:
        result = self.result.result()
        self.pool.shutdown()
        print(self.log.read_text(errors="replace"), flush=True)
        return result
