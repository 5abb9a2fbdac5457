"""How long clients waited: no promise, but what one compares.

In: a history. Out: a sentence.
"""

from .history import OK, History


def waits(history: History) -> str:
    """Of the records that were acknowledged."""
    acknowledged = [write for write in history.writes if write.outcome == OK]
    if not acknowledged:
        return "no record was acknowledged"
    took = sorted(write.ended - write.began for write in acknowledged)
    times = sorted(write.ended for write in acknowledged)
    hole = max((after - before for before, after in zip(times, times[1:])), default=0)
    median, slow = (took[int(len(took) * part)] for part in (0.5, 0.99))
    return (f"produce latency: p50 {1000 * median:.0f} ms, p99 {1000 * slow:.0f} ms, max {1000 * took[-1]:.0f} ms; "
            f"longest gap between acknowledgements: {hole:.1f} s")
