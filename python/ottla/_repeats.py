"""A logging handler that sends to a failing topic turns each logged failure into the next one. Dropping a repeat ends that loop."""

import time

LIMIT = 3
WINDOW_SECONDS = 10


class Repeats:
    """Admits each line `LIMIT` times in a window."""

    def __init__(self) -> None:
        self._counts: dict[object, int] = {}
        self._end = 0.0

    def admit(self, line: str, source: object = None) -> str | None:
        """Returns the text to log, if any. Lines from different sources are not repeats."""
        if (now := time.monotonic()) >= self._end:
            self._counts, self._end = {}, now + WINDOW_SECONDS
        count = self._counts[line, source] = self._counts.get((line, source), 0) + 1
        if count == LIMIT:
            return f"{line} (repeats are not logged for up to {WINDOW_SECONDS} seconds)"
        return line if count < LIMIT else None
