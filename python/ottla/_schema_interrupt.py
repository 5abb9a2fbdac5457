"""The exception that `_schema_values` raises and `schemas` catches. It is separate because `schemas` loads that module lazily."""


class HasIntEnum(Exception):
    """Interrupts the conversion of a value for Protobuf, because the form of an `IntEnum` depends on its field."""
