"""The stage `lint` finds an import cycle, however the import is written."""

from pathlib import Path

import pytest

from runner.import_cycles import find_cycle


def package(directory: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        path = directory / "shop" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return directory / "shop"


@pytest.mark.parametrize("closing", [
    "import shop.a",
    "from shop import a",
    "from shop.a import name",
    "from .. import a",
    "from ..a import name",
    "def late():\n    from shop.a import name",
    "if TYPE_CHECKING:\n    from shop.a import name",
])
def test_cycle_is_reported_in_import_order(tmp_path: Path, closing: str) -> None:
    files = {"__init__.py": "", "a.py": "from . import b", "b.py": "from shop.c import name", "c/__init__.py": closing}
    assert find_cycle(package(tmp_path, files)) == ["shop.a", "shop.b", "shop.c", "shop.a"]


def test_package_may_export_the_names_of_its_submodules(tmp_path: Path) -> None:
    files = {"__init__.py": "from shop.a import name", "a.py": "import os\nfrom shop import _native, b", "b.py": "", "_native.pyi": ""}
    assert find_cycle(package(tmp_path, files)) == []


def test_submodule_may_not_import_a_name_that_its_package_exports(tmp_path: Path) -> None:
    files = {"__init__.py": "from shop.a import name", "a.py": "from shop import name"}
    assert find_cycle(package(tmp_path, files)) == ["shop", "shop.a", "shop"]
