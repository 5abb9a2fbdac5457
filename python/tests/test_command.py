"""The `ottla` command of the Python package."""

import os
import signal
import subprocess
import sys
from pathlib import Path


def test_demo_survives_a_kill_and_cleans_up_after_ctrl_c(tmp_path: Path) -> None:
    command, env = [sys.executable, "-m", "ottla", "demo"], {**os.environ, "TMPDIR": str(tmp_path)}
    with subprocess.Popen(command, env=env, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as demo:
        try:
            assert demo.stdin and demo.stdout
            demo.stdin.write("kill 2\n")
            demo.stdin.flush()
            assert "None is lost" in next(it for it in demo.stdout if it.startswith(("Read the topic", "Error")))
            demo.send_signal(signal.SIGINT)
            assert demo.wait(120) == 0
        finally:
            demo.kill()
    assert not any(tmp_path.iterdir())
