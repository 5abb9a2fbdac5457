"""Finds import cycles in a Python package, without running its code.

Every import statement counts, also inside a function or under `TYPE_CHECKING`, where Python itself tolerates a cycle.
Importing a submodule does not count as importing its package, so `__init__.py` may export the names of its submodules.
"""

import ast
import graphlib
from collections.abc import Container, Iterator
from importlib.util import resolve_name
from pathlib import Path


def find_cycle(package: Path) -> list[str]:
    """Returns the modules of one cycle in import order, with the first repeated at the end. Returns no modules if there is no cycle."""
    # A stub stands for a native module, which can be imported but has no import statements.
    graph: dict[str, list[str]] = {module_name(package, path): [] for path in sorted(package.rglob("*.pyi"))}
    sources = {module_name(package, path): path for path in sorted(package.rglob("*.py"))}
    modules = {*graph, *sources}
    for name, path in sources.items():
        parent = ".".join(path.parent.relative_to(package.parent).parts)
        tree = ast.parse(path.read_bytes(), path)
        graph[name] = [it for it in imports(tree, parent, modules) if it in modules]
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        # graphlib lists each module before the one that imports it.
        return list(reversed(error.args[1]))
    return []


def module_name(package: Path, path: Path) -> str:
    parts = path.relative_to(package.parent).with_suffix("").parts
    return ".".join(parts).removesuffix(".__init__")


def imports(tree: ast.Module, parent: str, modules: Container[str]) -> Iterator[str]:
    """Yields the absolute name of each imported module. Relative imports start at the package `parent`."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            source = resolve_name("." * node.level + (node.module or ""), parent)
            for alias in node.names:
                submodule = f"{source}.{alias.name}"
                yield submodule if submodule in modules else source
