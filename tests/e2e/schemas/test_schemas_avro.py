"""Ottla's Avro agrees with Apache Avro's Java library on generated schemas: text, compatibility, bytes and resolution.

Run this file as a program to record the sample in tests/vectors/ again.
"""

import json
import os
import subprocess
import tempfile
from pathlib import Path

import pytest
from avro_pairs import cases

ROOT = Path(__file__).resolve().parents[3]
ORACLE = ROOT / "tests" / "java" / "avro"


def record(count: int, depth: int, scratch: Path, output: Path) -> None:
    subprocess.run(["mvn", "--quiet", "--batch-mode", "--file", ORACLE / "pom.xml", "dependency:copy-dependencies", f"-DoutputDirectory={scratch}"], check=True)
    lines = "".join(json.dumps(it) + "\n" for it in cases(count, depth))
    with output.open("wb") as file:
        subprocess.run(["java", "-cp", f"{scratch}/*", ORACLE / "AvroOracle.java"], input=lines.encode(), stdout=file, check=True)


@pytest.mark.nightly
def test_generated_pairs_agree_with_java(tmp_path: Path) -> None:
    recorded = tmp_path / "pairs.jsonl"
    record(10_000, 3, tmp_path, recorded)
    command = [os.environ.get("CARGO", "cargo"), "test", "--package", "ottla-server", "--package", "ottla-schemas", "--lib", "avro::tests::java"]
    result = subprocess.run(command, cwd=ROOT, env={**os.environ, "OTTLA_AVRO_PAIRS": str(recorded)}, stdout=subprocess.PIPE, text=True, check=False)
    assert result.returncode == 0 and "ok. 1 passed" in result.stdout, result.stdout


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as jars:
        record(150, 2, Path(jars), ROOT / "tests" / "vectors" / "avro-1.12.1" / "pairs.jsonl")
