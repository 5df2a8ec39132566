"""`skip_time`: runs the workflows of every queue, and moves a manual clock from timer to timer."""

import asyncio
import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from datetime import datetime, timedelta
from typing import Protocol, cast

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable, MemoryEffect
from durable_core import Failed, Finished
from durable_core.contract import Listed, Wait
from durable_core.errors import Misconfigured
from durable_core.keys import MAX_DURATION
from durable_flow.entities._testing import asked_line, failed_request_of, is_line, is_request
from durable_flow.runtime import Run, Worker, result
from durable_flow.runtime._interface.workers import is_postponed
from durable_flow.runtime.history.starts import start_note
from durable_flow.runtime.history.waiters import AWAITED_END, awaited_by

type _Function = Callable[[Run[MemoryEffect]], Awaitable[object]]


class _Job(Protocol):
    """A `@job`, whatever it takes and returns."""

    @property
    def workflow(self) -> _Function: ...


type _Work = _Function | _Job
type Functions = Mapping[str, _Work] | Sequence[_Work] | _Work

MOST_TIMERS = 10_000
_PATIENCE = 300.0  # real seconds of work at one instant of the clock
_POLL = 0.02  # real seconds between two polls for new work, while steps run


async def skip_time(
    store: MemoryDurable, functions: Functions, /, until: str | timedelta
) -> Finished[object] | Failed | None:
    """Runs workflows in all queues, and skips their sleeps, backoffs, wait timeouts and deadlines.

    The clock stands still while a step runs. A step's `timeout=`, and an `asyncio.sleep` with no
    wait beside it, take real time.

    List children and jobs too. A job's `delay` writes to its own client's store, so test that with
    `simulate` or in eager mode. To test a schedule, call `schedule` first, even for a job with
    `cron=` or `every=`, and pass a duration.

    A workflow that waits for a limit may have a timer every minute, so skip days of that with
    `clock.advance(duration)`. For a worker with your own options, advance the clock yourself and
    call `Worker.settle`.

    Args:
        store: A `MemoryDurable(clock=ManualClock())`.
        functions: The workflows, entities and jobs to run, as for a `Worker`.
        until: The id of a workflow, to run until its end, or how much time is to pass.

    Returns:
        The workflow's end, with the value in its stored form. `None` after a duration, or if no
        timer is left, as when the workflow waits for a signal without a timeout.

    Raises:
        Misconfigured: The store has no manual clock, or `until` is neither the id of a started
            workflow nor a duration.
        TimeoutError: The clock has stopped at 10,000 timers, as beside a schedule, or work has kept
            it still for five real minutes.

    Example:
        ```python
        await skip_time(store, [order, shipment], until=timedelta(days=3))
        await order.signal(store, 1, "paid", True)
        assert await skip_time(store, [order, shipment], until=order.id(1)) == Finished("shipped")
        ```
    """
    clock = _manual_clock_of(store)
    _check_until(store, until, await store.workflows(limit=sys.maxsize))
    at_start = await list_queued(store)
    end = clock.now() + until if isinstance(until, timedelta) else None
    for _ in range(MOST_TIMERS):
        await _settle(store, functions)
        if isinstance(until, str) and (ended := await result(store, until)) is not None:
            return ended
        if end is not None and clock.now() >= end:
            return None
        timers = await list_timers(store, at_start)
        stops = [one for one in (*timers, end) if one is not None and one > clock.now()]
        if not stops:
            return None
        clock.advance(min(stops) - clock.now())
    sleeping = [one.workflow for one in await list_queued(store) if one.due is not None]
    raise TimeoutError(
        f"skip_time() has not reached the end of {until} after {MOST_TIMERS:,} timers, and "
        f"{sleeping[:3]} have more: pass a duration with fewer timers as until="
    )


def _manual_clock_of(store: object) -> ManualClock:
    if isinstance(store, MemoryDurable) and isinstance(store.memory.clock, ManualClock):
        return store.memory.clock
    raise Misconfigured("skip_time() needs a MemoryDurable(clock=ManualClock())")


