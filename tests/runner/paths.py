"""The directories that the stages share."""

import os
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
TESTS = ROOT / "tests"
SQL = ROOT / "sql"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
SIM = ROOT / "sim"
SIM_TARGET = Path(os.environ.get("CARGO_TARGET_DIR", SIM / "target"))
# Downloads, and the files that stages leave behind.
CACHE = ROOT / ".cache"
PYTHON = CACHE / "venv" / "bin" / "python"
# pytest lists its skipped tests here, for the report.
SKIPPED = CACHE / "skipped"
