"""The stages. They run in the order of these imports, and of their definitions."""

from . import static, rust, simulation, end_to_end, faults, packages, examples, sql, upgrades  # noqa: F401
