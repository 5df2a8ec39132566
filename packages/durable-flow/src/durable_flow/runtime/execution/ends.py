"""Waits, in a workflow, for the end of another workflow that is not a child.

`durable_flow.waiting.result_of` adds the types, and `durable_flow.runtime.history.waiters` has the
records.

[RUN-WAITERS] The call returns and records how the other workflow ends, in any queue and after any
    `Again`. The call neither starts, wakes nor cancels the other workflow. The worker or the
    `delete` that ends the other workflow notifies each waiter, also a waiter added during the last
    step.
[RUN-WAITERS-REVIVED] A waiter that comes after a revival does not get the failure from before it.
[RUN-WAITERS-LOOK] A waiter that nobody notifies polls the store: after a minute, then at doubling
    intervals of at most an hour, and before the timeout counts.
[RUN-WAITERS-WAIT] The call is a wait: the deadline is recorded when the call is first reached, and
    the call raises `Cancelled` also in a cleanup.
"""

import hashlib
from collections.abc import Awaitable, Callable
from datetime import datetime, timedelta
from functools import partial
from typing import cast

from durable_core import keys
from durable_core.contract import Catalog, Durable, Failed, Finished, Starter, Wait, offers
from durable_core.engines.records import read_outcome
from durable_core.engines.steps import check_timeout
from durable_core.errors import Misconfigured
from durable_core.history.sealing import Sealer
from durable_flow.runtime._operations.details import with_noted_details, with_noted_saga
from durable_flow.runtime._operations.waiters import Waiter, waiters_in, waking_queue
from durable_flow.runtime.client import status
from durable_flow.runtime.history._calls import has_waiting_key, waiting_calls
from durable_flow.runtime.history._children import NOTICE
from durable_flow.runtime.history.waiters import (
    AWAITED_END,
    Awaited,
    awaited_by,
    end_record,
    read_end,
)
from durable_flow.runtime.hooks.note import Notes
from durable_flow.runtime.hooks.wait import Found, Pause
from durable_flow.runtime.run import Run
from durable_flow.runtime.run._run import trusted_hooks

__all__ = ["wait_for_end"]

_FIRST_LOOK = timedelta(minutes=1)
# A store without `Starter` does not check the inbox when a workflow finishes, and so misses a
# waiter that registered during the last pass. So poll sooner there.
# Test: `test_on_a_split_store_a_waiter_soon_finds_the_end_of_a_last_step`.
_FIRST_LOOK_UNCHECKED = timedelta(seconds=1)
_LONGEST_INTERVAL = timedelta(hours=1)

_End = Finished[object] | Failed


async def wait_for_end[E](
    run: Run[E],
    key: str,
    workflow: str,
    timeout: timedelta | None,
    /,
    *,
    on_registered: Callable[[], Awaitable[None]] | None = None,
) -> Finished[object] | Failed | None:
    """Suspends a workflow until another one ends, and returns that end, or `None` at the timeout.

    Args:
        run: The run of the workflow that waits.
        key: A name that is unique within that workflow.
        workflow: The id of the other workflow. The result is returned in the stored form.
        timeout: How long to wait, from when the call is first reached.
        on_registered: Is awaited when the call has recorded that it waits.
    """
    keys.check_name(workflow, f"the id that {key!r} waits for", workflow=run.workflow)
    if timeout is not None:
        timeout = check_timeout(timeout, f"the timeout of {key!r} of workflow {run.workflow!r}")
    if workflow == run.workflow:
        raise Misconfigured(f"{key!r} of workflow {workflow!r} would wait for its own end")
    hooks = trusted_hooks(run)
    wait = _EndWait(hooks.notes, key, workflow, timeout, run.idempotency_key, on_registered)
    waits = hooks.waits
    look = wait.look_for_answer if waits.is_isolated else wait.look
    return read_end(await waits.call(key, look, other=workflow))


