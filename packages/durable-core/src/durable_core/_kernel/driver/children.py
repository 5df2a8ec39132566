"""`Children`: starts the children of a pass, retries the failed ones, and cancels them."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from functools import partial

from durable_core import history, keys
from durable_core._children.deletion import forbids_starts
from durable_core._children.starts import IN_CLEANUP, ChildStarts
from durable_core._kernel.calls import Call, Child
from durable_core._kernel.driver.writer import Writer
from durable_core._kernel.machine.lone_waits import is_child_retried
from durable_core._operations.carrying import carried_block
from durable_core._operations.child_retries import allow_retry, awaits_retry, latest_end
from durable_core._operations.family import cancel_child, cancel_if_started
from durable_core._operations.store_calls import revive_failed
from durable_core.backend import _sizes
from durable_core.backend._excerpts import load_at_least
from durable_core.contract import Durable, Failed, T, Wait
from durable_core.errors import DurableError, Misconfigured
from durable_core.history._children import (
    child_of,
    is_start_requested,
    read_child_result,
    repeated_start_key,
)
from durable_core.history._holds import Held
from durable_core.history._retries import attempt_count, attempt_key

_RECHECK = timedelta(seconds=2)  # while the child of a deleted workflow with this id cleans up
_SOONEST_LOOK = timedelta(seconds=1)  # for a retried child, which only wakes its parent
_LATEST_LOOK = timedelta(hours=1)


class Children:
    """Serves the calls of `run.child` in one pass. An *end* has the form of an `ended:` record.

    Attributes:
        looks: When to ask again for the end of a retried child, by the key of its call.
    """

    def __init__(self, writer: Writer, durable: Durable | None) -> None:
        self.looks: dict[str, datetime] = {}
        self._journal = writer.journal
        self._writer = writer
        self._records = writer.records
        self._durable = durable
        self._starts = ChildStarts(self._records, durable, carried_block.get())
        self._asked: dict[str, datetime] = {}
        self._rechecks: dict[str, datetime] = {}
        self._later_ends: dict[str, object] = {}  # the failures of retried or deleted children
        self._cancelled: set[str] = set()

    def begin_turn(self) -> None:
        """Asks again how the retried children stand, since a wakeup need not leave a record."""
        self.looks.clear()
        self._rechecks.clear()

    def has_begun(self, call: Call) -> bool:
        """Returns whether a call has started a child, or a crash has interrupted that."""
        if not isinstance(work := call.work, Child):
            return False
        if keys.CHILD + call.key in self._records:
            return True
        return self._records.get(keys.STARTING + work.start.workflow) == call.key

    def may_have_begun(self, call: Call) -> bool:
        """Returns whether the store has to be asked: early releases noted a start only after it."""
        return self.has_begun(call) or (self._durable is not None and not call.is_interrupted)

    def report_of(self, call: Call) -> str | None:
        """Returns the key of the child's first end, if that has come and still counts."""
        key = history.child_end_key(self._records, call.key)
        if key not in self._journal.positions or self._is_being_deleted:
            return None
        return None if is_child_retried(self._journal, call, self._records[key]) else key

    def end_of(self, call: Call) -> object:
        """Returns the end of a child, or `None` if it has none."""
        if (key := self.report_of(call)) is not None:
            return self._records[key]
        if self._journal.was_withdrawn(call) and call.key in self._journal.positions:
            return {"value": self._records[call.key]}  # of its retry, or from an operator
        return self._later_ends.get(call.key)

    @property
    def _is_being_deleted(self) -> bool:
        return keys.DELETING in self._records and keys.CANCEL not in self._records

    def wait_of(self, call: Call) -> Wait:
        if self._is_being_deleted:
            return Wait("time", keys.DELETING, None)
        if (due := self._rechecks.get(call.key)) is not None:
            return Wait("time", call.key, due)
        return Wait("child", call.key, None)

    # Starting

    def needs_start(self, call: Call) -> bool:
        """Returns whether a child has to be started now, also again for an operator."""
        records = self._records
        if keys.CHILD + call.key in records and not is_start_requested(records, call.key):
            return False
        is_put_off = self._rechecks.get(call.key, records.claim.holder.at) > records.claim.now()
        return not is_put_off and not forbids_starts(records)

    async def start(self, call: Call, work: Child, holds: Sequence[Held]) -> None:
        """Is an activity, which nothing stops."""
        records = self._records
        is_repeat = keys.CHILD + call.key in records
        try:
            start = work.start
            if is_repeat:
                start = replace(start, workflow=child_of(records, call.key))
            else:
                await self._starts.note(call.key, start, work.refusals)
            start = self._starts.with_notes(start, holds)
            end = await self._starts.start_and_record(call.key, start)
        except DurableError as refused:
            await self._writer.add_raised(call, refused)
            return
        if end is IN_CLEANUP:
            self._rechecks[call.key] = records.claim.now() + _RECHECK
            return
        self._rechecks.pop(call.key, None)
        if is_repeat:
            await records.note(repeated_start_key(records, call.key), None)
        self._journal.add(keys.CHILD + call.key)
        if end is not None:
            await self._writer.refresh()

    # Retrying

    def needs_look(self, call: Call) -> bool:
        """Returns whether it is time to ask the store how a retried child stands."""
        key = history.child_end_key(self._records, call.key)
        if key not in self._journal.positions or self.end_of(call) is not None:
            return False
        if not is_child_retried(self._journal, call, self._records[key]):
            return False
        if call.key not in self.looks or self._asked[call.key] < self._journal.known_until:
            return True  # each poll for news asks for the child too
        return self.looks[call.key] <= self._records.claim.now()

    async def look(self, call: Call) -> None:
        """Passes the parent's retry on to a failed child, once, and then asks for its next end."""
        records = self._records
        child = child_of(records, call.key)
        self._asked[call.key] = self._journal.known_until
        retried_at = self._retried_at(call)
        is_due = False
        if not call.is_interrupted and call.key not in self._cancelled:
            if retried_at is None:
                is_due = await self._allow_retry(call, child)
            else:
                is_due = await self._ask(call, awaits_retry, child)
        if is_due:
            with records.crossing():
                await self._ask(call, revive_failed, child)
        ended = await self._ask(call, latest_end, child)
        if ended is None or (is_due and isinstance(ended, Failed)):
            now = records.claim.now()
            waited = now - (retried_at or now)
            self.looks[call.key] = now + min(max(waited, _SOONEST_LOOK), _LATEST_LOOK)
            return
        end = history.child_end_record(ended)
        if (result := read_child_result(end)) is None:
            self._later_ends[call.key] = end
            return
        with _sizes.copying():
            await self._writer.record(call.key, result.value)

    async def _allow_retry(self, call: Call, child: str) -> bool:
        """The child is only made due after this record, so no crash retries it a second time."""
        records = self._records
        await self._writer.prepare()
        with records.crossing():
            is_allowed = await self._ask(call, partial(allow_retry, parent=records.workflow), child)
        attempt = history.Attempt("Failed", "its child is retried", 1, records.claim.now())
        write = partial(records.record_attempt, call.key, attempt)
        await self._writer.place(write, history.next_attempt_key(records, call.key))
        return is_allowed

    def ended_since(self, call: Call) -> datetime:
        """Returns from when an end counts that only a look has found, so that no timer beats it."""
        retried_at = self._retried_at(call) if self._journal.was_withdrawn(call) else None
        return retried_at or self._journal.known_until

    def _retried_at(self, call: Call) -> datetime | None:
        """Returns when the child was retried, if that was after the call's last withdrawal."""
        journal = self._journal
        last = attempt_key(call.key, attempt_count(self._records, call.key))
        if journal.positions.get(last, -1) < journal.standing.withdrawn_at[call.name]:
            return None
        return history.next_attempt_due(self._records, call.key)

    # Cancelling

    async def cancel(self, call: Call, work: Child, reason: str) -> bool:
        """Asks a child to stop, once in a pass. Returns whether it has done so now."""
        records = self._records
        if call.key in self._cancelled or self.end_of(call) is not None:
            return False
        self._cancelled.add(call.key)
        await self._writer.prepare()
        child = work.start.workflow
        with records.crossing():
            if keys.CHILD + call.key in records:
                child = child_of(records, call.key)
                exists = await self._ask(call, partial(_cancel_once, reason=reason), child)
            else:
                link = records.parent_record(call.key)
                cancel = partial(cancel_if_started, link=link, reason=reason)
                exists = await self._ask(call, cancel, child)
        if not exists and self.has_begun(call):
            await self._writer.refresh()
            gone = history.RecordedFailure("Deleted", f"{child!r} does not exist")
            self._later_ends[call.key] = gone.as_record()
        elif exists and keys.CHILD + call.key not in records:
            await self._writer.record(keys.CHILD + call.key, child)
        self.looks.pop(call.key, None)
        return True

    def _ask(
        self, call: Call, request: Callable[[Durable, str], Awaitable[T]], child: str
    ) -> Awaitable[T]:
        if self._durable is None:
            raise Misconfigured(
                f"only a worker can reach {child!r}, and this pass of {self._records.workflow!r} "
                "was given only a checkpointer"
            )
        return self._records.claim.insist(call.key, partial(request, self._durable, child))


async def _cancel_once(durable: Durable, child: str, reason: str) -> bool:
    """A second request would wake a child whose cleanup has failed, and that child its parent."""
    if keys.CANCEL in await load_at_least(durable.checkpointer, child, [keys.CANCEL]):
        return True
    return await cancel_child(durable, child, reason)
