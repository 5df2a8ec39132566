"""`simulate`, and the `Simulation` that it gives to a scenario."""

import asyncio
import inspect
import logging
import random
from collections.abc import Awaitable, Callable, Collection, Generator
from contextlib import ExitStack, nullcontext
from datetime import timedelta
from functools import partial
from typing import cast, overload

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished
from durable_core.errors import Misconfigured
from durable_core.frozen import contextmanager
from durable_core.keys import MAX_DURATION
from durable_flow.runtime import result
from durable_flow.testing._simulation import wrapping
from durable_flow.testing._simulation.clients import ScenarioStore
from durable_flow.testing._simulation.faults import parse_only, parse_skip
from durable_flow.testing._simulation.hooks import TrialHooks
from durable_flow.testing._simulation.injection import failed_assertions
from durable_flow.testing._simulation.outside import watching_io
from durable_flow.testing._simulation.real_time import running_loop_clock, showing_progress
from durable_flow.testing._simulation.search import Search
from durable_flow.testing._simulation.trial import Refused, Trial
from durable_flow.testing._simulation.workers import Workers
from durable_flow.testing._skipping import Functions

_CHECK_EVERY = 2.0  # real seconds
_LOGS = "durable_core", "durable_flow"
_NO_SCENARIO = "simulate() first takes a function such as `async def scenario(sim): ...`"


class Simulation:
    """What `simulate` gives to each run of a scenario. Only `simulate` makes one.

    Attributes:
        store: An empty store, in which to start, signal and read workflows.
        clock: The store's clock, for a fake that needs the time. It begins on 2024-01-01, UTC.
            It stands still during a step, so a fake must not wait for it.
            `clock.advance(duration)` between two calls of `run` is a time without any worker.
    """

    store: MemoryDurable
    clock: ManualClock
    _trial: Trial
    _workers: Workers

    @property
    def functions(self) -> Functions:
        """The workflows and jobs that `run` runs. Assign other versions to test a deploy."""
        return self._workers.functions

    @functions.setter
    def functions(self, functions: Functions) -> None:
        self._workers.functions = functions

    @property
    def cancelled(self) -> bool:
        """Whether `simulate` has cancelled a workflow so far. That workflow may still finish."""
        return bool(self._trial.cancelled)

    def service[T](self, fake: T, /, *, raises: type[Exception]) -> T:
        """Wraps a fake, so that faults also strike inside a step, at each call of it.

        A call meets a crash before and after it, a lost reply, an outage and a cancel. A crash
        unwinds the step with a `BaseException`. An outage strikes all of the fake's methods.
        `simulate` warns if no step ever calls the fake.

        Faults also reach the fake's nested clients, its context managers, the instances of a class,
        and the chained calls of a mock. Each call adds seven to nine runs. Wrap these separately,
        because faults do not reach them:

        - any other object that a call returns, as in `storage.bucket(name).upload(data)`;
        - a client that the fake keeps in a list or a dict;
        - a nested client with its own `__eq__`, such as a Pydantic model;
        - a `copy` of the wrapper.

        There are no faults in a method whose name begins with `_`, between the items of a
        generator, under `run_in_executor`, or in a call by the scenario or by a wrapped fake.
        A step cannot crash between two commits unless it calls a wrapped fake there.

        Unlike a real crash, a simulated one runs `finally` and a bare `except:`, which can still
        write to your database. If the step swallows the crash, that run is left out with a warning.
        If it retries by itself, as with tenacity, its calls get through after 100 simulated errors.

        Read data from the fake itself, because the wrapper takes a dataclass with methods for a
        nested client. You cannot subclass a wrapped class. For a static method, write
        `staticmethod(sim.service(...))`.

        Args:
            fake: An object, a class, a module, a mock or a function, plain or async.
            raises: What the real client raises when no reply comes, such as `httpx.ReadTimeout`.

        Returns:
            What to give to the application. Assert on the fake itself.

        Raises:
            Misconfigured: `raises` is not one class of exception, or `fake` is plain data.

        Example:
            ```python
            bank = FakeBank()
            monkeypatch.setattr(shop, "bank", sim.service(bank, raises=httpx.ReadTimeout))
            ```
        """
        wrapped = wrapping.wrap_fake(self._trial, self._workers, fake, raises)
        return cast("T", wrapped)  # the wrapper delegates to the fake

    @overload
    async def run(self, until: str) -> Finished[object] | Failed: ...

    @overload
    async def run(self, until: timedelta) -> None: ...

    async def run(self, until: str | timedelta | None = None) -> Finished[object] | Failed | None:
        """Runs the workflows of all queues under this run's fault, and skips the time.

        It gives up after 10,000 timers, 200 runs of schedules or timers of entities while its
        workflow waits, 200 failures of a step with unlimited attempts, or 30 real seconds in one
        step.

        Args:
            until: The id of a workflow, to run until its end, or how much time is to pass from now.
                For an entity, pass a duration, or `account.id(key, once)` for one message.

        Returns:
            The workflow's end, with the value in its stored form. `None` after a duration.

        Raises:
            TimeoutError: The workflow cannot end, as when it waits for a signal, or a step hangs.
        """
        __tracebackhide__ = True
        if isinstance(until, str):
            await self._workers.run(until, None)
            return await result(self.store, until)
        if not (isinstance(until, timedelta) and timedelta(0) <= until <= MAX_DURATION):
            raise Refused(
                "until= of sim.run() takes the id of a workflow, such as order.id(key), or a "
                f"timedelta from zero to a thousand years, and not {until!r}"
            )
        await self._workers.run(None, until)
        return None


