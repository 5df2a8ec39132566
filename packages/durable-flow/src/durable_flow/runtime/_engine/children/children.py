"""`Children`: starts, awaits and cancels child workflows."""

import asyncio
import os
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import cast

from durable_core import keys
from durable_core.codec import first_by_value
from durable_core.contract import (
    Checkpointer,
    Durable,
    Failed,
    Footed,
    Recorded,
    Start,
    Starter,
    Wait,
    offers,
)
from durable_core.engines.failures import log
from durable_core.engines.records import step_failed
from durable_core.engines.steps import plain_form_in
from durable_core.engines.stores import prefers, starts_only_once, thresholds
from durable_core.errors import Fenced, Misconfigured, NotEncodable, StepFailed
from durable_core.history.sealing import Sealer
from durable_core.parsing import Parser, check_parser
from durable_flow.runtime import history
from durable_flow.runtime._engine.cancellation.shield_marks import mark_child
from durable_flow.runtime._engine.children.deletion import DeletionReader, forbids_starts
from durable_flow.runtime._engine.children.dropped import DroppedChildren
from durable_flow.runtime._engine.children.group_input import differ_only_in_queue
from durable_flow.runtime._engine.children.options import ChildOptions
from durable_flow.runtime._engine.children.revived import RevivedCall
from durable_flow.runtime._engine.children.siblings import has_working_siblings
from durable_flow.runtime._engine.listening.listening import Listening
from durable_flow.runtime._engine.names import Route
from durable_flow.runtime._engine.replay import Replay
from durable_flow.runtime._engine.results import read_child_result
from durable_flow.runtime._engine.suspension import Call
from durable_flow.runtime._holds.of_pass import as_enclosing
from durable_flow.runtime._holds.records import note_for_child
from durable_flow.runtime._introspection.uncancellable import until_done
from durable_flow.runtime._operations.carrying import context_within
from durable_flow.runtime._operations.details import with_noted_details
from durable_flow.runtime._operations.family import (
    PARENT_DELETED,
    PARENT_ENDED,
    cancel_child,
    cancel_if_started,
    is_disowned,
    is_left_over,
    wake_parent,
)
from durable_flow.runtime.history._children import (
    LINK,
    is_start_requested,
    repeated_start_key,
    starting_link,
)
from durable_flow.runtime.history._context import with_context
from durable_flow.runtime.history.starts import StartNote, start_note

# Returned in place of a child's end while an earlier child with the same id is still cleaning up.
_IN_CLEANUP = object()
_RECHECK = timedelta(seconds=2)  # how long to wait before checking such an id again


