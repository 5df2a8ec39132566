"""The path of every call of a run: reserve the name, then return the record or execute.

`steps`, `waits`, `children` and `versions` supply the *work*, which runs only without a record.
`names` has the rules for names, and `admission` decides when the work may begin.

[RUN-PARSE] The record is written before the parser is called. The parser's refusal names the
    workflow, the key and what was stored.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Coroutine, Mapping, Sequence
from functools import partial
from typing import Final, Never, cast

from durable_core.contract import Durable, Recorded, Torn, Wait
from durable_core.engines.failures import mark_step
from durable_core.engines.steps import Planned
from durable_core.errors import Cancelled, EffectTorn, Misconfigured, StepFailed
from durable_core.parsing import Parser, parsed
from durable_flow.runtime._engine.added.ahead import HistoryAhead
from durable_flow.runtime._engine.added.missed import CancellationRefused, MissedCalls
from durable_flow.runtime._engine.added.required import RequiredCalls
from durable_flow.runtime._engine.added.skipped import steps_to_skip
from durable_flow.runtime._engine.added.telling import Telling
from durable_flow.runtime._engine.admission import Admission
from durable_flow.runtime._engine.cancellation.cancellation import Cancellation
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.cancellation.late_shields import LateShields
from durable_flow.runtime._engine.failures.collected import CollectedFailures
from durable_flow.runtime._engine.failures.failures import Failures
from durable_flow.runtime._engine.failures.followers import Followers
from durable_flow.runtime._engine.failures.unrecorded import Unrecorded
from durable_flow.runtime._engine.held.abandoned import AbandonedChildren
from durable_flow.runtime._engine.held.late import LateCalls
from durable_flow.runtime._engine.held.waiting import HeldCalls
from durable_flow.runtime._engine.interception import StepInterceptor, accept_late_result
from durable_flow.runtime._engine.names import Names, Reservation, Route
from durable_flow.runtime._engine.order.order import Order
from durable_flow.runtime._engine.order.recorded import OrderLog
from durable_flow.runtime._engine.order.tickets import Ticket
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.records.rejections import Rejections
from durable_flow.runtime._engine.revivable import Revivable
from durable_flow.runtime._engine.suspension import Call, Calls, Stopped
from durable_flow.runtime._functions.arguments import NOTHING
from durable_flow.runtime._functions.step_transaction import attempted

type Work[*Ts, T] = Callable[[Call, *Ts], Awaitable[T]]


class Replay[E = Never]:
    """Takes a call from its reserved name to its result, and holds the parts that all calls share.

    Attributes:
        called: The names of the calls that the workflow has made, in that order.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records[E],
        durable: Durable[E] | None,
        interceptor: StepInterceptor[E] | None,
    ) -> None:
        self.calls = calls
        self.records: Final = records
        # The interceptor comes from a test tool, and may switch some rules off. The cast drops its
        # type argument, which only `Steps` needs, so that a `Replay[E]` still counts as a `Replay`.
        self.interceptor: StepInterceptor[Never] | None = cast(
            "StepInterceptor[Never] | None", interceptor
        )
        ends_sleeps = interceptor is None or not interceptor.sleeps_by_clock
        is_recorded_first = interceptor is None or interceptor.records_as_worker
        records_caught = interceptor is None or interceptor.records_caught_exceptions

        cleanups = Cleanups(calls, records)
        self.cleanups: Cleanups = cleanups
        log = OrderLog(records, ends_sleeps=ends_sleeps)
        self.order: Order = Order(
            calls, records, log, cleanups.protected, is_recorded_first=is_recorded_first
        )

        unrecorded = Unrecorded(calls, records, cleanups.protected, cleanups.admitted)
        self.cancellation: Cancellation = Cancellation(
            calls, records, durable, cleanups, unrecorded.record_due
        )
        will_retry = None if interceptor is None else interceptor.will_retry
        self.failures: Failures = Failures(
            calls, records, unrecorded, will_retry, is_enabled=records_caught
        )
        self.followers: Followers = Followers(calls, records)
        self.collected: CollectedFailures = CollectedFailures(calls, records)

        self.late_shields: LateShields = LateShields(calls, records)
        self.ahead: HistoryAhead = HistoryAhead(calls, records, self.order)
        self.skipped: frozenset[str] = steps_to_skip(records)

        self.workflow: str = records.workflow
        self.rejections: Rejections = Rejections(records)
        self.revivable: Revivable = Revivable(
            records, self.cancellation, self.failures, self.followers
        )
        self.held: HeldCalls = HeldCalls(calls, records, self.order)
        self.abandoned: AbandonedChildren = AbandonedChildren(calls, records, self.order, self.held)
        self.late: LateCalls = LateCalls(calls, records, self.held)

        reserved: dict[str, Reservation | None] = {}
        self.called: Collection[str] = reserved.keys()
        self.telling: Telling = Telling(records, self.ahead, self.called)
        self.required: RequiredCalls = RequiredCalls(
            calls,
            records,
            self.order,
            self.failures,
            self.followers,
            self.cancellation,
            self.called,
            self.ahead,
            # If caught exceptions are not recorded, a replay has to rerun their steps while
            # recorded calls lie ahead. So no call is held for that.
            is_past_history=not records_caught,
        )
        self.missed: MissedCalls = MissedCalls(
            records,
            self.cancellation,
            self.order,
            self.ahead,
            self.followers,
            self.required,
            self.called,
        )
        self.names: Names = Names(
            reserved,
            calls,
            records,
            self.interceptor,
            self.order,
            self.cancellation,
            self.failures,
            self.collected,
            self.revivable,
            self.rejections,
            self.required,
            self.missed,
        )
        self.admission: Admission = Admission(
            calls,
            records,
            self.interceptor,
            self.called,
            self.order,
            self.cancellation,
            self.required,
            self.abandoned,
            self.late,
            self.late_shields,
        )
        calls.lane.completions.call_when_unordered(self._refuse_as_completed)

    def _refuse_as_completed(self, line: str) -> None:
        """Fails the pass for an `asyncio.as_completed` whose order would be random.

        It only warns if the workflow has to get past that line, to reach recorded calls or its
        cleanup. [RUN-AS-COMPLETED-REFUSED]
        """
        if self.calls.state.is_over:
            return
        problem = (
            f"asyncio.as_completed in {line} would take its awaitables in a random order. Pass it "
            "a list of tasks, as in [asyncio.create_task(one) for one in coroutines]"
        )
        # A stored order with unreached calls shows that an earlier release ran past this line.
        was_passed = not self.order.log.known.issubset(self.called)
        is_before_cleanup = self.cancellation.is_noticed and not self.cancellation.is_delivered
        if was_passed or is_before_cleanup:
            self.calls.lane.habits.warn(line, f"{self.workflow}: {problem}")
        else:
            self.order.abort(Misconfigured(f"workflow {self.workflow!r}: {problem}"))

    # What the workflow calls, and which errors it gets

    def track_error(self, error: Exception, causes: Mapping[str, Exception]) -> None:
        """Notes that a call raises `error`. `causes` has the exceptions of its steps, by key."""
        for key in self.failures.track_error(error, causes):
            self.names.free(key)
        for key, cause in causes.items():
            if isinstance(cause, StepFailed) and cause.key == key:
                self.track_step_failed(key)
            else:
                self.followers.add_failure(key)

    def track_step_failed(self, key: str) -> None:
        """Notes that a step or a child raises `StepFailed` in the workflow."""
        self.followers.add_failure(key)
        self.collected.add_failure(key)

    def track_effect(self, key: str, function: object = None) -> None:
        """Notes that the name just reserved is that of a step or a child. [RUN-RETRY-FOLLOWED]"""
        if self.abandoned.calls and key != self.names.last_repeated:
            self.abandoned.add_effect(key, function)
        if self.calls.state.has_returned:
            self.late.add_effect(key, function, self.cleanups.line_to_report())
        thread = self.failures.thread
        self.followers.add_effect(key, function, None if thread is None else thread[0])

    # Returning a call's record, or doing its work

    async def call[T, *Ts](
        self,
        key: str,
        record: str,
        parse: Parser[T],
        work: Work[*Ts, Recorded],
        *args: *Ts,
        is_wait: bool = False,
        is_protectable: bool = False,
    ) -> T:
        """Reserves a call's name, and returns its parsed `record`. Runs `work` if it has none."""
        identity = cast("tuple[object, ...]", args)[:2]  # type checkers cannot slice `*Ts`
        await self.names.before_reserve(key, identity)
        route = self.names.reserve(key, identity, is_protectable=is_protectable)
        if is_wait:
            self.names.mark_wait(key)
        result = self.resolve(key, record, route, parse, work, *args)
        return await self.in_order(key, result, is_wait=is_wait)

    async def resolve[T, *Ts](
        self,
        key: str,
        record: str,
        route: Route,
        parse: Parser[T],
        work: Work[*Ts, Recorded],
        *args: *Ts,
    ) -> T:
        """Returns a call's record, parsed. Without a record, executes the work first."""
        if route is Route.VIA_GATE:
            await self.wait_at_gate(key)
        stored = self.look_up(key, record)
        if stored is not NOTHING:
            return parsed(self.workflow, record, parse, stored)
        recorded = await self.execute(key, record, work, *args)
        fresh = recorded.first and type(recorded) is not Planned
        return parsed(self.workflow, record, parse, recorded.value, fresh)

    def look_up(self, key: str, record: str) -> object:
        """Returns a call's record, or `NOTHING`. Raises a recorded failure."""
        records = self.records
        # A recorded failure takes precedence over a recorded value.
        if records.has_failures and (failure := records.failure_of(key)) is not None:
            raise self.revivable.error_from(key, records[failure])
        stored = records.get(record, NOTHING)
        if type(stored) is Torn:
            raise EffectTorn(self.workflow, key, stored.reason)
        if records.events is not None and stored is not NOTHING:
            records.events.emit_replayed(record)
        return stored

    async def execute[*Ts, T](self, key: str, record: str, work: Work[*Ts, T], *args: *Ts) -> T:
        """Does the work of a call. If that writes no `record`, the name is free again."""
        call = self.calls.begin(key)
        try:
            if (transaction := attempted.get()) is not None:
                transaction.refuse_call_under_lock(self.workflow, key)
            if self.failures.missing.paths:
                await self._hold_if_outdated(call)
            if self.cancellation.is_noticed and self.missed.is_unchecked:
                await self._check_cleanup()
            if self.failures.errors:
                await self.cancellation.check(call)
                self.cancellation.notice()
                await self.failures.before_work(call)
            sagas = self.calls.sagas
            if self.admission.empty_reads or (sagas is not None and sagas.is_unsaved):
                self.calls.state.raise_if_over()
                await self.admission.record_empty_reads()
            value = await work(call, *args)
        except BaseException as error:
            mark_step(error, key)
            has_failed = self.records.has_failures and self.records.failure_of(key) is not None
            is_recorded = has_failed or record in self.records
            if not is_recorded or isinstance(error, (Cancelled, asyncio.CancelledError)):
                self.names.free(key, has_failed=not isinstance(error, asyncio.CancelledError))
            elif has_failed:
                self.revivable.add(key)
            self.calls.end(call, error)
            raise
        self.calls.end(call)
        return value

    async def wait_at_gate(self, key: str) -> None:
        """Makes a call of a cancelled workflow wait, and then raise `Cancelled` or continue."""
        try:
            await self.execute(key, key, self.cancellation.gate.wait)
        except Cancelled:
            self.missed.begin_cleanup()
            raise

    async def _hold_if_outdated(self, call: Call) -> None:
        """Keeps a call waiting until `Ending` asks for another pass. [RUN-CAUGHT-LOADED]

        Ending the pass here would interrupt the steps of other branches.
        Test: `test_a_running_step_is_not_interrupted`.
        """
        while call.made_in is self.calls.mark and self.failures.missing.refusal(self.workflow):
            await self.calls.hold(call, Wait("time", call.key, None))

    async def _check_cleanup(self) -> None:
        """Ends the pass if its cleanup misses recorded calls. [RUN-ADDED-REFUSED]"""
        try:
            await self.missed.check_cleanup()
        except CancellationRefused as refused:
            if not self.calls.state.is_over:
                self.order.abort(refused)
        self.calls.state.raise_if_over()

    # The order of parallel calls [RUN-ORDER]

    def in_order[T](
        self,
        key: str,
        work: Coroutine[object, object, T],
        parts: Sequence[str] = (),
        *,
        is_wait: bool = False,
    ) -> Awaitable[T]:
        """Awaits a call, and returns to the workflow at the same point on every pass."""
        if is_wait and self.cancellation.is_noticed:
            self.cancellation.shields.add_wait(key)
        return self.with_ticket(self.order.open(key, parts, is_wait=is_wait), key, work)

    async def with_ticket[T](
        self, ticket: Ticket | None, key: str, work: Coroutine[object, object, T]
    ) -> T:
        """Like `in_order`, for a call that has already got its `ticket` from `Order.open`.

            await asyncio.gather(notify(run), run.step("ship", ship, retry=RETRY))  # "ship" fails

        While the failure of "ship" waits for its turn to be raised, a call of `notify` clears
        `just_failed`. This method restores the set, or `revive` would give "ship" no new attempts.
        Test: `test_a_step_is_revived_although_a_sibling_made_a_call_while_it_was_parked`.
        """
        order, sagas = self.order, self.calls.sagas
        stop = None if sagas is None else sagas.repeated_stop(key)
        if stop is not None:
            work.close()
            work = stop
        if ticket is None:
            return await work
        try:
            if stop is None and not order.may_begin(ticket):
                await order.defer(ticket)
            try:
                value = await work
            except (Exception, Cancelled, Stopped) as error:
                if isinstance(error, Exception):
                    order.position_failure(ticket)
                if not order.may_return(ticket):
                    just_failed = set(
                        self.revivable.just_failed
                    )  # keep a copy, since calls of other branches clear the set meanwhile
                    await order.finish(ticket, error)
                    self.revivable.add(*just_failed)
                if sagas is not None and sagas.handle_error(key, error):
                    self.names.free(key)
                raise
            if not order.may_return(ticket):
                await order.finish(ticket)
            return value
        except asyncio.CancelledError:
            work.close()  # in case the coroutine has not started
            self.names.free(key, has_failed=False)
            self._report_cancelled(ticket)
            await order.finish_cancelled(ticket)
            raise
        finally:
            order.close(ticket)
            if sagas is not None:
                sagas.leave_call()

    def _report_cancelled(self, ticket: Ticket) -> None:
        """Reports that a call raises `asyncio.CancelledError`, to the log and the interceptor."""
        key = ticket.key
        is_timed_out = ticket.is_timed_out or self.calls.lane.is_timing_out
        if self.cancellation.is_delivered and not is_timed_out:
            self.cancellation.landings.report_cancelled_task(key)
        if self.interceptor is not None:
            parts = [part for part in self.calls.each_of if self.calls.ordered_as(part) == key]
            self.interceptor.on_cancelled([key, *parts])

    # The interceptor

    def intercept(
        self, key: str, function: Callable[[], Awaitable[object]]
    ) -> Callable[[], Awaitable[object]]:
        """Returns the step function, to be run through the interceptor if any."""
        if self.interceptor is None:
            return function
        return partial(self.interceptor.run_effect, key, partial(accept_late_result, function))
