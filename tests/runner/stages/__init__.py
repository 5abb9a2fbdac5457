"""The stages. They run in the order of these imports, and of their definitions."""

from . import static, rust, simulation, end_to_end, faults, packages, sql  # noqa: F401
