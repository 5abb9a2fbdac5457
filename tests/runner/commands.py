"""Runs the commands of a stage, and counts the tests that they report as passed."""

import os
import re
import resource
import select
import subprocess
import sys
import time
from pathlib import Path

from .paths import ROOT

passed_tests = 0


class Failed(Exception):
    """A stage has failed. `output` has the failed command's output."""

    def __init__(self, reason: str, output: str = "") -> None:
        super().__init__(reason)
        self.output = output


def cpu_seconds() -> float:
    """The CPU time of all child processes that have ended, and of theirs."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def run(*command: object, cwd: Path = ROOT, attempts: int = 1, **environment: str) -> str:
    """Runs a command, and shows and returns its output. Only downloads may have several attempts."""
    words = [str(word) for word in command]
    print("$", *words, flush=True)
    for attempt in range(attempts):
        start, cpu_start = time.monotonic(), cpu_seconds()
        code, output = _stream(words, cwd, {**os.environ, **environment})
        if (seconds := time.monotonic() - start) >= 30:
            print(f"took {seconds:.0f} s, and {cpu_seconds() - cpu_start:.0f} s of CPU time", flush=True)
        if code == 0:
            return output.decode(errors="replace")
        if attempt + 1 < attempts:
            time.sleep(5)
    raise Failed(f"`{' '.join(words[:4])} ...` failed", output.decode(errors="replace"))


def output_of(*command: str) -> str:
    done = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, text=True)
    if done.returncode != 0:
        raise Failed(f"`{' '.join(command[:4])} ...` failed", done.stdout)
    return done.stdout


def _stream(command: list[str], cwd: Path, environment: dict[str, str]) -> tuple[int, bytes]:
    global passed_tests
    process, output = subprocess.Popen(command, cwd=cwd, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT), b""
    assert process.stdout
    while True:
        if select.select([process.stdout], [], [], 1)[0]:
            chunk = os.read(process.stdout.fileno(), 65536)
            if not chunk:
                break
            sys.stdout.buffer.write(chunk)
            sys.stdout.flush()
            output += chunk
        elif process.poll() is not None:
            # A process that the command has left behind keeps the pipe open.
            break
    passed_tests += sum(int(count) for count in re.findall(rb"(\d+) passed", output))
    return process.wait(), output