async def simulate(
    scenario: Callable[[Simulation], Awaitable[object]],
    functions: Functions,
    /,
    *,
    skip: Collection[str] = (),
    only: str = "",
    fail_on_io: bool = False,
) -> None:
    """Runs a test twice without a fault, and then once for each fault at each step.

    The faults are a `crash` after the step's effect, a `lost reply`, an `outage` of the step's
    function for ten minutes, a `cancel`, and a lost reply with either of the last two. Each wait
    and sleep gets a `cancel`. A step that only a fault leads to, such as an undo, gets a crash and
    an outage of its own, and the step that it undoes is also cancelled during an outage. A long
    scenario gets a sample. Inside a step, faults strike only what `Simulation.service` has wrapped.

    With `no worker`, what the scenario has sent between two calls of `Simulation.run`, or the
    `cancel` of a wait, stays unread until just after the next timer, whose work then runs first.
    That is left out if the call has no hour to spare after the timer, if the scenario reaches a
    timer that the message leads to, or if a workflow has a `deadline=`. In one more run, a workflow
    that has got a signal or a message between two such calls is cancelled before it can read that.

    An entity's requests get no `cancel`, because they ignore it, but the jobs and workflows of
    `then` do. An `ask` in the scenario runs the workflows itself, so give it a `timeout=` of an
    hour, which outlasts an outage and takes no real time.

    Meanwhile `delay`, each `BlockingClient` and `open` use the store of the simulation. Every ten
    seconds, a line on stderr shows the progress.

    Messages, the texts for `only` and the sample may change in a later release.

    Sampling begins beyond 20 attempts or waits, and for outages beyond five similar steps. Of more
    than five attempts of one step, only the first and the last get faults. Steps share an outage if
    their functions have the same name. If `Retry(on=...)` excludes `ConnectionError`, a fault
    raises the first class that it names.

    One workflow runs at a time, each backoff is the shortest possible, and `random` is seeded. The
    store and the workers have their default options and codec, whatever your client names. For a
    step context, put `with step_context(...)` around this call.

    A scenario cannot use `run.transact`, `joined` with a driver's plain connection, or a store that
    was opened before it. Stop any earlier task that calls such a store's own methods, because those
    calls still reach the real store.

    Args:
        scenario: Makes new fakes, starts workflows, calls `Simulation.run`, and asserts.
        functions: The workflows, entities and jobs, with their children, as for a `Worker`. A job
            with `cron=` or `every=` gets its schedule at the first `Simulation.run`, unless the
            scenario has scheduled it by then.
        skip: Which of `"crash"`, `"lost reply"`, `"outage"`, `"cancel"` and `"no worker"` to leave
            out. `"outage"` includes `"no worker"`, so with the first four the scenario runs once.
        only: A fault as a failure names it. It is tried first, with the worker's log, and the
            others only if it passes.
        fail_on_io: Whether to fail if a workflow function, an entity or its `timers=` does I/O
            outside a step, or calls the store there. It sees and allows what it does in
            `crash_everywhere`, and so misses a fake that only changes memory. A run with such I/O
            is repeated to tell it from the first use of a cache, so keep caches between runs.

    Raises:
        AssertionError: The scenario has raised, an assertion in a step has failed, or
            `fail_on_io` has found I/O.
        Misconfigured: There is no fault to try, the scenario does what cannot be simulated, or a
            profiler is in the way of `fail_on_io`.

    Example:
        ```python
        async def scenario(sim: Simulation) -> None:
            bank = FakeBank()
            shop.bank = sim.service(bank, raises=TimeoutError)
            await order.start(sim.store, 1, 500)
            ended = await sim.run(until=order.id(1))
            assert bank.charged == (500 if isinstance(ended, Finished) else 0)
            assert isinstance(ended, Finished) or sim.cancelled


        await simulate(scenario, [order])
        ```
    """
    __tracebackhide__ = True
    if not callable(cast("object", scenario)) or hasattr(scenario, "workflow_name"):
        raise Misconfigured(f"{_NO_SCENARIO}, and not {scenario!r}")
    search = Search(partial(_play, scenario, functions, fail_on_io), parse_skip(skip))
    with running_loop_clock(), showing_progress(search.progress):
        await search.run(parse_only(only))


