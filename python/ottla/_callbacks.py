"""Calls the delivery callbacks of a producer, and ends the spans of its records."""

import threading

from ottla import _ottla, _runtime
from ottla.values import DeliveryCallback, Position


class Callbacks:
    """It does not refer to the producer, which can therefore still be garbage-collected."""

    def __init__(self, reports: "_ottla.Reports[DeliveryCallback]") -> None:
        self.reports = reports
        self._lock = threading.RLock()

    def run(self) -> None:
        """Returns once the callbacks of all results so far have run, on whichever thread."""
        with self._lock:
            for callback, error, partition, offset in self.reports.take():
                try:
                    callback(error, None if error else Position(partition, offset))
                except Exception:
                    _runtime.logger().exception("a delivery callback has failed")

    def serve(self) -> None:
        while self.reports.ready().wait():
            self.run()
