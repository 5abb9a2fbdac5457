"""The sends of an asyncio producer that wait for the Schema Registry, and the later ones that must not overtake them."""

import asyncio
import math
import time
from collections.abc import Callable, Coroutine
from typing import Any

from ottla._ottla import Delivery
from ottla._runtime import transient


class Backlog:
    """Runs sends one after another, each in a task of its own so that it does not depend on being awaited."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Delivery]] = set()
        self._turn = asyncio.Lock()
        self.failure: str | None = None
        """Why a send has not reached the native producer, whose transaction therefore does not know about it."""

    def __bool__(self) -> bool:
        return bool(self._tasks)

    def add(self, send: Callable[[], Coroutine[Any, Any, Delivery]]) -> Coroutine[Any, Any, Delivery]:
        """Queues a send. Cancelling the wait for its result cancels it."""
        if not self._tasks:
            # A lock belongs to one event loop.
            self._turn = asyncio.Lock()

        async def in_turn() -> Delivery:
            async with self._turn:
                return await send()

        async def result() -> Delivery:
            return await task

        task = asyncio.get_running_loop().create_task(in_turn())
        self._tasks.add(task)
        task.add_done_callback(self._on_done)
        return result()

    def _on_done(self, task: "asyncio.Task[Delivery]") -> None:
        self._tasks.discard(task)
        if task.cancelled():
            self.failure = self.failure or "its send was cancelled"
        elif (error := task.exception()) is not None:
            self.failure = self.failure or str(error)

    async def wait(self, seconds: float) -> float:
        """Waits for the sends so far, and returns the seconds that remain. Raises after a timeout."""
        if not self._tasks:
            return seconds
        deadline = time.monotonic() + seconds
        _, waiting = await asyncio.wait(self._tasks, timeout=None if seconds == math.inf else seconds)
        if waiting:
            raise transient("timed-out", f"{len(waiting)} records are still waiting for the Schema Registry after {seconds} seconds")
        return max(0, deadline - time.monotonic())

    def cancel(self) -> None:
        """Drops the records that are still waiting."""
        for task in self._tasks:
            task.cancel()
