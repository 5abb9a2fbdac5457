"""Follows docs/tutorial.md, with `ottla demo` in one process and a shell in another.

| Code block | The test |
|---|---|
| `sh` | runs it in the shell; its output must be the `text` block that follows, or empty |
| `sh build` | skips it, and uses the stage's builds; the stage `install` covers such commands |
| `sh demo` | starts the demo, and pastes its `export` lines into the shell |
| `console` | types the command after the prompt, and expects the lines below it |
| `LANGUAGE FILE.EXT` | saves the file |

In a block marked `varies`, numbers, generated names and alignment may differ. A block marked `excerpt`
is part of the output.
"""

import re
import shlex
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from brokers import BINARY, ROOT
from commands import DEADLINE_SECONDS, Cli
from demos import PROMPT, Demo, read_until

from sql import SQL_BINARY

BLOCKS = [(info.split(), text) for info, text in re.findall(r"^```(.+?)\n(.*?)^```$", (ROOT / "docs/tutorial.md").read_text(), re.S | re.M)]
DONE = "end of the block\n"


def comparable(text: str, info: list[str]) -> str:
    if "varies" in info:
        for pattern, replacement in (r"(data in |token=).*", r"\1"), (r"\d+", "0"), (r" +", " "):
            text = re.sub(pattern, replacement, text)
    return text.strip()


class Shell:
    """The reader's second terminal, in a directory that stands for the checkout."""

    def __init__(self, home: Path, stack: ExitStack) -> None:
        programs = home / "bin"
        programs.mkdir()
        (programs / "ottla").symlink_to(BINARY.absolute())
        (programs / "ottla-sql").symlink_to(SQL_BINARY.absolute())
        (home / ".venv").symlink_to(sys.prefix)
        inherited = {name: value for name, value in Cli(home, None).env.items() if not name.startswith("PYTEST_")}
        env = {**inherited, "PATH": f"{programs}:{inherited['PATH']}", "TMPDIR": str(home)}
        self.process = stack.enter_context(subprocess.Popen(["bash"], cwd=home, env=env, text=True, stdin=subprocess.PIPE,
                                                            stdout=subprocess.PIPE, stderr=subprocess.STDOUT))
        stack.callback(self.process.kill)

    def run(self, commands: str) -> str:
        self.process.stdin.write(f"{{\n{commands}\n}} </dev/null; printf %s {shlex.quote(DONE)}\n")
        self.process.stdin.flush()
        return read_until(self.process.stdout.fileno(), DONE).removesuffix(DONE)


def test_tutorial_works_as_written(tmp_path: Path) -> None:
    with ExitStack() as stack:
        shell, demo, output = Shell(tmp_path, stack), None, ""
        for info, text in BLOCKS:
            if info[0] == "text":
                actual, expected = comparable(output, info), comparable(text, info)
                assert expected in actual if "excerpt" in info else expected == actual, output
                output = ""
                continue
            assert not output, "the page does not show this output"
            match info:
                case ["sh", "build"]:
                    pass
                case ["sh", "demo"]:
                    program, *arguments = text.split()
                    demo = stack.enter_context(Demo(tmp_path, [tmp_path / "bin" / program, *arguments])).wait_until_ready()
                    # The reader has a terminal, which shows the link with its token.
                    screen = re.sub(r"http://\S+\n  Its token is in .*", demo.console, demo.welcome)
                    output = screen + shell.run("\n".join(re.findall(r"^  export .*", demo.welcome, re.M)))
                case ["sh"]:
                    assert demo, "without the demo's address, a command would contact the default one"
                    output = shell.run(text)
                case ["console", *_]:
                    command, _, expected = text.removeprefix(PROMPT.lstrip()).partition("\n")
                    if command == "quit":
                        shown = demo.process.communicate(b"quit\n", DEADLINE_SECONDS)[0].decode().removeprefix("quit")
                    else:
                        shown = demo.type(command)
                    assert comparable(shown, info) == comparable(expected, info), shown
                case [_, name] if "." in name:
                    (Path(shell.run("pwd").strip()) / name).write_text(text)
                case _:
                    raise AssertionError(f"unknown kind of block: {info}")
        assert (output, demo.process.returncode, demo.leftovers()) == ("", 0, [])
