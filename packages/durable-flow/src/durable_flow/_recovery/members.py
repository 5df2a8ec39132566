"""What the history of one workflow shows about its failure."""

from bisect import bisect_right
from collections.abc import Collection, Iterator, Mapping
from datetime import datetime
from functools import cached_property

from durable_core import keys
from durable_core.contract import Listed, Written
from durable_flow._recovery.reasons import mentions_error
from durable_flow._saga.finish_records import BEGUN
from durable_flow._saga.records import (
    Decision,
    Pivot,
    decision_key,
    decisions_in,
    ends_with_decision,
    noted_open,
    open_undos,
    pivot_in,
)
from durable_flow._timeline.wording import is_named_step
from durable_flow.entities._records.seen import (
    LineSeen,
    RequestSeen,
    is_cancel_ignored,
    read_line,
    read_request,
)
from durable_flow.entities._records.seen_asks import open_asks
from durable_flow.runtime import history
from durable_flow.runtime._interface.histories import (
    HoldUp,
    InspectedCall,
    Inspection,
    Refusal,
    answer_keys,
    batch_of,
    end_key,
    is_group,
    is_item,
)
from durable_flow.runtime._interface.operators import deciding_parent
from durable_flow.runtime.history.reasons import JOB_STEP, split_reason

_COMPARED = 200  # only so many characters of a reason are compared, since a store may shorten it


