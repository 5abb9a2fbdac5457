"""Lets a blocking call wait without stopping the other greenlets, once gevent has patched the standard library."""

import os
import sys
from collections.abc import Callable
from typing import Any

from ottla import _ottla


def monkey(module: str) -> Any:
    """Returns ``gevent.monkey`` if it has patched this module, and otherwise ``None``."""
    it = sys.modules.get("gevent.monkey")
    return it if it is not None and it.is_module_patched(module) else None


class _Waiters:
    """The greenlets that are waiting in one hub. One descriptor wakes all of them."""

    def __init__(self, hub: Any) -> None:
        self.process, self.signal = os.getpid(), _ottla.Signal()
        self._events: dict[int, Any] = {}
        self._watcher = hub.loop.io(self.signal.fileno(), 1)

    def wait(self, token: int) -> None:
        event = self._events[token] = sys.modules["gevent.event"].Event()
        if not self._watcher.active:
            self._watcher.start(self._wake)
        try:
            event.wait()
        finally:
            del self._events[token]
            if not self._events:
                # An active watcher would keep the hub from ever finishing.
                self._watcher.stop()

    def _wake(self) -> None:
        # Greenlets survive a fork, but the descriptor is the parent's. Their calls fail when they are polled.
        for token in self.signal.take() if self.process == os.getpid() else list(self._events):
            if event := self._events.get(token):
                event.set()


def waiter() -> tuple[_ottla.Signal, int, Callable[[int], None]] | None:
    """Returns a signal, the caller's token for it, and a function that waits for that token. ``None`` means to block the thread."""
    if monkey("socket") is None:
        return None
    gevent = sys.modules["gevent"]
    hub, current = gevent.get_hub(), gevent.getcurrent()
    if current is hub:
        # A signal handler can run in the hub, which cannot switch to itself.
        return None
    waiters = getattr(hub, "_ottla_waiters", None)
    if waiters is None or waiters.process != os.getpid():
        waiters = hub._ottla_waiters = _Waiters(hub)
    return waiters.signal, id(current), waiters.wait