async def _play(
    scenario: Callable[[Simulation], object],
    functions: Functions,
    fail_on_io: bool,
    trial: Trial,
    is_first: bool,
) -> None:
    """Runs the scenario once, and leaves its error in the trial."""
    __tracebackhide__ = True
    # A coroutine always runs in a task.
    task = cast("asyncio.Task[object]", asyncio.current_task())
    workers = Workers(trial, functions)
    sim = Simulation()
    sim.store = ScenarioStore(trial, workers, task, trial.memory)
    sim.clock = trial.clock
    sim._trial, sim._workers = trial, workers  # pyright: ignore[reportPrivateUsage]
    failures: tuple[type[BaseException], ...] = (Exception, *failed_assertions())
    watching = watching_io(trial, functions) if fail_on_io else nullcontext()
    with TrialHooks(trial, workers, task).installed(), _repeatably(is_logged=is_first), watching:
        try:
            running = scenario(sim)
            if not inspect.isawaitable(running):
                raise Refused(f"{_NO_SCENARIO}, and {scenario!r} is not async")
            if await _await_unless_failed(running, trial) is False:
                raise AssertionError("the scenario has returned False")
        except failures as error:
            trial.fail(error)


async def _await_unless_failed(scenario: Awaitable[object], trial: Trial) -> object:
    """Awaits the scenario, but times out soon after the trial has failed.

    The scenario may be waiting for another task that the failure has ended.
    """
    __tracebackhide__ = True
    loop = asyncio.get_running_loop()
    timer: asyncio.TimerHandle

    def check() -> None:
        nonlocal timer
        if trial.error is None:
            timer = loop.call_later(_CHECK_EVERY, check)
        else:
            limit.reschedule(loop.time() + _CHECK_EVERY)

    async with asyncio.timeout(None) as limit:
        timer = loop.call_later(_CHECK_EVERY, check)
        try:
            return await scenario
        finally:
            timer.cancel()


@contextmanager
def _repeatably(*, is_logged: bool) -> Generator[None]:
    """Seeds `random`, and keeps the failures of a hundred trials out of the log."""
    with ExitStack() as restoring:
        restoring.callback(random.setstate, random.getstate())
        random.seed(0)
        for log in map(logging.getLogger, () if is_logged else _LOGS):
            restoring.callback(log.setLevel, log.level)
            log.setLevel(logging.CRITICAL)
        yield
