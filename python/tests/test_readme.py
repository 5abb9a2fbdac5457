"""Runs the program in python/README.md."""

import re
import subprocess
import sys
from pathlib import Path


def test_program_prints_its_record() -> None:
    (source,) = re.findall(r"```python\n(.*?)```", (Path(__file__).parents[1] / "README.md").read_text(), re.S)
    assert subprocess.check_output([sys.executable, "-c", source], text=True, timeout=60) == "b'paid'\n"
