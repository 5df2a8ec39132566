"""Who waits for the end of a workflow that is not their child, and how they hear of it.

    await wait_for_end(run, "imported", "import/7", None)  # in the waiter

A waiter leaves a signal in the awaited workflow. A signal outlasts `Again` and a failure, also
under a worker that knows nothing of waiters, and the store refuses a finish that has not seen the
signal.
[DUR-FINISH-UNREAD] Whoever ends that workflow sends each waiter a *notice*: an `end_record` under
the key `ended:durable:waiter/ID`. Test: `test_one_event_reaches_many_waiters_and_late_ones`.
"""

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from datetime import datetime

from durable_core import keys
from durable_core.backend.crossings import Sender, on_behalf_of
from durable_core.contract import (
    Durable,
    Failed,
    Finished,
    NamedQueue,
    Pass,
    Starter,
    Value,
    offers,
)
from durable_core.engines.failures import with_saga
from durable_core.errors import Fenced
from durable_flow.runtime import history
from durable_flow.runtime._operations.store_calls import send_to_engine
from durable_flow.runtime.history._sagas import ending_of_sagas
from durable_flow.runtime.history.signals import History, Signal, signals_in
from durable_flow.runtime.history.waiters import end_record

_SENDERS = 16  # concurrent calls to the store
_PATIENCE = 10.0  # seconds for one call


class Waiter(Value):
    """A workflow that waits for the end of another one.

    Attributes:
        awaited: The id of the workflow that it waits for.
        workflow: The id of the waiter.
        queue: The `waking_queue` of the waiter's store.
        notice: The key under which the waiter gets the end.
        until: The deadline, if the wait has a timeout.
    """

    awaited: str
    workflow: str
    queue: str
    notice: str
    until: datetime | None

    def as_message(self) -> dict[str, object]:
        """Returns the entry for the inbox of the awaited workflow."""
        until = None if self.until is None else self.until.isoformat()
        value = [self.awaited, self.workflow, self.queue, self.notice, until]
        return Signal(keys.WAITER, value, has_id=True).as_message()


def waking_queue(durable: Durable) -> str:
    """Returns the queue in which a store wakes any workflow, or `""` if it wakes each in its own.

    The scheduler of a split store knows no queue but its own.
    """
    scheduler = durable.scheduler
    if not offers(durable, Starter) and offers(scheduler, NamedQueue):
        return scheduler.queue
    return ""


def waiters_in(records: History, workflow: str) -> list[tuple[Signal, Waiter]]:
    """Returns the workflows that wait for this one, each with the signal that says so.

    A stored fork may also have the signals of its source's waiters, which are left out.
    """
    return waiters_among(signals_in(records), workflow)


def waiters_among(signals: Iterable[Signal], workflow: str) -> list[tuple[Signal, Waiter]]:
    """Returns the waiters for a workflow that these signals register."""
    found: list[tuple[Signal, Waiter]] = []
    for signal in signals:
        waiter = _read_waiter(signal.value) if signal.key == keys.WAITER else None
        if waiter is not None and waiter.awaited == workflow:
            found.append((signal, waiter))
    return found


def _read_waiter(value: object) -> Waiter | None:
    match value:
        case [str(awaited), str(workflow), str(queue), str(notice), str() | None as until]:
            deadline = None if until is None else datetime.fromisoformat(until)
            return Waiter(awaited, workflow, queue, notice, deadline)
        case _:
            return None


def signals_to_keep(records: History, workflow: str, now: datetime) -> list[Signal]:
    """Returns the signals of the waiters that a restart keeps: all that have not timed out.

        return Again(page + 1)  # in the awaited workflow; this is not the end that they wait for

    Test: `test_it_waits_through_again_for_the_real_end`.
    """
    found = waiters_in(records, workflow)
    return [signal for signal, waiter in found if waiter.until is None or now < waiter.until]


def with_saga_of(records: History, ended: Finished[object] | Failed) -> Finished[object] | Failed:
    """Returns a workflow's end for its waiters, with `saga` set if it failed or was cancelled."""
    failed = history.read_outcome(ended.value) if isinstance(ended, Finished) else ended
    return with_saga(failed, ending_of_sagas(records)) if isinstance(failed, Failed) else ended


async def notify_waiters(
    durable: Durable,
    workflow: str,
    records: History,
    ended: Finished[object] | Failed,
    sender: Sender | None = None,
) -> None:
    """Sends the end of a workflow to its waiters, once the store has that end. [RUN-WAITERS]"""
    await notify(durable, (waiter for _, waiter in waiters_in(records, workflow)), ended, sender)


async def notify(
    durable: Durable,
    recipients: Iterable[Waiter],
    ended: Finished[object] | Failed,
    sender: Sender | None = None,
) -> None:
    """Sends a workflow's end to some waiters, on behalf of the pass `sender` if there is one.

    This function raises nothing, and gives up on a store that does not reply: a waiter also polls
    for the end by itself.
    """
    waiters = dict.fromkeys(recipients)
    if not waiters:
        return
    remaining = iter(waiters)
    notice = end_record(ended)
    own_queue = waking_queue(durable)

    async def send_notice(waiter: Waiter) -> None:
        nonlocal sender
        if sender is not None:
            holder, has_ended = sender
            try:
                with on_behalf_of(durable.checkpointer, holder, has_ended=has_ended):
                    await send_to_engine(durable, waiter.workflow, waiter.notice, notice)
                return
            except Fenced:
                if not await _is_run_over(durable, holder):
                    raise
                sender = None
        await send_to_engine(durable, waiter.workflow, waiter.notice, notice)

    async def send_notices() -> None:
        with suppress(Exception, Fenced):
            for waiter in remaining:
                async with asyncio.timeout(_PATIENCE):
                    can_wake = own_queue in ("", waiter.queue)
                    if can_wake:
                        await send_notice(waiter)
                    else:
                        await _leave_notice(durable, waiter, notice)

    async with asyncio.TaskGroup() as group:
        for _ in range(min(_SENDERS, len(waiters))):
            group.create_task(send_notices())


async def _is_run_over(durable: Durable, holder: Pass) -> bool:
    """Returns whether no later pass will notify the waiters of the run that a pass has ended.

        await batch.send(store, key, message, start=None)  # just after the last batch has ended

    Such a new start fences the pass and removes the waiters' signals. Unless they are notified now,
    they would get the next run's result.

    Clauses: [RUN-CROSSING-NOTICE]
    """
    history = await durable.checkpointer.history(holder.workflow)
    if (outcome := history.get(keys.OUTCOME)) is not None and outcome.token == holder.token:
        return True
    started = history.get(keys.INPUT)
    return started is None or (started.token is None and started.at > holder.at)


async def _leave_notice(durable: Durable, waiter: Waiter, notice: object) -> None:
    """Records a notice without a wakeup. The waiter reads the notice at the next poll.

    A split store cannot wake a waiter in another queue.
    Test: `test_on_a_split_store_a_waiter_soon_finds_the_end_of_a_last_step`.
    """
    records = await durable.checkpointer.load(waiter.workflow)
    is_unfinished = bool(records) and keys.OUTCOME not in records
    if is_unfinished:
        await durable.checkpointer.supply(waiter.workflow, waiter.notice, notice)