class _EndWait:
    """One call of `wait_for_end`, in one pass."""

    def __init__(
        self,
        notes: Notes,
        key: str,
        other: str,
        timeout: timedelta | None,
        identity_of: Callable[[str], str],
        on_registered: Callable[[], Awaitable[None]] | None,
    ) -> None:
        self._notes = notes
        self._claim = notes.claim
        self._key = key
        self._other = other
        self._timeout = timeout
        self._identity_of = identity_of
        self._on_registered = on_registered
        self._due: datetime | None = None  # when to poll the store next; set at the first pause
        self._has_waited_for_answer = False

    async def look(self) -> Found | Pause:
        """Checks once whether the other workflow has ended.

        The first check registers this workflow as a waiter. Later ones look for the notice of the
        end, and poll the store at growing intervals.
        """
        awaited = self._describe()
        store = self._checked_store()
        notice = self._notice_key()
        waiter = Waiter(
            self._other, self._notes.workflow, waking_queue(store), notice, awaited.until
        )
        register, ask = partial(_register, store, waiter), partial(_look, store, self._other)
        if has_waiting_key(self._other):
            register = ask = partial(_stay_registered, store, waiter)
        if not self._is_noted:
            ended = await self._claim.insist(self._key, register)
            await self._record_marker(awaited)
            if ended is not None:
                return Found(end_record(ended))
            if self._on_registered is not None:
                await self._claim.insist(self._key, self._on_registered)
        if notice in self._notes:
            return Found(end_record(read_end(self._notes[notice])), notice)
        shortest = _FIRST_LOOK if offers(store, Starter) else _FIRST_LOOK_UNCHECKED
        due = self._due or _earlier(awaited.since + shortest, awaited.until)
        if due <= (now := self._claim.now()):
            if (ended := await self._claim.insist(self._key, ask)) is not None:
                return Found(end_record(ended))
            if awaited.until is not None and awaited.until <= now:
                return Found(end_record(None), awaited.until)
            due = _earlier(now + min(now - awaited.since, _LONGEST_INTERVAL), awaited.until)
        self._due = due
        return Pause(Wait("time", self._key, due, AWAITED_END), notice)

    async def look_for_answer(self) -> Found | Pause:
        """Waits for a supplied result, under a test tool that lacks the other workflow.

        That result becomes the record of the call, so this runs a second time only at the timeout.
        Test: `test_a_crash_test_is_given_the_answer`.
        """
        awaited = self._describe()
        if not self._is_noted:
            await self._record_marker(awaited)
        if self._has_waited_for_answer:
            return Found(end_record(None), awaited.until)
        self._has_waited_for_answer = True
        return Pause(Wait("value", self._key, awaited.until))

    def _describe(self) -> Awaited:
        """Returns what this call waits for: as it is recorded, or else beginning now."""
        noted = awaited_by(self._notes, self._key)
        if noted is None:
            now = self._claim.now()
            return Awaited(self._other, now, None if self._timeout is None else now + self._timeout)
        if noted.workflow != self._other:
            raise Misconfigured(
                f"{self._key!r} of workflow {self._notes.workflow!r} waits for {self._other!r}, "
                f"and has waited for {noted.workflow!r} before: use another key"
            )
        return noted

    @property
    def _is_noted(self) -> bool:
        return keys.WAITS_FOR + self._key in self._notes

    async def _record_marker(self, awaited: Awaited) -> None:
        await self._notes.note(keys.WAITS_FOR + self._key, awaited.as_record())

    def _checked_store(self) -> Durable:
        if self._claim.store is None:
            raise Misconfigured(
                f"only a worker can wait for {self._other!r}, and this pass of "
                f"{self._notes.workflow!r} was given only a checkpointer"
            )
        return cast("Durable", self._claim.store)  # a pass only sets a `Durable` there

    def _notice_key(self) -> str:
        """Returns the key for the notice of the other workflow's end.

        It differs for each call, iteration, fork and awaited id.
        """
        identity = self._identity_of(self._key)
        return NOTICE + hashlib.sha256(f"{identity}{self._other}".encode()).hexdigest()[:32]


