"""In a worker process: follows the supervisor's orders, and checks the limits of the process."""

import asyncio
import math
import time
from asyncio.tasks import sleep
from functools import partial
from typing import Never, NoReturn, cast

from durable_flow.runtime.events import (
    Event,
    PassBegan,
    PassEnded,
    StepBegan,
    StepRaised,
    StepRecorded,
    log,
)
from durable_flow.runtime.worker import Worker
from durable_flow.runtime.worker._controls import burst_of, left_threads_of
from durable_flow.runtime.worker._loop.burst import Burst
from durable_flow.runtime.worker._processes.limits import Limits
from durable_flow.runtime.worker._processes.messages import (
    Channel,
    Finish,
    Held,
    Idle,
    Overdue,
    Resumed,
    Retire,
    Stopped,
    Uptime,
)
from durable_flow.runtime.worker._processes.recycling import Recycling
from durable_flow.runtime.worker._processes.takeover import Takeover
from durable_flow.runtime.worker._processes.time_limit import KilledSteps, TimeLimit
from durable_flow.runtime.worker._shutdown.exit import EXIT_HANDLERS, exit_now
from durable_flow.runtime.worker._shutdown.hung_threads import hung_threads
from durable_flow.runtime.worker.supervision import Control, RunningStep

_TICK = 0.1  # seconds
# `Control.abandon` requeues workflows with a delay of three seconds, and then returns within two.
_AFTER_ABANDON = 0.75  # seconds


class Watch:
    """Checks a worker's limits ten times a second, and follows the supervisor's orders.

    Create it after the worker has begun, and before it takes work.
    """

    def __init__(self, worker: Worker[Never], channel: Channel, limits: Limits) -> None:
        self._worker = worker
        # The command passes only a `Burst` to `work_in_burst`.
        self._burst = cast("Burst | None", burst_of(worker))
        self._is_idle = False  # as last reported to the supervisor
        self._channel = channel
        self._control = Control(worker)
        self._recycling = Recycling(self._control, channel, limits, worker.limit)
        self._killed_steps = KilledSteps(channel)
        self._time_limit = None
        if limits.kill_after is not None:
            self._time_limit = TimeLimit(worker, channel, limits.kill_after)
        self._takeover = None
        if limits.takeover_after is not None:
            self._takeover = Takeover(worker, channel)
        self._abandoned_at: float | None = None
        self._read_orders()
        self._task = asyncio.create_task(self._run())
        self._task.add_done_callback(partial(_stop_if_failed, worker))

    def observe(self, event: Event) -> None:
        """Handles the worker's events that cannot wait for the next periodic check."""
        if self._takeover:
            self._takeover.observe(event)
        match event:
            case PassBegan():
                self._recycling.note_run()
                if event.lapses:
                    self._read_orders()
                self._killed_steps.begin_pass(event)
            case PassEnded():
                self._recycling.check()
            case StepBegan() if self._time_limit:
                self._killed_steps.begin_step(event)
                self._publish_deadline()
            case StepRaised() | StepRecorded() if self._time_limit:
                if isinstance(event, StepRecorded):
                    self._killed_steps.note_record(event)
                asyncio.get_running_loop().call_soon(self._publish_deadline)
            case _:
                pass

    def check_when_slot_is_free(self) -> None:
        """Checks the limits as soon as the current pass's task has ended and freed its slot.

        That spares a replacement the wait for the next periodic check.
        """
        if task := asyncio.current_task():
            task.add_done_callback(lambda _: self._recycling.check())

    def _publish_deadline(self) -> None:
        if self._time_limit and self._abandoned_at is None:
            self._time_limit.publish()

    async def _run(self) -> None:
        while True:
            await sleep(_TICK)
            self._recycling.check()
            self._read_orders()
            if self._burst and self._burst.is_idle != self._is_idle:
                self._is_idle = self._burst.is_idle
                self._channel.send(Idle(self._is_idle))
            if self._time_limit and self._time_limit.check():
                await self._abandon(self._time_limit.overdue)
            if self._recycling.has_waited_enough:
                names = ", ".join(self._control.workflows)
                log.warning("the process ends with steps that are past their budget: %s", names)
                await self._abandon([])

    def _read_orders(self) -> None:
        for order in self._channel.orders.read():
            if isinstance(order, Retire):
                self._recycling.retire()
            elif isinstance(order, Uptime):
                self._control.inherit_uptime(order.seconds)
            elif isinstance(order, Overdue):
                self._killed_steps.add(order)
            elif isinstance(order, Resumed):
                self._killed_steps.discard(order.workflow)
            elif isinstance(order, Held) and self._takeover:
                self._takeover.end(order)
            elif isinstance(order, Finish) and self._burst:
                self._burst.may_end = True

    async def _abandon(self, overdue: list[RunningStep]) -> NoReturn:
        self._abandoned_at = time.monotonic()
        await self._control.abandon(overdue)
        _exit_after_abandon(self._abandoned_at)

    async def wait_if_stalled(self) -> None:
        """Keeps a stalled process alive while threads that its async steps left behind hang.

        It waits in the same way for the threads of plain steps.
        """
        if not self._recycling.has_stalled or self._abandoned_at is not None:
            return
        is_shutdown = left_threads_of(self._worker).grace.ends < math.inf
        while not is_shutdown and hung_threads(self._worker):
            if self._time_limit and self._time_limit.overdue_threads:
                return
            await sleep(_TICK)

    def close(self) -> None:
        """Stops checking, and tells the supervisor that the worker has ended."""
        if self._abandoned_at is not None:
            _exit_after_abandon(self._abandoned_at)
        self._task.cancel()
        self._channel.send(Stopped())


def _stop_if_failed(worker: Worker[Never], task: asyncio.Task[None]) -> None:
    if not task.cancelled():
        log.error("the limits of this process cannot be checked", exc_info=task.exception())
        worker.drain()


def _exit_after_abandon(began: float) -> NoReturn:
    """Ends the process and its threads, before other workers may take their workflows."""
    left = began + EXIT_HANDLERS - time.monotonic()
    exit_now(0, within=max(left, _AFTER_ABANDON))