class Member:
    """A snapshot of one workflow's status and history, with what they say about a retry."""

    def __init__(self, listed: Listed, written: Mapping[str, Written]) -> None:
        self.listed = listed
        self.workflow = listed.workflow
        self.written = written
        self.records = {key: record.value for key, record in written.items()}
        self.reader = Inspection(self.records)
        self.is_failed = listed.state == "failed"
        self.is_cancelled = keys.CANCEL in written and not is_cancel_ignored(self.records)
        # The call whose `StepFailed` has failed the workflow, if any.
        self.raised = split_reason(listed.reason or "")[0]
        self.parent = history.parent_of(self.records)
        self.children = {call: str(child) for call, child in history.children(self.records).items()}

    def call(self, name: str) -> InspectedCall:
        """Returns what the workflow's history says about a call."""
        return self.reader.call(name)

    @cached_property
    def call_by_child(self) -> Mapping[str, str]:
        """The name of the call that has started each child."""
        return {child: call for call, child in self.children.items()}

    @cached_property
    def hold_up(self) -> HoldUp | None:
        """What keeps the workflow's cancellation from completing, if anything."""
        return self.reader.hold_up if self.is_cancelled else None

    @cached_property
    def deadline(self) -> datetime | None:
        """The workflow's deadline, after which a retry cancels it. `None` once it is cancelled."""
        started = self.written.get(keys.STARTED)
        if started is None or self.is_cancelled:
            return None
        return self.reader.deadline(started.at)

    @property
    def is_job(self) -> bool:
        """Whether the workflow's only call is the step of a job."""
        return JOB_STEP in self.calls and not any(map(is_named_step, self.calls))

    @cached_property
    def line(self) -> LineSeen | None:
        """The state of an entity's key, if this is the workflow of such a key."""
        return read_line(self.written)

    @cached_property
    def request(self) -> RequestSeen | None:
        """The state of an entity's request, if this is the workflow of such a request."""
        return read_request(self.records)

    @cached_property
    def open_asks(self) -> Mapping[str, str]:
        """For each `run.ask` that waits for a reply, the id of its request."""
        return open_asks(self.listed, self.records)

    def has_reason(self, text: str) -> bool:
        """Returns whether the workflow's last failure is a `GiveUp` with this text."""
        return (self.listed.reason or "")[:_COMPARED] == text[:_COMPARED]

    def has_failed_with(self, error: type[Exception]) -> bool:
        """Returns whether the stored reason names an exception."""
        return mentions_error(self.listed.reason or "", error)

    # Sagas

    @cached_property
    def decisions(self) -> list[Decision]:
        """The record of each of the workflow's sagas that is undone, or being undone."""
        return decisions_in(self.records)

    @cached_property
    def open_undos(self) -> list[str]:
        """The undos of the sagas in which the workflow has failed, and that are still open."""
        return open_undos(self.records)

    @property
    def next_undo(self) -> str:
        """The next undo of a saga that is being undone, or ""."""
        return next((undo for one in self.decisions for undo in one.owed(self.records)), "")

    @cached_property
    def pivot(self) -> Pivot | None:
        """Whether the last saga is before, at or past its point of no return, if that is known."""
        return pivot_in(self.records)

    @property
    def is_finish_in_reach(self) -> bool:
        """Whether each open saga has a `finish`, and the last failed pass has entered its block."""
        return all(block.has_finish for block in noted_open(self.records).values())

    @property
    def begun_pivot(self) -> str:
        """The step of `Saga.finish` that keeps a cancellation from undoing that saga, or ""."""
        return self.pivot.step if self.pivot else ""

    @property
    def unanswered_pivot(self) -> str:
        """The step of a `Saga.finish` that has begun and has no outcome yet, or ""."""
        return self.pivot.step if self.pivot and self.pivot.side == "at" else ""

    @property
    def is_pivot_in_trouble(self) -> bool:
        """Whether the `unanswered_pivot` has failed or lost its worker, or delays `cancel`."""
        if not (step := self.unanswered_pivot):
            return False
        has_failed = self.is_failed or self.listed.lapses > 0 or self.call(step).was_tried
        return has_failed or self.hold_up is not None

    def precedes_pivot(self, call: str) -> bool:
        """Returns whether a call has begun before the `begun_pivot`."""
        if not self.begun_pivot or call not in self._first_positions:
            return False
        return self._first_positions[call] < self._positions[BEGUN + self.begun_pivot]

    @cached_property
    def is_undone(self) -> bool:
        """Whether the workflow has failed with the `Undone` of one of its sagas."""
        reason = self.listed.reason or ""
        ended = (one for one in self.decisions if one.has_ended(self.records))
        return self.is_failed and any(one.message[:_COMPARED] in reason for one in ended)

    @property
    def is_last_saga_undone(self) -> bool:
        """Whether the workflow's last saga was undone, and no other has followed."""
        if self.open_undos or not self.decisions or not self.decisions[-1].has_ended(self.records):
            return False
        return ends_with_decision(self.records)

    def precedes_undo(self, call: str) -> bool:
        """Returns whether a call has begun before a saga was undone."""
        if not self.decisions or call not in self._first_positions:
            return False
        return (
            self._first_positions[call] < self._positions[decision_key(self.decisions[-1].number)]
        )

    # What a retry runs

    @cached_property
    def refusal(self) -> Refusal | None:
        """Why a worker refuses to run the failed calls again, unless the retry is forced."""
        refusal = self.reader.refusal if self.is_failed else None
        return refusal if refusal is not None and refusal.may_force else None

    @property
    def cancelled_by_force(self) -> tuple[str, ...]:
        """The failed calls at which a forced retry raises `Cancelled`, and so runs the cleanup."""
        if self.refusal is None or self.hold_up is None or not self.hold_up.repeats_nothing:
            return ()
        return self.refusal.calls

    @property
    def has_failed_in_handler(self) -> bool:
        """Whether a plain retry repeats no call, but may get past a fixed bug in an `except`."""
        refusal = self.refusal
        is_handler = refusal is not None and not refusal.is_futile
        return is_handler and set(self.reruns) <= set(self._forced_calls)

    @property
    def needs_parent(self) -> bool:
        """Whether this is a failed child with more left to do than cleanup. [RUN-RETRY-CHILD]"""
        return self.is_failed and deciding_parent(self.records) is not None

    @cached_property
    def noted(self) -> frozenset[str]:
        """The calls that a retry runs again although their failures are recorded."""
        return frozenset([*self.reader.reopened_by_retry, *self._forced_calls])

    @property
    def _forced_calls(self) -> tuple[str, ...]:
        """The steps and children that only a forced retry runs."""
        return () if self.refusal is None else self.refusal.calls

    @cached_property
    def reruns(self) -> list[str]:
        """The failed calls that a retry of the workflow runs again."""
        return [call for call in self.calls if self.is_rerun(call)]

    def is_rerun(self, call: str) -> bool:
        """Returns whether a retry of the workflow runs a failed call again."""
        recorded = self.call(call)
        if any(call in one.stopped or call in one.children for one in self.decisions):
            return False
        if call in self._forced_calls:
            return True
        if self.is_cancelled:  # a retry of a cancelled workflow runs only its cleanup
            names = self._retried_cleanup
            return call in names or (not recorded.has_result and self._batch_of(call) in names)
        if call in self.children:
            return self._has_round(call)
        if call in self.noted:
            return True
        return recorded.was_tried and not (recorded.has_result or recorded.has_failed)

    def _has_round(self, call: str) -> bool:
        """Returns whether the failing pass has prepared the call of a child for a retry."""
        is_noted = call in self.noted and self.call(call).has_failed_child
        return is_noted or self.call(call).has_reopened_child

    @cached_property
    def unseen_calls(self) -> set[str]:
        """The parallel calls that had neither returned nor raised when the workflow last ran."""
        return self.reader.open_parallel_calls

    @cached_property
    def _retried_cleanup(self) -> frozenset[str]:
        return self.reader.retried_cleanup

    @cached_property
    def rerun_children(self) -> list[str]:
        """The ids of the failed children that a retry runs again, or whose new end it takes."""
        calls = (call for call in self.reruns if self.call(call).has_failed_child)
        return [self.children[call] for call in calls]

    @cached_property
    def failed_children(self) -> list[str]:
        """The ids of the children that have failed, and whose calls have got no result since."""
        children = self.children.items()
        return [child for call, child in children if self.call(call).has_failed_child]

    @cached_property
    def kept_children(self) -> list[str]:
        """The `failed_children` that a retry does not run again: it replays their failure."""
        return [one for one in self.failed_children if not self.is_rerun(self.call_by_child[one])]

    @cached_property
    def dropped_children(self) -> list[str]:
        """The children that were cancelled, or have not ended and so may yet be cancelled."""
        return [
            child
            for call, child in self.children.items()
            if end_key(child) not in self.records or self.child_end(call) == "Cancelled"
        ]

    @property
    def has_ended_as_cancelled(self) -> bool:
        """Whether the workflow has ended as cancelled."""
        return self.reader.cancellation.has_ended_workflow

    @property
    def has_gone_on(self) -> bool:
        """For a child that once failed: whether it has been retried, and runs or has succeeded."""
        return not self.is_failed and not self.has_ended_as_cancelled

    def children_finished_since(self, call: str) -> list[str]:
        """Returns the children that have succeeded since a call began. A fork repeats them."""
        began = self._first_positions.get(call, len(self.records))
        return [
            child
            for other, child in self.children.items()
            if self._positions.get(end_key(child), -1) > began
            if self.call(other).has_result or not self.child_end(other)
        ]

    @cached_property
    def has_new_child_result(self) -> bool:
        """Whether the call of a child has got a result since the workflow last ran."""
        return not self.just_supplied.isdisjoint(self.children)

    def child_end(self, call: str) -> str:
        """Returns "Failed", "Cancelled" or "Deleted" if that was the first end of a child."""
        return self.call(call).child_failure

    # What has followed a failure

    @cached_property
    def _positions(self) -> Mapping[str, int]:
        return {key: position for position, key in enumerate(self.records)}

    @cached_property
    def _first_positions(self) -> Mapping[str, int]:
        first = self.reader.first_work(answer_keys(self.written))
        return {call: self._positions[key] for call, key in first.items()}

    def _is_earlier_sibling(self, other: str, call: str, failure: str) -> bool:
        """Returns whether the child of `other` was called before the child of `call` failed.

        In a wide `gather`, one child may fail before the start of another is recorded.
        """
        if call not in self.children or other not in self._called_at:
            return False
        return self._called_at[other] < self._positions[failure]

    @cached_property
    def _called_at(self) -> Mapping[str, int]:
        """The position of the first record that shows the call of each child."""
        first: dict[str, int] = {}
        for key, position in self._positions.items():
            for call in self.reader.calls_announced_by(key):
                if call in self.children:
                    first.setdefault(call, position)
        return first

    @cached_property
    def calls(self) -> list[str]:
        """The steps and children that have a record, in the order of their first records."""
        return list(self._first_positions)

    def first_failure(self, call: str) -> str | None:
        """Returns the key of the first failure of a call that the workflow's code could see."""
        return self.call(call).first_failure_key

    def is_followed(self, call: str) -> bool:
        """Returns whether another call has followed the first failure of a call."""
        return any(self.calls_after(self.first_failure(call), call))

    def calls_after(self, key: str | None, call: str) -> Iterator[str]:
        """Yields the calls that began after the record `key`, which belongs to `call`.

        The other items of the same `run.each` or `run.children` are left out.
        """
        if key is None:
            return
        # A call that is numbered like an item of the batch may be a compensation. Only a
        # `StepFailed` would then stay final, so for any other kind of failure the batch's calls
        # count too.
        is_ambiguous = key in (self.call(call).start_key, call) or self.reader.is_caught(key)
        batch = "" if is_ambiguous else self._batch_of(call)
        start = bisect_right(
            self.calls, self._positions[key], key=self._first_positions.__getitem__
        )
        for index in range(start, len(self.calls)):
            later = self.calls[index]
            is_of_batch = bool(batch) and batch == self._batch_of(later)
            if later != call and not is_of_batch and not self._is_earlier_sibling(later, call, key):
                yield later

    def kept_after(self, failures: Mapping[str, str | None]) -> list[str]:
        """Returns the calls after the earliest of `failures`, except those that a retry runs again.

        `failures` has the key of a record for each failed call.
        """
        recorded = [(key, call) for call, key in failures.items() if key is not None]
        if not recorded:
            return []
        key, call = min(recorded, key=lambda failure: self._positions[failure[0]])
        later = self.calls_after(key, call)
        return [one for one in later if self.call(one).has_result or not self.is_rerun(one)]

    @cached_property
    def calls_since_cancel(self) -> Collection[str]:
        """The calls that have begun since the request to cancel the workflow, in their order."""
        return dict.fromkeys(self.calls_after(keys.CANCEL, "") if self.is_cancelled else ())

    @cached_property
    def reactions(self) -> list[str]:
        """The calls that may have compensated for what a retry runs again.

            try:
                await asyncio.gather(send(1), send(2))  # 2 fails while the refund for 1 runs
            finally:
                await run.step("refund", refund)

        The engine reopens only the second call, so the failure that was raised counts as well.
        """
        if self.refusal is None and self._has_ended_at_once(self.raised):
            return []
        failed = (*self.reruns, self.raised) if self.reruns else ()
        found = self.kept_after({call: self.first_failure(call) for call in failed})
        if self.refusal is not None and self.refusal.follower not in found:
            found.append(self.refusal.follower)
        cleanup = self.failed_reaction
        if cleanup and cleanup not in found and not self.is_cancelled:
            batch = self._batch_of(cleanup) or cleanup
            others = (*self.reruns, *self._unrecorded_branches())
            if any((self._batch_of(call) or call) != batch for call in others):
                found.append(cleanup)  # one retry would run both the refund and the second call
        return found

    @cached_property
    def failed_reaction(self) -> str:
        """The call that has failed the workflow, if in a cleanup or after another failure."""
        if steps := self.reader.failed_cleanup:
            return steps[0]
        kept = (call for call in self._without_result() if not self.is_rerun(call))
        for call in kept:
            if not self.precedes_pivot(call) and (failure := self.first_failure(call)):
                later = [one for one in self.calls_after(failure, call) if self.is_rerun(one)]
                return later[-1] if later else ""
        return ""

    def _without_result(self) -> Iterator[str]:
        return (call for call in self.calls if not self.call(call).has_result)

    def _unrecorded_branches(self) -> set[str]:
        """Returns the parallel calls that had begun, and have no record: a retry runs them."""
        known = self.reader.parallel_calls
        return {call for call in known - {*self.records, *self.calls} if not keys.is_reserved(call)}

    def _has_ended_at_once(self, raised: str) -> bool:
        """Returns whether a lone `StepFailed` has ended the workflow before any further call.

        Only then does the engine prepare that call to run again. A later record is that of a
        parallel branch.
        """
        if self.is_cancelled or self.reader.has_failure_waited or self.reruns != [raised]:
            return False
        others = (call for call in self._without_result() if call != raised)
        has_other_failure = any(map(self.first_failure, others))
        return not has_other_failure and not self.call(raised).was_caught

    def _batch_of(self, call: str) -> str:
        """Returns the name of the `run.each` or `run.children` that a call is a part of, or ""."""
        child = self.children.get(call)
        if child and not is_group(child) and not is_item(child):
            return ""
        return batch_of(call)

    @cached_property
    def just_supplied(self) -> frozenset[str]:
        """The keys that clients have written since a worker last recorded something."""
        supplied: list[str] = []
        for key in reversed(self.records):
            if self.written[key].token is not None:
                break
            supplied.append(key)
        return frozenset(supplied)
