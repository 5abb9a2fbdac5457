"""The ``ottla`` command, which runs the server."""

import os
import signal
import sys
import sysconfig

from ottla._ottla import command_line


def _expose_sql_program() -> None:
    """Puts the ``ottla-sql`` of a wheel on the PATH, which lacks an environment that is not activated."""
    for directory in (os.path.dirname(os.path.realpath(sys.argv[0])), sysconfig.get_path("scripts")):
        if os.path.isfile(os.path.join(directory, "ottla-sql")):
            os.environ["PATH"] = directory + os.pathsep + os.environ.get("PATH", os.defpath)
            return


def main() -> None:
    """Runs the command line and exits with its exit code."""
    # The server stops cleanly on Ctrl-C by itself; Python would only raise an exception afterwards.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    # The services that ``ottla chaos`` starts must get the PATH as it is.
    if "chaos" not in sys.argv[1:2]:
        _expose_sql_program()
    sys.exit(command_line(["ottla", *sys.argv[1:]]))


if __name__ == "__main__":
    main()