def _check_until(store: MemoryDurable, until: object, listed: Sequence[Listed]) -> None:
    if isinstance(until, str) and is_request(store, until):
        return
    is_duration = isinstance(until, timedelta) and timedelta(0) <= until <= MAX_DURATION
    if not is_duration and all(one.workflow != until for one in listed):
        raise Misconfigured(
            "until= of skip_time() takes the id of a started workflow, such as order.id(key), or a "
            f"timedelta from zero to a thousand years, and not {until!r}"
        )


async def list_queued(store: MemoryDurable) -> Sequence[Listed]:
    """Lists the unfinished workflows. Unlike `workflows`, it has other queues' due times."""
    return await store.workflows_by_name(limit=sys.maxsize)


def each_of(functions: Functions) -> list[object]:
    """Returns the functions, however they are given. The worker refuses a list that is wrong."""
    if isinstance(functions, Mapping):
        return list(cast("Mapping[str, object]", functions).values())
    if isinstance(functions, Sequence):
        return list(cast("Sequence[object]", functions))
    return [functions]


def for_worker(functions: Functions) -> Mapping[str, _Function] | Sequence[_Function] | _Function:
    """Changes only the type: a job that is called with a `Run` runs its workflow."""
    return cast("Mapping[str, _Function] | Sequence[_Function] | _Function", functions)


async def _settle(store: MemoryDurable, functions: Functions) -> None:
    """Runs workers until no queue has work.

    It also takes work that becomes due during a step, such as the `cancel` that is to stop it.
    """
    loop = asyncio.get_running_loop()
    deadline = loop.time() + _PATIENCE
    workers: set[asyncio.Task[None]] = set()
    try:
        while loop.time() < deadline:
            for queue in await queues_with_work(store):
                worker = Worker(store.in_queue(queue))
                workers.add(asyncio.create_task(worker.settle(for_worker(functions))))
            if not workers:
                return
            ended, workers = await asyncio.wait(workers, timeout=_POLL)
            await asyncio.gather(*ended)  # noqa: TID251 # a group would wrap their errors
        busy = [one.workflow for one in await list_queued(store) if one.state in ("running", "due")]
        raise TimeoutError(
            f"skip_time() has waited {_PATIENCE:.0f} s for {busy[:3]}: the clock stands still "
            "while a workflow or its step runs, so let that end without a timer"
        )
    finally:
        for task in workers:
            task.cancel()
        if workers:
            await asyncio.wait(workers)


async def queues_with_work(store: MemoryDurable) -> list[str]:
    return [seen.queue for seen in await store.queues() if seen.due and not seen.paused]


async def list_timers(store: MemoryDurable, at_start: Sequence[Listed]) -> list[datetime | None]:
    """Returns the times at which workflows are due, without their polls.

    A poll that was planned before `at_start` counts: the test may have added the missing function.
    """
    due_at_start = {one.workflow: one.due for one in at_start}
    timers: list[datetime | None] = []
    for one in await list_queued(store):
        if one.due is None or one.due == due_at_start.get(one.workflow):
            timers.append(one.due)
        else:
            timers += await _without_polls(store, one)
    return timers


async def _without_polls(store: MemoryDurable, one: Listed) -> list[datetime | None]:
    """Leaves out the polls of `result_of`, of an entity, and of a worker without the function.

    Those of a `run.ask` count unless its key is held up, since only they find a skipped request.
    """
    awaits_child = any(wait.kind == "child" and wait.due == one.due for wait in one.waiting)
    if is_postponed(one) or (awaits_child and is_line(store, one.workflow)):
        return []
    waits = [wait for wait in one.waiting if not await _asks_held_up_key(store, one.workflow, wait)]
    is_poll = any(
        wait.due == one.due and (wait.type == AWAITED_END or wait not in waits)
        for wait in one.waiting
    )
    if not is_poll:
        return [one.due]
    records = await store.checkpointer.load(one.workflow)
    # A `deadline=` is not listed as a wait, so only the polls move the clock towards it.
    if start_note(records).deadline is not None:
        return [one.due]
    return [
        awaited.until if (awaited := awaited_by(records, wait.key)) else wait.due for wait in waits
    ]


async def _asks_held_up_key(store: MemoryDurable, workflow: str, wait: Wait) -> bool:
    if (name := asked_line(store, workflow, wait)) is None:
        return False
    if (line := await store.locate(name)) is None:
        return False
    failed = await store.workflows(prefix=f"{name}/", state="failed")
    return is_postponed(line) or failed_request_of(line, failed) is not None
