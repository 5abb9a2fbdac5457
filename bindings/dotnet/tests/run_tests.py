#!/usr/bin/env python3
"""Installs the .NET package from the directory in NUGET in a project outside the checkout, and runs the tests there."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        project, output = Path(name, "project"), Path(name, "output")
        # A private package cache, so that an earlier package with the same version is never used.
        os.environ["NUGET_PACKAGES"] = f"{name}/cache"
        shutil.copytree(HERE, project)
        subprocess.run(["dotnet", "build", project, "--configuration=Release", "--disable-build-servers", "--source", os.environ["NUGET"],
                        "--output", output], check=True)
        sys.exit(subprocess.run(["dotnet", output / "Tests.dll", HERE.parents[1] / "client-scenarios.json"], check=False).returncode)


if __name__ == "__main__":
    main()
