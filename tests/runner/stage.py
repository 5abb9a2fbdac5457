"""The table of stages."""

from collections.abc import Callable
from typing import Literal, NamedTuple

from .inputs import Files

Function = Callable[[], None]
# `./test all` runs the static and default stages. The quick ones are a part of those, and
# `./test release` adds the long ones.
Kind = Literal["static", "default", "quick", "long"]


class Stage(NamedTuple):
    run: Function
    kind: Kind
    # The inputs that it exists to test; see inputs.py. CI always runs it when they change.
    subjects: tuple[str, ...]
    # Everything else that it reads. A missing entry lets an outdated pass count.
    uses: tuple[str, ...]
    # The stages whose builds or records it continues from.
    needs: tuple[str, ...]
    # Its time on two slow cores, until this machine has measured it.
    minutes: int

    @property
    def module(self) -> str:
        return f"tests/{self.run.__module__.replace('.', '/')}.py"

    def files(self, files: Files) -> set[str]:
        """The files on which its result depends, including its own code."""
        return files.with_imports(files.of([*self.subjects, *self.uses, self.module]))


STAGES: dict[str, Stage] = {}


def stage(*subjects: str, uses: tuple[str, ...] = (), needs: tuple[str, ...] = (), kind: Kind = "default",
          minutes: int = 5) -> Callable[[Function], Function]:
    """Registers a function as a stage. Its docstring appears in `./test --help`."""
    assert subjects or uses, "a stage without inputs would pass once, and never run again"

    def register(function: Function) -> Function:
        STAGES[function.__name__.replace("_", "-")] = Stage(function, kind, subjects, uses, needs, minutes)
        return function
    return register


def names(*kinds: Kind) -> list[str]:
    return [name for name, it in STAGES.items() if it.kind in kinds]
