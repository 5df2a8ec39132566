"""`ChildStarts`: starts the children of a pass, each once, whatever becomes of the worker."""

import os
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TypeAlias, cast

from durable_core import history, keys
from durable_core._children.deletion import DeletionReader, forbids_starts
from durable_core._children.group_input import differ_only_in_queue
from durable_core._operations.carrying import context_within
from durable_core._operations.details import with_noted_details
from durable_core._operations.family import (
    PARENT_DELETED,
    PARENT_ENDED,
    cancel_child,
    cancel_if_started,
    is_disowned,
    is_left_over,
)
from durable_core._operations.store_calls import plain_form_in
from durable_core._records.records import Records
from durable_core.backend import _sizes
from durable_core.backend._wrappers import prefers, starts_only_once
from durable_core.codec import first_by_value
from durable_core.contract import (
    Checkpointer,
    Durable,
    Failed,
    Footed,
    Recorded,
    Start,
    Starter,
    offers,
)
from durable_core.errors import Fenced, Misconfigured, NotEncodable
from durable_core.history._children import (
    LINK,
    starting_link,
)
from durable_core.history._context import with_context
from durable_core.history._holds import Held, note_for_child
from durable_core.history.sealing import Sealer
from durable_core.history.starts import StartNote, start_note

IN_CLEANUP = object()
"""Stands in place of an end: the child's id is not free yet."""

_Work: TypeAlias = Callable[[], Awaitable[object]]


class ChildStarts:
    """Starts children. An *end* is the value of an `ended:` record.

    `around_worker` is the `carrying` block outside the workflow function, if any. A test tool may
    `intercept` the requests of a start.
    """

    def __init__(
        self,
        records: Records,
        durable: Durable | None,
        around_worker: object,
        intercept: Callable[[str, _Work], _Work] = lambda _, work: work,
    ) -> None:
        self._records = records
        self._workflow = records.workflow
        self._durable = durable
        self._around_worker = around_worker
        self._intercept = intercept
        self._deletion = DeletionReader(records)
        self._unrecorded: set[str] = set()  # the children that may have an input, and no record

    def with_notes(self, start: Start, holds: Sequence[Held]) -> Start:
        """Adds the caller's context, and the holds around its call. [RUN-HOLD-CHILDREN]"""
        of_call = cast("dict[str, object]", start.note or {})  # from `checked_options`
        note = of_call | note_for_child(self._workflow, self._records, holds)
        chosen = context_within(self._around_worker, start.workflow)
        context = self._records.context if chosen is None else chosen
        return replace(start, note=with_context(note, context))

    async def note(self, key: str, start: Start, refusals: Sequence[NotEncodable]) -> None:
        """Checks the call, and notes the child for the end of this workflow. [RUN-CHILD-ORPHAN]

            await run.child("ship", "shipment/1", returns=str)  # the worker dies as it starts this

        The workflow may end without making that call again. Nothing else would then name the child,
        which would keep running. Test: `test_a_child_whose_start_met_a_crash_ends`.
        """
        child = start.workflow
        records = self._records
        if keys.ENDED + child in records:
            self._check_unused(key, child)
            return
        # a refused input leaves no record of the child
        if refusals and keys.STARTING + child not in records:
            raise refusals[0]
        plain_form_in(records.checkpointer, child, keys.INPUT, start.value)
        if self._durable is not None and keys.STARTING + child not in records:
            await records.note(keys.STARTING + child, key)

    async def start_and_record(self, key: str, start: Start) -> object:
        """Starts the child, records the start, and returns the child's end, if any."""
        try:
            end = await self._start_once(key, start)
            if end is not IN_CLEANUP:
                await self._records.record(keys.CHILD + key, start.workflow)
            if end is None:
                check = partial(self._cancel_if_deleted, key, start.workflow)
                await self._records.claim.insist(key, check)
        except Fenced as lost:
            if lost.reason is None:  # otherwise the store is unavailable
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
                await self._durable.delete(child)  # or the repeated call would refuse it
            return
        if child in self._unrecorded and await is_disowned(self._durable, child):
            await cancel_child(self._durable, child, PARENT_ENDED)
        is_same_iteration = current.get(keys.LIFE) == self._records.life
        is_still_wanted = keys.STARTING + child in current and is_same_iteration
        if keys.OUTCOME in current or not is_still_wanted:
            link = self._records.parent_record(key)
            await cancel_if_started(self._durable, child, link, PARENT_ENDED)

    async def _is_set_back_before(self, child: str, current: Mapping[str, object]) -> bool:
        """Returns whether the workflow has yet to come to the start of a child once more.

            await run.child("ship", "shipment/1", returns=str)  # a failover loses this call's note

        The replay would get a cancelled child. Test: `test_a_child_whose_start_meets_a_loss_runs`.
        """
        records = self._records
        if keys.STARTING + child in current or keys.OUTCOME in current or keys.CANCEL in current:
            return False
        if current.get(keys.LIFE) != records.life:  # no other iteration can take this child
            return False
        # a new workflow with this id has an input from after the claim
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
        # An earlier pass may have started it, and died before it could record that.
        end = records.get(keys.ENDED + child)
        if history.child_failure_kind(end) == "Deleted":
            return end
        work = self._intercept(key, partial(self._start, key, start))
        end = await records.claim.insist(key, work)
        if isinstance(end, Misconfigured):
            raise end
        if end is not None and end is not IN_CLEANUP:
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
        """Starts a child, and returns the end, or `None` before the end. Idempotent.

        The child's first record says who waits for the child, so each pass of the child knows. A
        mistake in the call is returned as `Misconfigured`, not raised, to avoid confusion with an
        error of the store.

            return Again(await run.input(int) + 1)  # in the child, before the parent has its record

        A repeated start finds another input then, and must not take that for a mistake.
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
        if is_old_child:  # of an earlier workflow with this id
            if keys.OUTCOME not in child_records:
                if not isinstance(await durable.result(child), Failed):
                    return IN_CLEANUP
            elif _was_cut_short(child_records):
                await self._make_room(durable, child)
                return await self._start(key, start)
        # without any record, the link has been lost or deleted just now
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
            _sizes.is_group(child) and differ_only_in_queue(durable, start.value, written.value)
        )
        # an input that has a token comes from the child's own `Again`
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
        if not _sizes.is_group(child):
            await self._records.note(keys.REPLACED + child, os.urandom(8).hex())
        with self._records.crossing():
            await durable.delete(child)

    async def _give_new_keys(self, checkpointer: Checkpointer, child: str) -> None:
        """Writes what makes the idempotency keys of a child differ from those of the old one.

        No store guards `supply`. A failover that loses the first one also loses the note, which
        fences the pass, or else it comes before the note, and the second goes to the new primary.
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
        given = cast("dict[str, object]", start.note or {})  # from `with_notes`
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


def _with_link(durable: Durable, start: Start, link: object) -> Start:
    """Copies the link into the note, where a store may lose the first. [RUN-CHILD-LINK]

        await run.child("ship", "shipment/1", returns=str)  # a failover between link and input

    A replay would refuse the child. Test: `test_a_child_whose_link_is_lost_keeps_its_parent`.
    """
    if not offers(durable.checkpointer, Footed) or not starts_only_once(durable):
        return start
    given = cast("dict[str, object]", start.note or {})  # from `with_notes`
    return replace(start, note=given | {LINK: {start.workflow: link}})


def _was_cut_short(records: history.History) -> bool:
    """Returns whether a cancellation reached a child before the child's end."""
    outcome = history.read_outcome(records[keys.OUTCOME])
    return keys.CANCELLED in records or isinstance(outcome, Failed)
