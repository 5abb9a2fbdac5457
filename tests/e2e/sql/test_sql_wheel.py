"""The wheel that `scripts/release` makes of `ottla-sql`. That script also tests it with the real program."""

import runpy
import subprocess
import sys
from pathlib import Path

from brokers import ROOT


def test_pip_installs_an_executable_program(tmp_path: Path) -> None:
    program = tmp_path / "built"
    program.write_text("#!/bin/sh\necho installed\n")
    wheel = runpy.run_path(str(ROOT / "scripts" / "release_sql.py"))["pack_wheel"](program, "1.2.3", ["any"], tmp_path)
    subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-index", "--target", tmp_path / "target", wheel], check=True)
    assert subprocess.check_output([tmp_path / "target" / "bin" / "ottla-sql"], text=True) == "installed\n"
