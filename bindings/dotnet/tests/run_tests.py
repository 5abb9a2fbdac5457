#!/usr/bin/env python3
"""Packs the .NET library, installs it in a project outside the checkout, and runs the tests and the guide's programs there."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(HERE.parents[1] / "c" / "tests"))
sys.dont_write_bytecode = True

import client_guide  # noqa: E402
from library import ROOT, Library, run  # noqa: E402
from run import Broker  # noqa: E402


def write_examples(project: Path) -> list[str]:
    """Wraps each program of the guide in a class, so that one build compiles them all."""
    names = []
    for block in re.findall(r"```csharp\n(.*?)```", (ROOT / "docs" / "client" / "dotnet.md").read_text(), re.DOTALL):
        parts = re.fullmatch(r"// (\w+)\.cs\n((?:using [\w.]+;\n)*)(.*)", block, re.DOTALL)
        assert parts, f"a code block in docs/client/dotnet.md does not name its file: {block[:60]}"
        name, usings, body = parts.groups()
        (project / f"Example_{name}.cs").write_text(f"{usings}static class Example_{name} {{ public static async Task Run(string[] args) {{{body}}} }}")
        names.append(name)
    return names


def main() -> None:
    with tempfile.TemporaryDirectory() as name:
        packages, project, output = Path(name, "nuget"), Path(name, "project"), Path(name, "output")
        # A private package cache, so that an earlier package with the same version is never used.
        os.environ.update(NUGET_PACKAGES=f"{name}/cache", DOTNET_CLI_TELEMETRY_OPTOUT="1", DOTNET_NOLOGO="1")
        run("make", "-C", ROOT, "dotnet", "PROFILE=dev", "ALSO=--package ottla-server", f"NUGET={packages}")
        shutil.copytree(HERE, project)
        examples = write_examples(project)
        run("dotnet", "build", project, "--configuration=Release", "--disable-build-servers", "--source", packages, "--output", output)
        tests = ["dotnet", str(output / "Tests.dll")]
        status = subprocess.run([*tests, ROOT / "bindings" / "client-scenarios.json"], check=False).returncode
        library = Library(next(output.glob("runtimes/*/native/libottla.so")))
        for example in examples:
            if example == "admin":
                assert run(*tests, "example", example, "") == "3\n"
            else:
                client_guide.check(Broker(library, client_guide.TOPICS, {}), example, *tests, "example", example)
        print(f"the guide's programs: {len(examples)} passed")
    sys.exit(status)


if __name__ == "__main__":
    main()