class Children:
    """Implements `Run.child` for one pass. An *end* is the value of an `ended:` record."""

    def __init__(
        self,
        replay: Replay,
        listening: Listening,
        durable: Durable | None,
        dropped: DroppedChildren,
        around_worker: object,
    ) -> None:
        self._dropped = dropped
        self._replay = replay
        self._listening = listening
        self._records = replay.records
        self._workflow = replay.workflow
        self._durable = durable
        self._around_worker = around_worker
        self._deletion = DeletionReader(replay.records)
        # The children whose start may have reached the store, but has no record in this workflow
        # yet.
        self._unrecorded: set[str] = set()
        # The calls whose `StepFailed` the caller turns into a result.
        self._returning: set[str] = set()
        # The starts that an operator has asked to repeat, by the names of the calls.
        self._lost: dict[str, Start] = {}
        # The errors from encoding each child's input, by the names of the calls.
        self._refusals: dict[str, Sequence[NotEncodable]] = {}

    async def call[T](
        self,
        key: str,
        child: str,
        value: object,
        returns: Parser[T] | None,
        queue: str = "",
        options: ChildOptions | None = None,
        *,
        cancellable: bool | None = None,
        is_failure_returned: bool = False,
        refusals: Sequence[NotEncodable] = (),
    ) -> T:
        """Starts a child unless already started, and returns the result.

        Without `returns` the result is the stored form, with the metadata. An empty `queue` is the
        parent's. `is_failure_returned` says that the caller turns `StepFailed` into a result.
        `refusals` are the errors from encoding the input. They are raised only if the child has yet
        to be started.
        """
        keys.check_workflow(child)
        if returns is not None:
            check_parser(returns)
        self._records.reserve(keys.CHILD, key)
        await self._replay.names.before_reserve(key, child, value)
        route = self._replay.names.reserve(key, child, value)
        self._replay.abandoned.forget(child)
        self._replay.track_effect(key)
        if keys.CHILD + key not in self._records or is_start_requested(self._records, key):
            value = self._records.snapshot(keys.INPUT, value, child)
        if is_failure_returned:
            self._returning.add(key)
        self._refusals[key] = refusals
        start = Start(child, value, queue, **options) if options else Start(child, value, queue)
        result = self._resolve(key, route, start, returns)
        self._dropped.keep_if_repeated(key)
        ticket = self._replay.order.open(key)
        if cancellable is None and ticket is not None:
            self._replay.abandoned.watch(child, ticket)
        try:
            return await self._replay.with_ticket(ticket, key, result)
        except StepFailed:
            if not is_failure_returned:
                self._replay.track_step_failed(key)
            raise
        except asyncio.CancelledError:
            # The end of a pass also cancels calls. `is_interrupted` leaves that case out.
            if cancellable and ticket is not None and ticket.is_interrupted:
                self._dropped.add(key, child)
            raise
        finally:
            if ticket is not None and not ticket.is_interrupted:
                self._replay.abandoned.forget(child)

    async def _resolve[T](
        self, key: str, route: Route, start: Start, returns: Parser[T] | None
    ) -> T:
        child = start.workflow
        replay = self._replay
        records = self._records
        if route is Route.VIA_GATE:
            replay.cancellation.chooser.expected.add(key, child, start.queue)
            await replay.wait_at_gate(key)
        record = records.child_end_key(key) or keys.ENDED + child
        if keys.CHILD + key not in records or record not in records:
            await replay.execute(key, record, self._start_and_wait, start)
            # A cancellation may have been loaded together with the child's end.
            replay.cancellation.notice()
            if replay.cancellation.is_noticed and replay.cancellation.gate.must_wait(key):
                await replay.wait_at_gate(key)
        is_being_deleted = keys.DELETING in records and keys.CANCEL not in records
        if is_being_deleted:
            await replay.execute(key, key, self._wait_for_deletion)
        end = records[record]
        if history.child_failure_kind(end) == "Failed":
            if history.attempt_count(records, key):  # this workflow was revived
                if self._end_since_revival(key) is None:
                    # The cast holds because a pass without a `Durable` cannot have started a child.
                    durable = cast("Durable", self._durable)
                    revived = RevivedCall(replay, self._listening, durable, key, child)
                    await replay.execute(key, key, revived.execute)
                end = self._end_since_revival(key)
            replay.revivable.add(key)
        match end:
            case {"value": object() as result}:
                if returns is None:
                    return cast("T", result)
                return read_child_result(replay, key, returns, result)
            case failure:
                raise step_failed(self._workflow, key, failure)

    async def _wait_for_deletion(self, call: Call) -> None:
        """Stops a call whose child `delete` may have cancelled. [RUN-CHILD-DELETED]

            try:
                await run.child("ship", "shipment/1", returns=str)
            except StepFailed:
                await run.step("refund", refund)  # must not follow from a deletion

        Test: `test_a_parent_does_not_act_on_a_child_that_its_deletion_cancels`.
        """
        log.warning("%s: is being deleted; if it stays, delete it again", self._workflow)
        while True:
            await self._replay.calls.wait_for(call, Wait("time", keys.DELETING, None))

    # Starting

    async def _start_and_wait(self, call: Call, start: Start) -> None:
        """Starts the child if needed, and waits until its end is recorded.

            await run.child("ship", "shipment/1", returns=str)  # after `delete` and `start`

        While the child of the deleted workflow still cleans up, the call waits for the id.
        Otherwise the call would adopt that cancelled child.
        Test: `test_a_parent_that_is_started_again_gets_new_children`.
        """
        key = call.key
        while keys.CHILD + key not in self._records:
            if forbids_starts(self._records):
                await self._wait_for_deletion(call)
            await self._replay.admission.before_write(call, is_child=True)
            await self._replay.admission.before_effect(call)
            await mark_child(call, self._records, self._replay.calls)
            await self._announce_start(key, start)
            end = await self._start_to_completion(key, self._with_notes(start))
            if end is _IN_CLEANUP:
                due = self._records.claim.now() + _RECHECK
                await self._replay.calls.wait_for(call, Wait("time", key, due))
            elif end is not None:
                return
        child = str(self._records[keys.CHILD + key])
        if is_start_requested(self._records, key):
            self._lost[key] = self._with_notes(replace(start, workflow=child))
        record = keys.ENDED + child
        is_premature = partial(self._is_premature, call, record)
        if self._replay.interceptor is None:
            self._replay.late_shields.watch(call)
        try:
            await self._listening.wait(
                call, Wait("child", key, None), record, child, is_premature=is_premature
            )
        finally:
            self._replay.late_shields.forget(call)

    async def start_lost(self, waiting: Iterable[str]) -> None:
        """Starts again the lost children that the pass waits for, at an operator's request.

            hotel = asyncio.create_task(run.child("hotel", "hotel/1", returns=str))  # is lost
            await run.awaiting("changed my mind", bool)
            hotel.cancel()

        This runs when the pass suspends, and not in the call itself, because a replay also makes
        the calls that it is about to cancel. [RUN-CHILD-LOST]
        Test: `test_a_call_that_was_dropped_meanwhile_starts_nothing`.
        """
        interceptor = self._replay.interceptor
        for key in waiting:
            start = self._lost.pop(key, None)
            if start is None or (interceptor is not None and not interceptor.may_record(key)):
                continue
            end = await self._start_and_record(key, start)
            if end is _IN_CLEANUP:
                continue
            await self._records.note(repeated_start_key(self._records, key), None)
            if end is not None:  # The child has already ended, and will not wake this workflow.
                wake = partial(wake_parent, cast("Durable", self._durable), self._workflow)
                await self._records.claim.insist(key, wake)

    def _is_premature(self, call: Call, record: str) -> bool:
        """Returns whether a child's failure has to wait for sibling branches that still work.

        Clauses: [RUN-CHILD-SIBLINGS]
        """
        if call.key in self._returning or not history.child_failure_kind(self._records[record]):
            return False
        return has_working_siblings(self._replay.calls, call.task)

    def _with_notes(self, start: Start) -> Start:
        """Adds the context, and each `run.hold` around the call, to the note of a child's start.

        Clauses: [RUN-HOLD-CHILDREN]
        """
        # The cast holds because `checked_options` built the note.
        of_call = cast("dict[str, object]", start.note or {})
        note = of_call | self._marker_of_holds()
        chosen = context_within(self._around_worker, start.workflow)
        context = self._records.context if chosen is None else chosen
        return replace(start, note=with_context(note, context))

    def _marker_of_holds(self) -> dict[str, object]:
        holds = as_enclosing(self._replay.admission.holds)
        around = [] if holds is None else holds.holds_around()
        return note_for_child(self._workflow, self._records, around)

    async def _announce_start(self, key: str, start: Start) -> None:
        """Checks the call, and records the child's id before the start. [RUN-CHILD-ORPHAN]

            await run.child("ship", "shipment/1", returns=str)  # the worker dies as it starts this

        The workflow may end without making that call again. Nothing else would then name the child,
        which would keep running.
        Test: `test_a_child_whose_start_met_a_crash_ends`.
        """
        child = start.workflow
        records = self._records
        if keys.ENDED + child in records:
            self._check_unused(key, child)
            return
        # Check the input first, so that one that cannot be stored leaves no record of the child.
        if self._refusals[key] and keys.STARTING + child not in records:
            raise self._refusals[key][0]
        plain_form_in(records.checkpointer, child, keys.INPUT, start.value)
        if self._durable is not None and keys.STARTING + child not in records:
            await records.note(keys.STARTING + child, key)

    async def _start_to_completion(self, key: str, start: Start) -> object:
        """Runs `_start_and_record` to its end, even if the call's task is cancelled meanwhile.

            shipping = asyncio.create_task(run.child("ship", "shipment/1", returns=str))
            shipping.cancel()  # later, while the store is starting the child

        `CancelledError` is raised afterwards. Otherwise the store might still start the child after
        this workflow has ended and cancelled the children that it could find.
        Test: `test_a_child_whose_call_is_cancelled_while_it_starts_ends`.
        """
        task = asyncio.create_task(self._start_and_record(key, start))
        try:
            try:
                await until_done(task, partial(self._replay.order.interrupt, key))
            except asyncio.CancelledError:
                if task.cancelled() or not isinstance(task.exception(), Fenced):
                    # If the claim was lost, `task.result()` raises that instead, as the more
                    # important error.
                    raise
            return task.result()
        finally:
            del task  # avoids a reference cycle: task, exception, this frame

    async def _start_and_record(self, key: str, start: Start) -> object:
        """Starts the child, records the start, and returns the child's end, if any."""
        try:
            end = await self._start_once(key, start)
            if end is not _IN_CLEANUP:
                await self._records.record(keys.CHILD + key, start.workflow)
            if end is None:
                check = partial(self._cancel_if_deleted, key, start.workflow)
                await self._records.claim.insist(key, check)
        except Fenced as lost:
            # Without a reason, the claim was lost. With one, the store is unavailable.
            if lost.reason is None:
                with suppress(Exception):
                    await self._cancel_if_orphaned(key, start.workflow)
            raise
        finally:
            self._unrecorded.discard(start.workflow)
        return end

    async def _cancel_if_deleted(self, key: str, child: str) -> None:
        """Cancels a child that `delete` may have missed. [RUN-CHILD-DELETE-RACE]

            await run.child("ship", "shipment/1", returns=str)  # after the last read of `delete`

        `delete` writes its marker and then reads the children. This pass has written the child and
        now reads the marker, so at least one of the two sees the other.
        Test: `test_a_child_that_a_running_pass_starts_during_the_deletion_is_cancelled`.
        """
        if (durable := self._durable) is None:
            return
        current = await self._deletion.keys_after(keys.CHILD + key)
        if current is None:
            await self._cancel_if_orphaned(key, child)
        elif forbids_starts(current):
            with self._records.crossing():
                await cancel_child(durable, child, PARENT_DELETED)

    async def _cancel_if_orphaned(self, key: str, child: str) -> None:
        """Cancels a child that this pass has started after another one ended the workflow.

            await run.child("ship", "shipment/1", returns=str)  # stalls until after `delete`

        Test: `test_a_child_that_a_stalled_worker_starts_after_a_delete_ends`.
        """
        if self._durable is None:
            return
        current = await self._durable.checkpointer.load(self._workflow)
        if await self._is_set_back_before(child, current):
            if child in self._unrecorded and await is_disowned(self._durable, child):
                # Delete the child, or the replayed call would refuse its id as already used.
                await self._durable.delete(child)
            return
        if child in self._unrecorded and await is_disowned(self._durable, child):
            await cancel_child(self._durable, child, PARENT_ENDED)
        is_same_iteration = current.get(keys.LIFE) == self._records.life
        is_still_wanted = keys.STARTING + child in current and is_same_iteration
        if keys.OUTCOME in current or not is_still_wanted:
            link = self._records.parent_record(key)
            await cancel_if_started(self._durable, child, link, PARENT_ENDED)

    async def _is_set_back_before(self, child: str, current: Mapping[str, object]) -> bool:
        """Returns whether the store has lost this call's records, so that a replay repeats it.

            await run.child("ship", "shipment/1", returns=str)  # a failover loses this call's note

        The child must then not be cancelled, or the replay would get a cancelled child.
        Test: `test_a_child_whose_start_meets_a_loss_runs`.
        """
        records = self._records
        if keys.STARTING + child in current or keys.OUTCOME in current or keys.CANCEL in current:
            return False
        # Another iteration or run of the workflow cannot adopt this child.
        if current.get(keys.LIFE) != records.life:
            return False
        # If the input is newer than this claim, the id now belongs to a new workflow.
        written = (await records.checkpointer.history(self._workflow)).get(keys.INPUT)
        return written is not None and written.at < records.claim.holder.at

    async def _start_once(self, key: str, start: Start) -> object:
        """Starts the child, and records and returns the child's end, if any.

            await run.child("ship", "shipment/1", returns=str)  # has no record, and was deleted

        The call raises `StepFailed`, and must not start the deleted child again.
        Test: `test_child_is_started_though_the_store_is_away_for_a_moment`.
        """
        child = start.workflow
        records = self._records
        # An earlier pass may have started the child, and crashed before it could record that.
        end = records.get(keys.ENDED + child)
        if history.child_failure_kind(end) == "Deleted":
            return end
        work = self._replay.intercept(key, partial(self._start, key, start))
        end = await records.claim.insist(key, work)
        if isinstance(end, Misconfigured):
            raise end
        if end is not None and end is not _IN_CLEANUP:
            await records.record(keys.ENDED + child, end)
        return end

    def _check_unused(self, key: str, child: str) -> None:
        """Refuses an id that another call of this workflow has started.

            with suppress(StepFailed):
                await run.child("ship", "shipment/1", returns=str)  # an operator deletes the child
            await run.child("ship again", "shipment/1", returns=str)

        An end is recorded under the child's id, so the second call would get the end of the first.
        Test: `test_child_that_was_deleted_is_not_started_again_under_another_name`.
        """
        for other, started in self._records.children().items():
            if started == child:
                raise Misconfigured(
                    f"{key!r} of workflow {self._workflow!r} starts {child!r}, which "
                    f"{other!r} has started before: use a different id for each workflow"
                )

    async def _start(self, key: str, start: Start) -> object:
        """Starts a child, and returns its end, or `None` if it has not ended. Idempotent.

        The child's first record says who waits for the child, so each pass of the child knows. A
        mistake in the call is returned as `Misconfigured`, not raised, to avoid confusion with an
        error of the store.

            return Again(await run.input(int) + 1)  # in the child, before the parent has its record

        A repeated start then finds a different input, and must not take that for a mistake.
        Test: `test_child_may_begin_anew_before_its_parent_recorded_that_it_was_started`.
        """
        durable = self._durable
        parent = self._workflow
        child = start.workflow
        if durable is None:
            return Misconfigured(
                f"only a worker can start {child!r}, and this pass of {parent!r} was given only a "
                "checkpointer"
            )
        if (start.queue or start.tags) and not offers(durable, Starter):
            name = "queue" if start.queue else "tags"
            return Misconfigured(
                f"{key!r} of workflow {parent!r} has {name}=, which {type(durable).__name__} does "
                "not support: that needs a store with the protocol durable_core.contract.Starter"
            )
        checkpointer = durable.checkpointer
        link = self._records.parent_record(key)
        linked = first_by_value(durable, link, await checkpointer.supply(child, keys.PARENT, link))
        child_records = await checkpointer.load(child)
        is_old_child = is_left_over(child_records) and history.parent_of(child_records) == parent
        if is_old_child:  # the child of an earlier workflow with this id
            if keys.OUTCOME not in child_records:
                if not isinstance(await durable.result(child), Failed):
                    return _IN_CLEANUP
            elif _was_cut_short(child_records):
                await self._make_room(durable, child)
                return await self._start(key, start)
        # If the child has no records at all, the link written above was just lost or deleted, which
        # is no sign of another parent.
        is_child_of_this_call = linked.first and (
            not child_records or starting_link(child, child_records) == link
        )
        if not is_child_of_this_call:
            return Misconfigured(
                f"{key!r} of workflow {parent!r} cannot be the parent of {child!r}, which was "
                "started before: use a different id for each workflow, also in each iteration of "
                "`Again`"
            )
        if keys.REPLACED + child in self._records and keys.INPUT not in child_records:
            await self._give_new_keys(checkpointer, child)
        if keys.OUTCOME in child_records:
            written = await checkpointer.supply(child, keys.INPUT, start.value)
        else:
            self._unrecorded.add(child)
            with self._records.crossing():
                written = await self._write_input(durable, _with_link(durable, start, link))
        is_same = first_by_value(durable, start.value, written).first or (
            thresholds.is_group(child) and differ_only_in_queue(durable, start.value, written.value)
        )
        # An input with a fencing token was written by the child's own `Again`, so it may differ.
        if not is_same and (await checkpointer.history(child))[keys.INPUT].token is None:
            return Misconfigured(
                f"{key!r} of workflow {parent!r} starts {child!r}, which was started before with "
                "another input: use a different id for each workflow"
            )
        is_new = len(child_records) == 1
        if is_new or (ended := await durable.result(child)) is None:
            return None
        revealed = Sealer.of(durable).reveal(ended)
        return history.child_end_record(await with_noted_details(durable, child, revealed))

    async def _make_room(self, durable: Durable, child: str) -> None:
        """Deletes the cancelled child of an earlier workflow with this id. [RUN-CHILD-DELETED]

            await run.child("ship", "shipment/1", returns=str)  # after `delete` and `start`

        The old child's cleanup may have undone requests, so the new child must not have the old
        idempotency keys. A group has no cleanup, and has to stay the parent of the finished
        children. Test: `test_a_parent_that_is_started_again_gets_new_children`.
        """
        if not thresholds.is_group(child):
            await self._records.note(keys.REPLACED + child, os.urandom(8).hex())
        with self._records.crossing():
            await durable.delete(child)

    async def _give_new_keys(self, checkpointer: Checkpointer, child: str) -> None:
        """Gives a child a new `LIFE`, so that its idempotency keys differ from the old child's.

        The value is supplied twice, with a fenced note in between, because no store protects
        `supply` against a failover. If a failover loses the first write, either it also loses the
        note, which fences this pass, or it precedes the note, and the second write goes to the new
        primary.
        Test: `test_what_one_workflow_hands_to_another_survives_a_rollback`.
        """
        life = self._records[keys.REPLACED + child]
        await checkpointer.supply(child, keys.LIFE, life)
        if offers(self._records.checkpointer, Footed):
            await self._records.note(keys.REPLACED + os.urandom(8).hex(), None)
            await checkpointer.supply(child, keys.LIFE, life)

    async def _write_input(self, durable: Durable, start: Start) -> Recorded:
        """Starts a child in its queue, with the priority of this workflow. [RUN-START-AHEAD]"""
        ahead = start_note(self._records).ahead
        # The cast holds because `_with_notes` built the note.
        given = cast("dict[str, object]", start.note or {})
        # the cast keeps pyright from narrowing `durable` to a mere `Starter`
        has_options = bool(ahead or given) and prefers(
            cast("object", durable), Starter, to="arrive"
        )
        if not (has_options or start.queue or start.tags) or not offers(durable, Starter):
            if given:
                await durable.checkpointer.supply(start.workflow, keys.STARTED, given)
            return await durable.arrive(start.workflow, keys.INPUT, start.value)
        note = (StartNote(ahead=ahead).as_record() or {}) | given
        start = replace(start, ahead=ahead, note=note or None)
        (written,) = await durable.start_many([start])
        return written

    # Reviving. A child reports its end only once, so later ends are recorded as attempts.

    def _end_since_revival(self, key: str) -> object:
        """Returns the child's end since this workflow was revived, or `None` if none."""
        if key in self._records:
            return {"value": self._records[key]}
        failure = history.exhausted_key(self._records, key)
        return None if failure is None else self._records[failure]


def _with_link(durable: Durable, start: Start, link: object) -> Start:
    """Copies the link to the parent into the start's note, if the store may lose writes.

        await run.child("ship", "shipment/1", returns=str)  # a failover between link and input

    Without the copy, a replay would refuse the child as not its own. [RUN-CHILD-LINK]
    Test: `test_a_child_whose_link_is_lost_keeps_its_parent`.
    """
    if not offers(durable.checkpointer, Footed) or not starts_only_once(durable):
        return start
    # The cast holds because `_with_notes` built the note.
    given = cast("dict[str, object]", start.note or {})
    return replace(start, note=given | {LINK: {start.workflow: link}})


def _was_cut_short(records: history.History) -> bool:
    """Returns whether a cancellation reached a child before the child's end."""
    outcome = history.read_outcome(records[keys.OUTCOME])
    return keys.CANCELLED in records or isinstance(outcome, Failed)
