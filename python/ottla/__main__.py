"""The ``ottla`` command, which runs the server."""

import signal
import sys

from ottla._ottla import command_line


def main() -> None:
    """Runs the command line and exits with its exit code."""
    # The server stops cleanly on Ctrl-C by itself; Python would only raise an exception afterwards.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    sys.exit(command_line(["ottla", *sys.argv[1:]]))


if __name__ == "__main__":
    main()
