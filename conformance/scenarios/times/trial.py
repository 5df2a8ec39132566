"""One run of a promise in a surrounding, and the checks of its times."""

import asyncio
from collections import defaultdict
from contextlib import suppress
from datetime import timedelta
from functools import partial

from conformance.scenarios.programs.virtual_time import VirtualClock
from durable_conformance.memory import MemoryDurable
from durable_flow import GiveUp, NoReply, NotAsked, Retry, Run, Worker, workflow

SECOND = timedelta(seconds=1)
POLICY = Retry(first=8 * SECOND, most=32 * SECOND, attempts=5)
BACKOFFS = [(4, 8), (8, 16), (16, 32), (16, 32)]  # of `POLICY`: the least and the most seconds
KEY = 1


class Catalogue(dict):
    """Functions by name. As a decorator, it adds one."""

    def __call__(self, function):
        self[function.__name__] = function
        return function


async def take(seconds: float) -> None:
    await asyncio.sleep(seconds)


def _attempt_time(name):
    """The attempts of numbered items differ, so that they do not end together."""
    return 0.3 + (name % 5 / 20 if isinstance(name, int) else 0)


class _WatchingClock(VirtualClock):
    """Stops code that loops without yielding, which would hang the test."""

    has_spun = False
    _moment = None
    _reads = 0

    def monotonic(self):
        moment = super().monotonic()
        self._reads = self._reads + 1 if moment == self._moment else 1
        self._moment = moment
        if self._reads % 1000 == 0:
            self.has_spun = True
            raise GiveUp("the worker spins")
        return moment


class _Store(MemoryDurable):
    async def acquire(self, *arguments):
        await asyncio.sleep(0.002)  # as on a server, other branches run meanwhile
        return await super().acquire(*arguments)


class Trial:
    """A promise sets `body` and `check`. A surrounding wraps `body`, sets options, or acts."""

    def __init__(self):
        self.clock = _WatchingClock()
        self.store = _Store(clock=self.clock)
        self.now = asyncio.get_running_loop().time
        self.times = defaultdict(list)  # by the name of an event

        self.body = None
        self.check = None
        self.as_job = None  # a function and its options, if a job can make the promise too
        self.begin = self._start
        self.main = None
        self.id = f"main/{KEY}"
        self.workflows = []
        self.actors = []  # async functions that run beside the worker

        self.step_options = {}
        self.start_options = {}
        self.workflow_options = {}
        self.worker_options = {"retry": POLICY}

        self.slack = 1.5  # by how many seconds an event may be late
        self.resumed_at = 0  # nothing is late before this time
        self.horizon = 300  # when the trial ends at the latest
        self.linger = 0  # how long it goes on after the body, for other workflows

        self._stops = []
        self._tasks = []

    # Steps

    async def note(self, name: object) -> None:
        self.times[name].append(self.now())

    def mark(self, run, name):
        return run.step(name, self.note, name)

    async def fail(self, name: object = "try", retry_after: object = None) -> None:
        await self.note(name)
        await asyncio.sleep(_attempt_time(name))
        error = ConnectionError("down")
        error.retry_after = retry_after
        raise error

    # Setting up

    def define(self, name, body, **options):
        """Returns a workflow for `body(run, number)`, which the worker knows."""

        @workflow(name=name, **options)
        async def defined(run: Run, number: int = 0) -> object:
            return await body(run, number)

        self.workflows.append(defined)
        return defined

    def wrap(self, wrapper):
        """Replaces the body with `wrapper(run, inner)`, where `inner()` runs the former one."""
        inner = self.body
        self.body = lambda run: wrapper(run, partial(inner, run))

    def beside(self, sibling):
        self.wrap(lambda run, inner: asyncio.gather(inner(), sibling(run)))

    def repeat(self, action, every=2.3, times=20):
        async def act():
            for _ in range(times):
                await asyncio.sleep(every)
                with suppress(NotAsked, NoReply, TimeoutError):  # it has ended, or is failing
                    await action()

        self.actors.append(act)

    def at(self, seconds, action):
        self.repeat(action, every=seconds, times=1)

    # Acting

    async def _start(self):
        await self.main.start(self.store, KEY, 0, **self.start_options)

    async def send(self):
        await self.main.send(self.store, KEY, "hello")

    async def cancel(self):
        await self.main.cancel(self.store, KEY)

    async def work(self):
        stop = asyncio.Event()
        self._stops.append(stop)
        async with Worker(self.store, **self.worker_options).running(self.workflows):
            await stop.wait()

    async def restart_worker(self):
        self._stops[-1].set()
        self._tasks.append(asyncio.create_task(self.work()))

    # Running

    async def run(self, promise, surrounding):
        promise(self)
        self.wrap(self._mark_end)
        surrounding(self)
        if self.main is None:
            self.main = self.define("main", lambda run, _: self.body(run), **self.workflow_options)
        await self.begin()
        self._tasks = [asyncio.create_task(actor()) for actor in (self.work, *self.actors)]
        try:
            while not await self._is_over():  # noqa: ASYNC110 - virtual time
                await asyncio.sleep(max(1, self.now() / 50))
            await asyncio.sleep(self.linger)
            for task in filter(asyncio.Task.done, self._tasks):
                task.result()
            assert not self.clock.has_spun, "the worker loops without yielding"
            self.check()
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _mark_end(self, run, inner):
        await inner()
        await self.mark(run, "done")

    async def _is_over(self):
        return self.now() >= self.horizon or self.times["done"] or await self.store.result(self.id)

    # Checking

    def assert_apart(self, earlier, later, least, most):
        took = later - earlier
        assert took >= least - 0.05, f"early: after {took:.1f} s, not {least}"
        latest = max(earlier + most, self.resumed_at) + self.slack
        assert later <= latest, f"late: after {took:.1f} s, not {most}"

    def assert_ends_after(self, least, most=None, since=0):
        assert self.times["to"], "it never ends"
        self.assert_apart(since, self.times["to"][0], least, most or least)

    def assert_backoffs(self, backoffs, name="try"):
        times = self.times[name]
        assert len(times) == len(backoffs) + 1, f"attempts at {times}"
        for earlier, later, backoff in zip(times, times[1:], backoffs, strict=False):
            self.assert_apart(earlier + _attempt_time(name), later, *backoff)

    def assert_pace(self, count, most, period):
        """No more than `most` uses begin in a period, and each as soon as it may."""
        times = self.times["use"]
        assert len(times) == count, f"uses at {times}"
        for earlier, later in zip(times, times[most:], strict=False):
            self.assert_apart(earlier, later, period, period)
