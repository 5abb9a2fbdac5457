"""Runs the examples of docs/testing.md as a user would after copying them."""

import re
from pathlib import Path

import pytest

pytest_plugins = ["pytester"]

PAGE = (Path(__file__).parents[2] / "docs" / "testing.md").read_text()
TESTS = dict(re.findall(r"```python (\S+)\n(.*?)```", PAGE, re.S))


@pytest.mark.parametrize("name", TESTS)
def test_example_passes(pytester: pytest.Pytester, name: str) -> None:
    (pytester.path / name).write_text(TESTS[name])
    outcomes = pytester.runpytest_subprocess().parseoutcomes()
    assert set(outcomes) == {"passed"}, outcomes
