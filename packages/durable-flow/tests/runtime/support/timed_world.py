"""A worker and a store in virtual time, so that steps take seconds and events come meanwhile."""

import asyncio
import functools
from collections import Counter
from contextlib import asynccontextmanager
from datetime import timedelta
from pathlib import Path

from conformance.scenarios.programs.virtual_time import VirtualClock, virtual_time
from durable_conformance.memory import MemoryDurable
from durable_flow.runtime import Worker, WorkflowCache, result, send, signal, start
from durable_flow.waiting import result_of

W = "w/1"
CACHES = [None, WorkflowCache(min_records=0, defer_cleanup=True)]


def in_virtual_time(test):
    """Makes an async test a plain one, which runs on a `VirtualLoop`."""

    @functools.wraps(test)
    def run(**arguments):
        with virtual_time(0) as runner:
            runner.run(test(**arguments))

    return run


def seconds(number):
    return timedelta(seconds=number)


def now():
    return asyncio.get_running_loop().jumps.seconds


def line_marked(file, mark):
    """Returns how a warning names the line that ends with the comment `mark`."""
    lines = Path(file).read_text().splitlines()
    (number,) = (number for number, line in enumerate(lines, 1) if line.endswith(f"  # {mark}"))
    return f"({file}:{number})"


async def until(moment):
    await asyncio.sleep(moment - now())


async def take(duration) -> None:
    await asyncio.sleep(duration)


class World:
    """A store whose reads are counted, and whose reads and records take `latency` seconds."""

    def __init__(self, monkeypatch, latency=0.0):
        self.store = MemoryDurable(clock=VirtualClock())
        self.reads = Counter()
        self.latency = latency
        self.is_away = False
        for name in ("load", "having", "record"):
            self._wrap(monkeypatch, type(self.store.checkpointer), name)

    def _wrap(self, monkeypatch, kind, name):
        real = getattr(kind, name)

        async def call(*args, **options):
            if name != "record":
                self.reads[name] += 1
            if self.is_away:
                raise ConnectionError("the store is away")
            reply = await real(*args, **options)
            if self.latency:
                await asyncio.sleep(self.latency)
            return reply

        monkeypatch.setattr(kind, name, call)

    @asynccontextmanager
    async def working(self, body, workflows=(W,), others=(), **options):
        """Runs `body` for the workflows. Any other one returns the signal "go"."""

        async def dispatch(run):
            return await (body if run.workflow in workflows else answered)(run)

        for workflow in (*others, *workflows):
            await start(self.store, workflow)
        async with Worker(self.store, grace=timedelta(0), **options).running(dispatch):
            yield self.store

    async def result(self, workflow=W):
        return await result(self.store, workflow, wait=seconds(600))


def answered(run):
    return run.awaiting("go", int)


async def received(run):
    return (await run.receive("go", int, after=None))[0].value


def child_ended(run):
    return run.child("go", f"child/{run.workflow}", returns=int)


async def other_ended(run):
    return (await result_of(run, "go", f"other/{run.workflow}", int)).value


OTHERS = (f"other/{W}",)
WAYS = {
    "signal": (answered, lambda store, to: signal(store, to, "go", 7)),
    "answer": (answered, lambda store, to: store.arrive(to, "go", 7)),
    "message": (received, lambda store, to: send(store, to, 7)),
    "child": (child_ended, lambda store, to: signal(store, f"child/{to}", "go", 7)),
    "result_of": (other_ended, lambda store, to: signal(store, f"other/{to}", "go", 7)),
}
"""Each kind of wait, and how to make it return 7."""


def beside_step(work):
    """Returns a workflow function that does `work` while a step takes two minutes."""

    async def body(run):
        step = asyncio.create_task(run.step("long", take, 120))
        try:
            return await work(run)
        finally:
            step.cancel()

    return body


async def race(*calls):
    """Returns the result of the first call that ends, and cancels the others."""
    tasks = [asyncio.create_task(call) for call in calls]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
    return next(task for task in tasks if task in done).result()
