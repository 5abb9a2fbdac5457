"""Makes OpenTelemetry's instrumentation of aiokafka's classes apply to the drop-in classes.

After `install`, the instrumentation wraps the drop-in classes itself. Before it, or without it, it wraps the originals.
"""

import inspect
from typing import Any

import aiokafka

_TRACED_METHODS = ("send", "getone", "getmany")


def follow(drop_in: type) -> None:
    """Gives the class the wrappers that aiokafka's class of the same name has now."""
    original = getattr(aiokafka, drop_in.__name__)
    if original is drop_in:
        return
    for name in vars(drop_in).keys() & _TRACED_METHODS:
        theirs = inspect.getattr_static(original, name, None)
        ours = vars(drop_in)[name]
        if _is_traced(ours):
            ours = ours.__wrapped__
        if _is_traced(theirs):
            ours = type(theirs)(ours, theirs._self_wrapper)
        if ours is not vars(drop_in)[name]:
            setattr(drop_in, name, ours)


def _is_traced(method: Any) -> bool:
    """The instrumentation uses wrapt's `FunctionWrapper`."""
    wrapper = getattr(method, "_self_wrapper", None)
    return str(getattr(wrapper, "__module__", "")).startswith("opentelemetry.")
