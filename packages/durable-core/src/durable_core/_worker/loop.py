"""One run of a worker: takes turns, lets their bodies run, and ends once everything is answered."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Coroutine, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import timedelta
from enum import IntEnum
from functools import partial
from typing import TYPE_CHECKING, Generic, TypeVar, cast

from durable_core._backoff import without_body
from durable_core._engine.threads import executor, slots
from durable_core._failure_report import reason_of
from durable_core._worker.crash_loops import Suspects
from durable_core._worker.decisions import HandBack
from durable_core._worker.drain import Grace
from durable_core._worker.outage import Outage
from durable_core._worker.routing import body_of_schedules
from durable_core._worker.startup import NO_FUNCTION, look_around
from durable_core._worker.turn import ActiveTurn, Body
from durable_core.errors import Misconfigured, SchemaMismatch
from durable_core.events import log
from durable_core.keys import SCHEDULE

if TYPE_CHECKING:
    from durable_core.worker import Worker

E = TypeVar("E")

_MOST_PUT_OFF = 10_000  # how many workflows without a body the worker remembers
_MOVED_CLOCK = 0.02  # how often to look at a clock that a test moves


class Stage(IntEnum):
    """How far the worker is on its way to its end. [RUN-WORK-DRAIN]"""

    WORKING = 0
    DRAINING = 1  # nothing more is taken, and passes may end or come to a step boundary
    HANDING_BACK = 2  # passes end now, except for `at_most_once` steps
    LEAVING = 3  # everything ends now


class Loop(Generic[E]):
    """Takes turns and runs them, at most `limit` at once. [RUN-WORK] [RUN-WORK-DRAIN]

    With `settling` it ends when nothing is due, and raises what the store raises. [RUN-SETTLE]
    """

    def __init__(
        self, worker: Worker[E], bodies: Mapping[str, Body[E]] | Body[E], *, settling: bool
    ) -> None:
        self.worker = worker
        self.outage: Outage = Outage(worker.lease, worker.observer)
        self.suspects: Suspects[E] = Suspects(worker, self.outage, settling=settling)
        self.grace: Grace = Grace(worker.grace)
        self._bodies: Mapping[str, Body[E]] = {} if callable(bodies) else bodies
        self._only_body: Body[E] | None = bodies if callable(bodies) else None
        self._settling = settling
        self._turns: dict[ActiveTurn[E], None] = {}
        self._stage = Stage.WORKING
        self._taking: asyncio.Task[None] | None = None
        self._runs_in = asyncio.get_running_loop()
        self._one_ended = asyncio.Event()
        self._broken: BaseException | None = None

    @property
    def is_ending(self) -> bool:
        """Whether passes are to end now, and their answers have little time left."""
        return self._stage >= Stage.HANDING_BACK

    async def run(self) -> None:
        """Works until it is told to end; a cancellation is raised once everything is answered."""
        pool = ThreadPoolExecutor(self.worker.limit, "durable")
        token = executor.set(pool)
        slots_token = slots.set(asyncio.Semaphore(self.worker.limit))
        heartbeat = asyncio.create_task(self._renew_all())
        self._taking = asyncio.create_task(self._take())
        for task in (heartbeat, self._taking):
            task.add_done_callback(self._check)
        cancelled: asyncio.CancelledError | None = None
        while True:  # a cancellation is not the end: a turn that nobody answers would lapse
            try:
                while self._turns or not self._taking.done():
                    await asyncio.wait(
                        [
                            self._taking,
                            *(turn.task for turn in self._turns if turn.task is not None),
                        ]
                    )
                heartbeat.cancel()
                await asyncio.wait((heartbeat,))
                break
            except asyncio.CancelledError as error:
                cancelled = error
                self.end(Stage.HANDING_BACK if self._stage < Stage.HANDING_BACK else Stage.LEAVING)
        slots.reset(slots_token)
        executor.reset(token)
        pool.shutdown(wait=False)
        if cancelled is not None:
            raise cancelled
        if self._broken is not None:
            raise self._broken

    # Ending

    def drain(self) -> None:
        """Stops taking turns. Any thread may call this."""
        with suppress(RuntimeError):  # the event loop is closed, and `run` with it
            self._runs_in.call_soon_threadsafe(self.end, Stage.DRAINING)

    def end(self, stage: Stage | None = None) -> None:
        """Moves to a later stage of the shutdown, or for a signal to the next one, in which no step
        begins.

        The grace time starts when `WORKING` is left. [RUN-WORK-BOUNDARY]
        """
        if stage is None:
            self.end(Stage(min(self._stage + 1, Stage.LEAVING)))
            self.grace.close()
            return
        if stage <= self._stage:
            return
        if self._stage is Stage.WORKING:
            self.grace.start()
            self._runs_in.call_later(self.worker.grace.total_seconds(), self.end, Stage.LEAVING)
        self._stage = stage
        # `begin` may have taken turns all the same: `_start` hands them back
        if self._taking is not None:
            self._taking.cancel()
        if stage >= Stage.HANDING_BACK:
            for turn in tuple(self._turns):
                turn.stop(spare=stage is Stage.HANDING_BACK)

    def _check(self, task: asyncio.Task[object]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            self.fail(error)

    def fail(self, error: BaseException) -> None:
        """Ends the worker because of an error, which `run` raises."""
        if self._broken is None:
            self._broken = error
            log.error("the worker ends: %s", reason_of(error))
        self.end(Stage.HANDING_BACK if isinstance(error, KeyboardInterrupt) else Stage.DRAINING)

    # Taking

    async def _take(self) -> None:
        worker, outage = self.worker, self.outage
        wait = timedelta(0) if self._settling else worker.lease / 3
        is_first = not self._settling
        while self._stage < Stage.DRAINING:
            if len(self._turns) >= worker.limit:
                await self._until_one_ends()
                continue
            sent = worker.monotonic()
            try:
                async with asyncio.timeout((wait + worker.lease).total_seconds()):
                    room = worker.limit - len(self._turns)
                    waited = timedelta(0) if is_first else wait
                    taken = await worker.durable.begin(
                        waited, worker.budget, limit=room, worker=worker.name
                    )
            except Exception as error:
                if self._stage >= Stage.DRAINING:
                    return
                if self._settling or isinstance(error, (Misconfigured, SchemaMismatch)):
                    raise
                await asyncio.sleep(outage.lost("begin", error))
                continue
            outage.answered("begin")
            if not self._turns:  # without turns, no renewal would notice that the store is back
                outage.answered("renew")
            for turn in taken:
                self._start(ActiveTurn(self, turn, sent))
            # Only with room left: work comes first. By then a store that detects dead processes has
            # given out their workflows.
            if is_first and len(taken) < room:
                is_first = False
                await look_around(
                    worker.durable,
                    self._body_of,
                    {turn.turn.delivery.workflow for turn in self._turns},
                )
            if self._settling and not taken:
                if not self._turns:
                    return
                await self._until_one_ends()

    async def _until_one_ends(self) -> None:
        self._one_ended.clear()
        await self._one_ended.wait()

    def _start(self, turn: ActiveTurn[E]) -> None:
        workflow = turn.turn.delivery.workflow
        if self._stage >= Stage.DRAINING:
            work = turn.answer(HandBack("the worker ends"))
        elif (body := self._body_of(workflow)) is None:
            work = turn.answer(self._without_body(workflow))
        else:
            work = turn.run(body)
        self._start_task(turn, work)

    def _start_task(self, turn: ActiveTurn[E], work: Coroutine[object, object, object]) -> None:
        self._turns[turn] = None
        turn.task = asyncio.create_task(work)
        turn.task.add_done_callback(partial(self._task_ended, turn))

    def _body_of(self, workflow: str) -> Body[E] | None:
        # every worker has the body of schedules, where the package for it is installed
        if workflow.startswith(SCHEDULE):
            make = body_of_schedules()
            return (
                None if make is None else cast("Body[E]", make(self.worker.durable, self._body_of))
            )
        name = workflow.partition("/")[0]
        body = self._only_body or self._bodies.get(name)
        return self._bodies.get("") if body is None and name == workflow else body

    def _without_body(self, workflow: str) -> HandBack:
        """Puts the workflow off: another worker, newer or older than this one, may have its body.

        Clauses: [RUN-WORK-UNKNOWN]
        """
        name, worker, now = workflow.partition("/")[0], self.worker, self.worker.monotonic()
        known = ", ".join(sorted(filter(None, self._bodies))) or "none"
        if len(worker.put_off) == _MOST_PUT_OFF:
            worker.put_off.clear()
            worker.unknown.clear()
        if name not in worker.unknown:
            worker.unknown.add(name)
            log.warning(
                "%s: this worker has no function called %r, and leaves the workflow to others; it "
                "has: %s",
                workflow,
                name,
                known,
            )
        since, until = worker.put_off.get(workflow, (now, now))
        # somebody has woken it, perhaps a worker that has its body, and this one was faster: step
        # aside
        if now < until:
            since = now
        delay = without_body(now - since)
        worker.put_off[workflow] = since, now + delay.total_seconds()
        reason = f"{NO_FUNCTION} {name!r} in the worker {worker.name}, which has: {known}"
        return HandBack(reason, delay, is_shown=True)

    def _task_ended(self, turn: ActiveTurn[E], task: asyncio.Task[object]) -> None:
        # before its first line, so nobody has answered
        if task.cancelled() and turn.answering is None:
            return self._start_task(turn, turn.answer(HandBack("the worker ends")))
        del self._turns[turn]
        self._one_ended.set()
        self._check(task)

    # Signs of life

    async def _renew_all(self) -> None:
        """Renews turns, and ends the passes of those that are lost, until it is cancelled.

        Clauses: [RUN-WORK]

        A renewal is never cancelled: on a slow network it may need several round trips, and its
        answer counts whenever it comes. Another one is sent beside it, and the pass ends only when
        none was confirmed for a whole lease.
        """
        worker, third = self.worker, self.worker.lease.total_seconds() / 3
        pause = min(third / 10, 1.0) if worker.monotonic is time.monotonic else _MOVED_CLOCK
        was_late = False
        async with asyncio.TaskGroup() as renewals:
            while True:
                due = self._runs_in.time() + pause
                await asyncio.sleep(pause)
                late = self._runs_in.time() - due
                if late >= third:
                    advice = "use in_thread for what blocks"
                    log.warning(
                        "the event loop was blocked for %.1f s, longer than a third of the lease: "
                        "%s",
                        late,
                        advice,
                    )
                was_late = late >= third / 2 and not was_late
                if was_late:
                    continue  # the answers to renewals may be here already, unread: they come first
                now = worker.monotonic()
                for turn in [
                    turn for turn in self._turns if turn.due <= now or turn.questions() is not None
                ]:
                    turn.due = now + third
                    if turn.unconfirmed and turn.claim.window_left <= 0:
                        turn.lose()
                    else:
                        renewals.create_task(turn.renew())
