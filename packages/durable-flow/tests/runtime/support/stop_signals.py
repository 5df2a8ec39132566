"""A job whose step fails as its worker gets a signal to stop."""

import asyncio
import signal
import threading
from contextlib import asynccontextmanager

from polling import until

from durable_conformance.memory import MemoryDurable
from durable_core import Retry
from durable_flow.runtime import Worker, result, start
from durable_flow.runtime.worker.supervision import is_interrupted_by_stop

ONCE = Retry(attempts=1)
TERM, INT = signal.SIGTERM, signal.SIGINT


class Job:
    """A workflow whose first attempts wait for `go`, and then raise the errors."""

    def __init__(self, *errors, is_plain=False, **options):
        self.store = MemoryDurable()
        self.errors = list(errors)
        self.options = {"retry": ONCE} | options
        self.function = self.work_in_thread if is_plain else self.work
        self.runs = 0
        self.go = threading.Event()
        self.has_answer = threading.Event()

    async def work(self) -> int:
        self.runs += 1
        try:
            await until(self.go.is_set)
        except asyncio.CancelledError:
            if "timeout" not in self.options:
                raise
        return self.end()

    def work_in_thread(self) -> int:
        self.runs += 1
        self.go.wait(30)
        return self.end()

    def end(self):
        if self.errors:
            self.was_told = is_interrupted_by_stop(self.errors[0])
            self.has_answer.set()
            raise self.errors.pop(0)
        return self.runs

    async def __call__(self, run):
        return await run.step("work", self.function, **self.options)

    @asynccontextmanager
    async def running(self, **options):
        """Yields the worker while it is inside the step, which ends after the block."""
        await start(self.store, "job/1")
        self.go.clear()
        runs = self.runs
        worker = Worker(self.store, retry=ONCE, **options)
        task = asyncio.create_task(worker.run({"job": self}, signals=[TERM, INT]))
        await until(lambda: self.runs > runs)
        yield worker
        self.go.set()
        await task

    async def interrupt(self, **options):
        async with self.running(**options):
            await send(TERM)

    async def outcome(self):
        await Worker(self.store, retry=ONCE).settle({"job": self})
        return await result(self.store, "job/1")


async def send(number):
    signal.raise_signal(number)
    for _ in range(20):
        await asyncio.sleep(0)
