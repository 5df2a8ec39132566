"""`Admission`: decides when a call without a record may begin, or write to the store."""

from collections.abc import Awaitable, Callable, Collection
from typing import Never, NoReturn

from durable_core.contract import Wait
from durable_core.errors import NotParsed
from durable_flow.runtime._engine.added.lost_sagas import refusal_for_lost_saga
from durable_flow.runtime._engine.added.required import RequiredCalls
from durable_flow.runtime._engine.cancellation.cancellation import Cancellation
from durable_flow.runtime._engine.cancellation.late_shields import LateShields
from durable_flow.runtime._engine.dry_run import DryRun
from durable_flow.runtime._engine.held.abandoned import AbandonedChildren
from durable_flow.runtime._engine.held.late import LateCalls
from durable_flow.runtime._engine.interception import StepInterceptor
from durable_flow.runtime._engine.order.order import Order
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime.history._sagas import FIRST_DECISION
from durable_flow.runtime.hooks.gate import Guard


class Admission:
    """Runs every check that may hold a new call back, and writes the records that precede it.

    Attributes:
        holds: The guard of `run.hold`, from the workflow's first hold on.
        dry_run: Set if `durable replay` runs the pass.
        empty_reads: The keys of the unrecorded inbox reads that have found nothing.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records,
        interceptor: StepInterceptor[Never] | None,
        called: Collection[str],
        order: Order,
        cancellation: Cancellation,
        required: RequiredCalls,
        abandoned: AbandonedChildren,
        late: LateCalls,
        late_shields: LateShields,
    ) -> None:
        self._calls = calls
        self._records = records
        self._interceptor = interceptor
        self._called = called
        self._order = order
        self._cancellation = cancellation
        self._required = required
        self._abandoned = abandoned
        self._late = late
        self._late_shields = late_shields
        self.holds: Guard | None = None
        self.dry_run: DryRun | None = None
        self.empty_reads: dict[str, None] = {}

    def install_guard(self, guard: Guard) -> None:
        """Makes each later call ask `guard` before it begins."""
        self.holds = guard

    def begin_dry_run(self, *, has_ended: bool) -> DryRun:
        """Starts a dry run, in which each stopped call checks whether a worker would hold it."""
        self.dry_run = DryRun(self._required, has_ended=has_ended)
        return self.dry_run

    def note_misfit(self, refused: NotParsed) -> None:
        """Tells a dry run that a call raises, because a stored value does not parse."""
        if self.dry_run is not None:
            self.dry_run.misfit = refused.key

    # Before a call begins

    async def before_write(
        self, call: Call, *, is_protectable: bool = False, is_child: bool = False
    ) -> None:
        """Waits until a call may make a lasting change. Raises if the pass is about to end."""
        if self._interceptor is not None and not self._interceptor.may_record(call.key):
            admit_wait = None if self.dry_run is None else self.dry_run.admit_wait
            await self.stop(call, self.before_effect if is_child else admit_wait)
        self._calls.state.raise_if_over()
        if self._required.is_judging:
            await self._required.protect_order(call)
        while True:
            gate = await self._cancellation.check(call, is_protectable=is_protectable)
            if gate is not None:
                await self._calls.wait_for(call, gate)
            if self._calls.sagas is not None:
                self._calls.sagas.admit(call)
            if self.holds is None or self.dry_run is not None:
                break
            if (wait := await self.holds.admit(call)) is None:
                break
            await self._calls.wait_for(call, wait)
        self._records.check_length(call.key)
        if self._order.is_unsaved:
            await self._order.log.save()
            self._calls.state.raise_if_over()

    async def before_effect(self, call: Call) -> None:
        """Runs the last checks before a step or a child begins.

        It is not called for an undo, a `tag` or a `tell`.
        """
        if self._calls.sagas is None and FIRST_DECISION in self._records:
            self._refuse_lost_saga()
        may_be_held = (
            self._abandoned.calls or self._late.lines
        ) and call.made_in is self._calls.mark
        if may_be_held and self._required.is_ordinary_turn:
            if self._abandoned.calls:
                await self._abandoned.admit(call)
            if self._late.lines:
                await self._late.admit(call)
        await self._required.admit_effect(call)
        if self._calls.sagas is not None:
            # The sagas' records were put off if recorded calls still lay ahead when the call was
            # made.
            if self._calls.sagas.is_unsaved:
                await self.record_empty_reads()
            await self._calls.sagas.before_effect()
        if self._late_shields.is_unsaved:
            await self._late_shields.save()

    def _refuse_lost_saga(self) -> None:
        """Ends a pass without a saga that has made the calls of an undone one.

        Clauses: [RUN-ADDED-LOST-SAGA]
        """
        self._calls.state.raise_if_over()
        if (refusal := refusal_for_lost_saga(self._records, self._called)) is not None:
            self._order.abort(refusal)
            self._calls.state.raise_if_over()

    async def stop_dry_run(self, call: Call) -> None:
        """Ends a dry run's branch at a call that has begun, and that would use the store next."""
        if self.dry_run is not None:
            await self.stop(call)

    async def stop(
        self, call: Call, admit: Callable[[Call], Awaitable[None]] | None = None
    ) -> NoReturn:
        """Makes a call that the interceptor has refused wait until the pass suspends.

        In a dry run it first has to get past `admit`, as it would under a worker.
        """
        if (gate := self._cancellation.gate_for(call)) is not None:
            await self._calls.wait_for(call, gate)
        if self.dry_run is not None and admit is not None:
            await admit(call)
        while True:
            await self._calls.wait_for(call, Wait("value", call.key, None))

    # Records that are written late

    def postpone_empty_read(self, record: str) -> None:
        """Leaves the record of an inbox read that has found nothing to `record_empty_reads`."""
        self.empty_reads[record] = None

    async def record_empty_reads(self) -> None:
        """Records the inbox reads that found nothing, and completed sagas. [RUN-RECEIVE-NONE]

        A saga is not recorded as completed while recorded calls lie ahead. The new code may have
        left the saga's block early, and after a rollback the old code has to enter it again.
        Test: `test_a_block_that_a_held_pass_has_left_is_still_undone_after_the_rollback`.
        """
        for record in list(self.empty_reads):
            await self._records.record(record, None)
            self.empty_reads.pop(record, None)
        sagas = self._calls.sagas
        if sagas is not None and not (sagas.is_unsaved and await self._required.find_ahead()):
            await sagas.save()
