"""The native module never runs without the GIL. `./test newest-python` runs this file on free-threaded Python."""

import subprocess
import sys
import sysconfig

import pytest

pytestmark = pytest.mark.skipif(not sysconfig.get_config_var("Py_GIL_DISABLED"), reason="this Python always has the GIL")


def python(*arguments):
    return subprocess.run([sys.executable, *arguments], capture_output=True, text=True, timeout=120)


def test_import_enables_the_gil():
    done = python("-c", "import ottla, sys; print(sys._is_gil_enabled())")
    assert done.stdout == "True\n", done.stderr


def test_import_fails_if_the_gil_is_forbidden():
    done = python("-X", "gil=0", "-c", "import ottla")
    assert done.returncode == 1
    assert "ImportError: ottla needs the GIL" in done.stderr


@pytest.mark.parametrize("options", [(), ("-X", "gil=0")])
def test_pytest_plugin_leaves_the_gil_disabled(tmp_path, options):
    (tmp_path / "test_it.py").write_text("import sys\ndef test_it(): assert not sys._is_gil_enabled()")
    done = python(*options, "-m", "pytest", "-W", "error", tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
