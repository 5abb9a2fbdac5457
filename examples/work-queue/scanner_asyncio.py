"""Takes file paths from a work queue in asyncio until SIGTERM."""

import asyncio
import os
import signal
import sys

from ottla import aio


async def main(servers: str) -> None:
    async with aio.ShareConsumer(servers, group="scanners", topics=["uploads"]) as queue:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, queue.stop)
        async for job in queue:
            path = os.fsdecode(job.value or b"")
            # Acknowledging never waits, so it is not awaited.
            if not os.path.isabs(path):
                queue.reject(job)
            elif not await asyncio.to_thread(os.path.exists, path):
                queue.release(job)
            else:
                print("scanning", path, flush=True)


asyncio.run(main(sys.argv[1]))
