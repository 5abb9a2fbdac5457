"""Sends a record from asyncio, and waits until it is stored."""

import asyncio
import sys

from ottla import aio


async def main(servers: str) -> None:
    async with aio.Producer(servers) as producer:
        # The first await waits for buffer space, and the second for the acknowledgement.
        delivery = await producer.send("orders", b"paid", key="7", headers={"source": "shop"})
        position = await delivery
        print("stored at offset", position.offset)


asyncio.run(main(sys.argv[1]))
