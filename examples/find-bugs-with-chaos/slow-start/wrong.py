"""Runs offsets-outside-transaction/wrong.py, after a start that takes as long as a large framework's."""

import runpy
import time
from pathlib import Path

time.sleep(15)
runpy.run_path(str(Path(__file__).resolve().parent.parent / "offsets-outside-transaction" / "wrong.py"))
