"""The table of stages."""

from collections.abc import Callable
from typing import Literal, NamedTuple

Function = Callable[[], None]
# CI runs the default stages. A `quick` stage is a subset of them, and a `nightly` one takes up to
# 30 minutes on two cores.
Kind = Literal["default", "quick", "nightly"]


class Stage(NamedTuple):
    run: Function
    kind: Kind
    # The crates and file patterns whose changes make `./test changed` run it.
    inputs: tuple[str, ...]


STAGES: dict[str, Stage] = {}


def stage(*inputs: str, kind: Kind = "default") -> Callable[[Function], Function]:
    """Registers a function as a stage. Its docstring appears in `./test --help`."""
    def register(function: Function) -> Function:
        STAGES[function.__name__.replace("_", "-")] = Stage(function, kind, inputs)
        return function
    return register


def names(kind: Kind) -> list[str]:
    return [name for name, it in STAGES.items() if it.kind == kind]
