"""Background threads that block in native code."""

import threading
from collections.abc import Callable

from ottla import _gevent


def start_daemon(name: str, work: Callable[[], object]) -> Callable[[float], object]:
    """Starts a thread, and returns a function that waits some seconds for its end.

    It is a real thread even under gevent, because a greenlet that blocks in native code stops all the others.
    """
    monkey = _gevent.monkey("threading")
    if monkey is None:
        thread = threading.Thread(target=work, name=name, daemon=True)
        thread.start()
        return thread.join
    start, allocate_lock = monkey.get_original("_thread", ["start_new_thread", "allocate_lock"])
    running = allocate_lock()

    def run() -> None:
        try:
            work()
        finally:
            running.release()

    running.acquire()
    start(run, ())
    return lambda seconds: running.acquire(timeout=seconds)
