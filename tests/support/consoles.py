"""Finds a console's link in the output of the process that serves it."""

import re
from pathlib import Path
from typing import IO


def console_url(output: str) -> str:
    """The console's URL, with the token from the file that the output names, if it has one."""
    files = re.findall(r"^console token in (.+)$", output, re.M)
    return Path(files[0]).read_text().strip() if files else str(re.findall(r"^console on (\S+)$", output, re.M)[0])


def read_announcement(stdout: IO[bytes]) -> str:
    """Reads the output of `ottla console` until it serves."""
    output = stdout.readline().decode()
    return output + stdout.readline().decode() if output.startswith("console token in ") else output
