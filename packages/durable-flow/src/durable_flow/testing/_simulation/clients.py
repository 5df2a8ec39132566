"""The store as the scenario and the application's clients see it."""

import asyncio
from collections.abc import Sequence
from contextvars import ContextVar
from datetime import timedelta
from typing import cast

import durable_core.simulation as core
from durable_conformance.memory import Memory, MemoryCheckpointer, MemoryScheduler
from durable_core import keys
from durable_core.backend.loop_guard import Home
from durable_core.contract import Entry, Start, Turn
from durable_flow.entities._testing import is_request
from durable_flow.testing._io.hook import note_store_call
from durable_flow.testing._simulation.transactions import JoinableStore
from durable_flow.testing._simulation.trial import OwnStore, Refused, Trial
from durable_flow.testing._simulation.workers import Workers, refuse_wait_in_step

_PATIENCE = 5.0  # real seconds of waiting while nothing runs
# An entity's `ask` watches this placeholder id while its key is held up.
_NOBODY = f"{keys.REPLY}nobody"

_holds_up_scenario: ContextVar[bool] = ContextVar("holds_up_scenario", default=False)


class _AnyLoop(Home):
    """Allows calls from any event loop, such as a `TestClient`'s. The memory is thread-safe."""

    def check(self) -> asyncio.AbstractEventLoop:
        if (simulator := core.Simulator.inherited.get()) is not None:
            simulator.check_store(self, self._what)
        note_store_call()
        return asyncio.get_running_loop()


class ScenarioStore(JoinableStore):
    """The class of `Simulation.store`. It keeps a wait from hanging on the manual clock."""

    def __init__(
        self,
        trial: Trial,
        workers: Workers,
        scenario: asyncio.Task[object],
        memory: Memory,
        queue: str = "default",
    ) -> None:
        super().__init__(trial, memory, queue)
        self._home = home = _AnyLoop("this memory store")
        self._checkpointer = MemoryCheckpointer(memory, home=home)
        self._scheduler = MemoryScheduler(memory, queue=queue, home=home)
        trial.homes.add(home)
        self._workers = workers
        self._scenario = scenario

    async def begin(
        self, wait: timedelta, budget: timedelta, /, *, limit: int = 1, worker: str = ""
    ) -> Sequence[Turn]:
        raise self._trial.fail(
            Refused("a Worker or skip_time() on sim.store would meet no fault: use sim.run()")
        )

    async def deliver(
        self, workflow: str, value: object, /, *, once: str | None = None, asked: bool = False
    ) -> Entry[object]:
        self._note_sender()
        return await super().deliver(workflow, value, once=once, asked=asked)

    async def deliver_or_start(
        self, start: Start, message: object, /, *, once: str | None = None
    ) -> Entry[object]:
        self._note_sender()
        return await super().deliver_or_start(start, message, once=once)

    def _note_sender(self) -> None:
        """Notes whether the scenario itself sends this message.

        It is noted here, because the rest of a workflow's `ask` runs outside its caller's task.
        """
        _holds_up_scenario.set(self._is_called_by_scenario())

    def _is_called_by_scenario(self) -> bool:
        """Returns whether the caller is the scenario's task, or a blocking client's own loop."""
        is_blocking = asyncio.get_running_loop() is not self._scenario.get_loop()
        return is_blocking or asyncio.current_task() is self._scenario

    async def watch(self, workflow: str, wait: timedelta, /) -> None:
        refuse_wait_in_step(self._trial)
        if workflow == _NOBODY or is_request(self._trial.store, workflow):
            is_asking = self._is_called_by_scenario()
        else:
            is_asking = workflow.startswith(keys.REPLY) and _holds_up_scenario.get()
        if is_asking and not self._workers.is_running:
            await self._run_until(workflow, wait)
            return
        watching = asyncio.ensure_future(super().watch(workflow, wait))
        try:
            await self._await_while_running(watching)
        finally:
            watching.cancel()

    async def _run_until(self, reply: str, wait: timedelta) -> None:
        """Runs the workflows for an `ask`, whose blocked caller cannot call `Simulation.run`."""
        work = self._workers.run(reply, wait)
        loop = self._scenario.get_loop()
        running = asyncio.wrap_future(asyncio.run_coroutine_threadsafe(work, loop))
        try:
            await self._await_while_running(running)
        except asyncio.CancelledError:
            # The `ask` has its reply, but other workflows may be in a pass. Let those end first.
            await self._await_while_running(running)
            raise

    async def _await_while_running(self, future: asyncio.Future[None]) -> None:
        while True:
            before = self._trial.clock.now(), len(self._trial.timeline)
            await asyncio.wait([future], timeout=_PATIENCE)
            if future.done():
                return future.result()
            if self._trial.is_over:
                raise asyncio.CancelledError
            has_moved = before != (self._trial.clock.now(), len(self._trial.timeline))
            if not has_moved and not self._workers.is_running:
                raise self._trial.fail(
                    Refused(
                        "the scenario waits for a workflow, and nothing runs it: await "
                        "sim.run(until=...) first, and then read the result without wait=. Await "
                        "ask() directly, and call blocking code through asyncio.to_thread, or "
                        "sync_to_async in Django"
                    )
                )


class OpenedStore(ScenarioStore):
    """The store that the application gets when it opens its own URL during a trial."""

    def __init__(
        self, trial: Trial, workers: Workers, scenario: asyncio.Task[object], queue: str
    ) -> None:
        memory = cast("Memory", _DuringTrial(trial))  # `_DuringTrial` delegates to a `Memory`.
        super().__init__(trial, workers, scenario, memory, queue)

    async def begin(
        self, wait: timedelta, budget: timedelta, /, *, limit: int = 1, worker: str = ""
    ) -> Sequence[Turn]:
        """Gives no work to a worker of the application, such as that of `serve`."""
        return await OwnStore(self._trial, Memory()).begin(wait, budget)


class _DuringTrial:
    """A proxy of the trial's memory that raises once the trial is over.

    Otherwise a store that the application keeps would silently lose its later writes.
    """

    def __init__(self, trial: Trial) -> None:
        self._trial = trial

    def __getattr__(self, name: str) -> object:
        if self._trial.is_over:
            raise Refused(
                "this store or task belongs to a run of simulate() that has ended: open the store "
                "anew in each run of the scenario, and await or cancel each task there"
            )
        return getattr(self._trial.memory, name)