def _earlier(moment: datetime, deadline: datetime | None) -> datetime:
    return moment if deadline is None else min(moment, deadline)


async def _register(store: Durable, waiter: Waiter) -> _End | None:
    """Leaves a waiter's signal, unless the other workflow has ended. Returns that end.

    The signal does not wake the other workflow: a wakeup would cut a backoff short, and use up
    attempts. The signal has no `once`: the store remembers a `once` for longer than the signal, and
    a waiter's id may come back. This function looks twice, because the other workflow may end just
    before the signal is there. Tests:
    `test_a_waiter_that_comes_during_an_attempt_leaves_the_backoff_alone`,
    `test_a_waiter_whose_id_comes_back_hears_of_the_next_run`,
    `test_a_waiter_that_comes_just_before_the_end_is_notified`.
    """
    if (ended := await _look(store, waiter.awaited)) is not None:
        return ended
    await store.checkpointer.append(waiter.awaited, waiter.as_message())
    return await _look(store, waiter.awaited)


async def _stay_registered(store: Durable, waiter: Waiter) -> _End | None:
    """Replaces `_register` and `_look` for a job with a `waiting_key`. [RUN-JOB-WAITING-KEY-RESULT]

    A new call of the job removes the records of a finished run, and with them the signal of a
    waiter that has not been notified yet. A failure is not the end while another call of the job
    waits. So the records are read first: an end that is found later belongs to a run with all the
    calls in them.
    """
    while True:
        records = await store.checkpointer.load(waiter.awaited)
        if keys.OUTCOME in records:
            return Finished(records[keys.OUTCOME])
        ended = await _look(store, waiter.awaited)
        if isinstance(ended, Finished) or (ended is not None and not waiting_calls(records)):
            return ended
        if any(one == waiter for _, one in waiters_in(records, waiter.awaited)):
            return None
        await store.checkpointer.append(waiter.awaited, waiter.as_message())


async def _look(store: Durable, workflow: str) -> _End | None:
    """Returns how a workflow has ended, or `None` before the end."""
    ended = await _stored_end(store, workflow)
    failed = read_outcome(ended.value) if isinstance(ended, Finished) else ended
    return await with_noted_saga(store, workflow, failed) if isinstance(failed, Failed) else ended


async def _stored_end(store: Durable, workflow: str) -> _End | None:
    unknown = Failed(f"there is no workflow {workflow!r}")
    if not offers(store, Catalog):
        ended = Sealer.of(store).reveal(await store.result(workflow))
        ended = await with_noted_details(store, workflow, ended)
        is_known = ended is not None or await _has_own_records(store, workflow)
        return ended if is_known else unknown
    listed = await status(store, workflow)
    if listed is None:
        return unknown
    if listed.state == "failed":
        # Use the listing, since `result` may not show a failure in another queue. [RUN-ANY-QUEUE]
        return await with_noted_details(store, workflow, Failed(listed.reason or ""))
    if listed.state == "finished":
        return Sealer.of(store).reveal(await store.result(workflow))
    waits_for_nothing = listed.state == "waiting" and not listed.waiting
    if waits_for_nothing and not await _has_own_records(store, workflow):
        return unknown
    return None


async def _has_own_records(store: Durable, workflow: str) -> bool:
    """Returns whether a workflow has any record besides the signals of waiters.

    If the workflow was deleted just before a waiter left a signal, the signal makes the workflow
    seem to exist. Test: `test_a_deletion_just_before_the_waiter_registers_ends_the_wait`.
    """
    records = await store.checkpointer.load(workflow)
    if not all(key.startswith(keys.INBOX) for key in records):
        return True
    return len(records) > len(waiters_in(records, workflow))
