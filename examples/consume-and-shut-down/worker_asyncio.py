"""Prints records from asyncio until SIGTERM, and then commits them and leaves the group."""

import asyncio
import signal
import sys

from ottla import aio


async def main(servers: str) -> None:
    async with aio.Consumer(servers, group="billing", topics=["orders"], value_deserializer=bytes.decode) as consumer:
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, consumer.stop)
        async for record in consumer:
            print(f"{record.offset}: {record.value}", flush=True)


asyncio.run(main(sys.argv[1]))
