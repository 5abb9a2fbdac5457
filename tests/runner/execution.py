"""Runs stages, measures them and records their passes."""

import multiprocessing
import os
import sys
import time
from multiprocessing.connection import Connection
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
    # Some long stages have time limits, so they do not share the cores with compilers.
    dependent = [name for name in foreground if others.keys() & STAGES[name].needs or STAGES[name].kind == "long"]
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
        passes.note_pass(name, inputs if is_conclusive(name, inputs) else "", seconds)
    return Result(name, seconds, commands.cpu_seconds() - cpu, commands.passed_tests - passed, failure, output)


def is_conclusive(name: str, inputs: str) -> bool:
    """Whether a pass speaks for these inputs."""
    needs = STAGES[name].needs
    current = passes.hashes([name, *needs])
    if current[name] != inputs:
        # A file has changed meanwhile, so the stage may have tested either version.
        return False
    # Otherwise it may have continued from the records of other sources.
    return all(passes.read(need).inputs == current[need] for need in needs)


class Background:
    """Runs CPU-bound stages concurrently at a low priority, beside the stages that mostly wait for clients."""

    def __init__(self, hashes: dict[str, str]) -> None:
        print(f"in parallel with the other stages, with their output at the end: {', '.join(hashes)}", flush=True)
        self.results: dict[str, Connection] = {}
        for name, inputs in hashes.items():
            self.results[name], sender = multiprocessing.Pipe(duplex=False)
            # Unlike a pool's worker, this process ends with its stage even if the runner is killed.
            multiprocessing.get_context("fork").Process(target=self._execute, args=(name, inputs, sender)).start()
            sender.close()

    @staticmethod
    def _execute(name: str, inputs: str, sender: Connection) -> None:
        os.nice(5)
        with (CACHE / f"{name}.log").open("wb") as file:
            os.dup2(file.fileno(), sys.stdout.fileno())
            os.dup2(file.fileno(), sys.stderr.fileno())
        result = execute(name, inputs)
        # The report shows no more, and more could fill the pipe.
        sender.send(result._replace(output=result.output[-4000:]))

    def wait(self) -> list[Result]:
        results = []
        for name, receiver in self.results.items():
            try:
                results.append(receiver.recv())
            except EOFError:
                results.append(Result(name, 0, 0, 0, "its process ended without a result", ""))
            print((CACHE / f"{name}.log").read_text(errors="replace"), flush=True)
        return results
