"""Takes file paths from a work queue until SIGTERM."""

import os
import signal
import sys

import ottla

with ottla.ShareConsumer(sys.argv[1], group="scanners", topics=["uploads"]) as queue:
    signal.signal(signal.SIGTERM, lambda *_: queue.stop())
    for job in queue:  # taking the next job accepts this one
        path = os.fsdecode(job.value or b"")
        if not os.path.isabs(path):
            queue.reject(job)  # a dead letter right away
        elif not os.path.exists(path):
            queue.release(job)  # retry, and after the last attempt a dead letter
        else:
            print("scanning", path, flush=True)
