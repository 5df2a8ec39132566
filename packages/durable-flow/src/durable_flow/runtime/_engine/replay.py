"""The path of every call of a run: reserve the name, then return the record or execute.

`steps`, `waits`, `children` and `versions` supply the *work*, which runs only without a record.

[RUN-STEP-NAME] A name stands for one call in a pass: a second call raises `DuplicateStep`, and runs
    nothing. The name is free again when the call was cancelled, for example by a timeout in the
    workflow, or raised and recorded nothing. Then the workflow may also repeat earlier calls, as a
    loop around a `TaskGroup` does: the same function with equal arguments returns the recorded
    result. If the earlier call has not returned yet, as after a `gather` has raised, the
    repetition waits for it first.

Reason for RUN-STEP-NAME: A second step of the same name would get the first one's result. Repeating
the same step with the same values after a failure is allowed.

[RUN-STEP-REUSED] A call that would return an earlier call's result after a timeout or a cancelled
    task raises `DuplicateStep`. That does not apply to a retry loop: one in which a
    call has failed since, or which repeats the steps before an interrupted step. But a wait in the
    `except` block of each failure is refused.
[RUN-PARSE] The record is written before the parser is called. The parser's refusal names the
    workflow, the key and what was stored.
"""

import asyncio
import sys
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Collection, Coroutine, Generator, Mapping, Sequence
from datetime import datetime
from enum import Enum, auto
from functools import partial
from itertools import filterfalse
from typing import Never, NoReturn, cast

from durable_core import keys
from durable_core.contract import Durable, Recorded, Torn, Wait
from durable_core.engines.failures import mark_step
from durable_core.engines.records import step_failed
from durable_core.engines.steps import NotAwaited, Planned
from durable_core.engines.values import ANY, metadata_of
from durable_core.errors import (
    Cancelled,
    DuplicateStep,
    EffectTorn,
    Misconfigured,
    NotParsed,
    ReservedKey,
    StepFailed,
)
from durable_core.frozen import contextmanager
from durable_core.parsing import Parser, parsed
from durable_flow.runtime import history
from durable_flow.runtime._engine.added.ahead import HistoryAhead
from durable_flow.runtime._engine.added.kept_positions import has_followed
from durable_flow.runtime._engine.added.lost_sagas import refusal_for_lost_saga
from durable_flow.runtime._engine.added.missed import CancellationRefused, MissedCalls
from durable_flow.runtime._engine.added.required import RequiredCalls
from durable_flow.runtime._engine.added.skipped import steps_to_skip
from durable_flow.runtime._engine.added.telling import Telling
from durable_flow.runtime._engine.branches import Branch, branch
from durable_flow.runtime._engine.cancellation.cancellation import Cancellation
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.cancellation.failed_calls import exhausted_cleanups
from durable_flow.runtime._engine.cancellation.late_shields import LateShields
from durable_flow.runtime._engine.dry_run import DryRun
from durable_flow.runtime._engine.failures.collected import CollectedFailures
from durable_flow.runtime._engine.failures.failures import Failures
from durable_flow.runtime._engine.failures.followers import Followers, is_repeatable
from durable_flow.runtime._engine.failures.refusals import find_refusal
from durable_flow.runtime._engine.failures.unrecorded import Unrecorded
from durable_flow.runtime._engine.held.abandoned import AbandonedChildren
from durable_flow.runtime._engine.held.late import LateCalls
from durable_flow.runtime._engine.held.waiting import HeldCalls
from durable_flow.runtime._engine.interception import StepInterceptor, accept_late_result
from durable_flow.runtime._engine.order.order import Order
from durable_flow.runtime._engine.order.recorded import OrderLog
from durable_flow.runtime._engine.order.tickets import Ticket
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.records.rejections import Rejections
from durable_flow.runtime._engine.records.revival import (
    note_refusal,
    note_revivable,
    reserve_for_revive,
)
from durable_flow.runtime._engine.reuse import Reuse
from durable_flow.runtime._engine.suspension import Call, Calls, Stopped
from durable_flow.runtime._failure_report import failed_steps_in
from durable_flow.runtime._functions.arguments import NOTHING
from durable_flow.runtime._functions.scope import scope
from durable_flow.runtime._functions.step_transaction import attempted
from durable_flow.runtime._introspection.cleanup_blocks import line_at
from durable_flow.runtime.history._children import why_not_stored
from durable_flow.runtime.history._order import KEEPS_POSITION
from durable_flow.runtime.history._refusals import Refusal
from durable_flow.runtime.history._sagas import FIRST_DECISION
from durable_flow.runtime.hooks.gate import Guard

type Work[*Ts, T] = Callable[[Call, *Ts], Awaitable[T]]

# How many names had been freed, what was called, its arguments, and from which task. It is a plain
# tuple because each replayed step makes one, and `sharing` does not look into the engine's classes.
type _Reservation = tuple[int, object, object, Branch | None]


class Route(Enum):
    """How a call gets to a result, once the name is reserved."""

    DIRECT = auto()
    VIA_GATE = auto()  # the workflow is cancelled, so the call has to `wait_at_gate` first


class Replay[E = Never]:
    """The names that a workflow has used in one pass, and the way from a name to its result."""

    dry_run: DryRun | None = None
    # the failed calls of a `run.children` that still runs, whose slots others may have now
    replaced: frozenset[str] = frozenset()

    def __init__(
        self,
        calls: Calls,
        records: Records[E],
        durable: Durable[E] | None,
        interceptor: StepInterceptor[E] | None,
    ) -> None:
        self.calls = calls
        self.records = records
        self.interceptor = interceptor  # of a tool, which may switch some rules off
        ends_sleeps = interceptor is None or not interceptor.sleeps_by_clock
        is_recorded_first = interceptor is None or interceptor.records_as_worker
        records_caught = interceptor is None or interceptor.records_caught_exceptions

        log = OrderLog(records, ends_sleeps=ends_sleeps)
        self.order: Order = Order(calls, records, log, is_recorded_first=is_recorded_first)

        cleanups = Cleanups(calls, records)
        self.order.deadlines.protected = cleanups.protected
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
        self.not_awaited: NotAwaited = {}
        self.holds: Guard | None = None  # from the first `run.hold` on
        # calls that failed permanently since the workflow's last call
        self.just_failed: set[str] = set()
        self.looks: dict[str, datetime] = {}  # by call [RUN-REVIVED-LOOK]
        self.interrupted: set[str] = set()  # steps with `count_lost` whose last call was cancelled
        self.held: HeldCalls = HeldCalls(calls, records, self.order)
        self.abandoned: AbandonedChildren = AbandonedChildren(calls, records, self.order, self.held)
        self.late: LateCalls = LateCalls(calls, records, self.held)
        self.empty_reads: dict[str, None] = {}  # unrecorded inbox reads that found nothing
        self._names: dict[str, _Reservation | None] = {}  # `None` if the name is free again
        self.repeated_waits: set[str] = set()  # that a stored history repeats [RUN-AWAIT-REPEATED]
        self._reuse = Reuse()
        self._repeated = ""  # the last name that was reserved a second time
        self._returns = 0  # of calls with a ticket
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
        )
        # without the records of caught exceptions, a replay runs such steps amid its history
        self.required.is_past_history = not records_caught
        self.missed: MissedCalls = MissedCalls(
            records,
            self.cancellation,
            self.order,
            self.ahead,
            self.followers,
            self.required,
            self.called,
        )
        calls.lane.completions.when_unordered = self._refuse_as_completed

    def _refuse_as_completed(self, line: str) -> None:
        """Fails the pass, unless it has to get past that line. [RUN-AS-COMPLETED-REFUSED]"""
        if self.calls.state.is_over:
            return
        problem = (
            f"asyncio.as_completed in {line} would take its awaitables in a random order. Pass it "
            "a list of tasks, as in [asyncio.create_task(one) for one in coroutines]"
        )
        was_passed = not self.order.log.known.issubset(self.called)  # by an earlier release
        is_before_cleanup = self.cancellation.is_noticed and not self.cancellation.is_delivered
        if was_passed or is_before_cleanup:
            self.calls.lane.habits.warn(line, f"{self.workflow}: {problem}")
        else:
            self.order.abort(Misconfigured(f"workflow {self.workflow!r}: {problem}"))

    # Names

    def reserve(
        self,
        key: str,
        what: object = None,
        given: object = None,
        *,
        allow_input: bool = False,
        is_protectable: bool = False,
    ) -> Route:
        """Reserves the name of a call, and returns the route that the call has to take.

        `what` and `given` show whether a call repeats an earlier call. For a step the two are the
        step function and the arguments. `is_protectable` is as for `Cancellation.check`.

        Each replayed step comes through here, so the stages are not separate methods.

        Raises: `DuplicateStep`, `ReservedKey`, a step's recorded exception, or `Cancelled`.
        """
        # 1. The caller. A call from another pass or thread must not change this pass.
        if self.interceptor is not None:
            self.interceptor.on_call(key)
        self.calls.check_caller()
        if self.just_failed or self.rejections.pending:  # the workflow has gone on after them
            self.just_failed.clear()
            self.rejections.pending.clear()
        if self.collected.failed:
            self.collected.note_call()

        # 2. The name. For the later stages, a call with a wrong name was never made.
        try:
            keys.check_own_key(self.workflow, key, allow_input)
        except ReservedKey:
            if not self.records.allows_reserved(key):
                raise
        if key in self._names:
            if not self.may_reuse(key, what, given):
                raise DuplicateStep(self.workflow, key)
            self._repeated = key
        freed = self._reuse.freed
        if freed:
            self._refuse_if_reused(key)
        place = branch.get(None)
        if place is not None and place.first_call is None:
            place.first_call = key
        self.not_awaited.pop(key, None)

        # 3. What led to the call: timers, and exceptions that have no record. `note_call` may
        # refuse the call, and has to see the earlier names without this one.
        if self.calls.lane.timers.pending:
            self.calls.lane.timers.name_after(key)
        if self.failures.errors:
            self.failures.note_call(key, self._names)

        # 4. The reservation. A later stage that raises frees the name, as a failed call does.
        self._names[key] = (freed, what, given, place if freed else None)
        if self.calls.sagas is not None:
            self.calls.sagas.note_call(key, is_protectable=is_protectable)
        if self.required.held:
            self.required.note_call()

        # 5. A recorded exception. An earlier pass raised it here, so it outranks `Cancelled`.
        if self.records.has_failures and (repeated := self.failures.take_repeated(key)) is not None:
            self._free(key)
            self.order.note_replayed_failure()
            raise self._recorded_error(key, repeated)

        # 6. The cancellation.
        if self.cancellation.is_noticed:
            return self._route_when_cancelled(key, is_protectable=is_protectable)
        return Route.DIRECT

    def _route_when_cancelled(self, key: str, *, is_protectable: bool) -> Route:
        """Returns the route of a call in a cancelled workflow, or raises an overlooked `Cancelled`.

        Both depend on whether a cleanup protects the call, so `note_call` decides that first.
        """
        self.missed.note_call(key)
        self.cancellation.note_call(key, is_protectable=is_protectable)
        if (overlooked := self.cancellation.reaction.take_overlooked(key)) is not None:
            self._free(key)
            raise overlooked
        return Route.VIA_GATE if self.cancellation.gate.must_wait(key) else Route.DIRECT

    def may_reuse(self, key: str, what: object, given: object = None) -> bool:
        """Returns whether a name is free again, or a call repeats an ended one after a failure.

            for _ in range(3):
                with suppress(ConnectionError):
                    await run.step("a", a)  # returns its record the second time
                    return await run.step("b", b)  # raises once

        Test: `test_step_name_of_a_call_that_is_repeated_after_a_failure`.

        If the arguments cannot be compared, the workflow gets `DuplicateStep` and not the error of
        the comparison. Test: `test_arguments_whose_comparison_raises_are_no_repetition`.
        """
        if self._names[key] is None:
            return True
        return self._is_repetition(key, what, given) and not self.calls.is_under_way(key)

    def _is_repetition(self, key: str, what: object, given: object) -> bool:
        """Returns whether a name is free, or a call equals its last one from an earlier round."""
        earlier = self._names.get(key)
        if earlier is None:
            return True
        freed_then, what_then, given_then, place = earlier
        if self._reuse.freed_before_round(key, freed_then, place) == self._reuse.freed:
            return False
        try:
            return (what_then, given_then) == (what, given)
        except Exception:  # an array of numpy compares each of its elements
            return False

    async def before_reserve(self, key: str, what: object, given: object = None) -> None:
        """Makes a repetition wait until the earlier call has returned.

            for _ in range(3):
                with suppress(ConnectionError):
                    return await asyncio.gather(run.step("a", a), run.step("b", b))  # "a" raises

        "b" may still run, or be parked. Which it is differs between passes, so it must not decide
        whether the call is refused. Test: `test_every_pass_leaves_the_loop_alike`.

        An eager task that replays such an exception first lets its siblings be created, or they
        would seem to belong to the next round. Test: `test_eager_tasks_leave_the_loop_alike`.
        """
        if type(key) is not str:  # `reserve` refuses it
            return
        if self.records.has_failures and self.failures.has_repeated(key):
            place = branch.get(None)
            if place is not None and place.is_starting:
                await sleep(0)
        if key not in self.order.parking.by_key:
            return
        is_in_workflow = scope.get() is self.calls.mark  # a step would wait for itself
        if is_in_workflow and self._is_repetition(key, what, given):
            await self.order.wait_until_closed(key)

    def _refuse_if_reused(self, key: str) -> None:
        """Refuses a call that would get an earlier result, unless in a retry. [RUN-STEP-REUSED]"""
        handled = sys.exception() if self.failures.thread is None else self.failures.thread[0]
        self._reuse.note_call(key, handled, is_new=key not in self._names)
        earlier = self._names.get(key)
        if earlier is None or key in self.repeated_waits:
            return
        freed_then, _, _, place = earlier
        if not self._reuse.is_retry(key, self._reuse.freed_before_round(key, freed_then, place)):
            raise DuplicateStep(self.workflow, key, self._reuse.advice(key, self.line_of_call()))

    def is_free(self, key: str) -> bool:
        """Returns whether no call holds a name."""
        return self._names.get(key) is None

    def _free(self, key: str, *, has_failed: bool = True) -> None:
        """Frees a name for another use, after a call that was cancelled or recorded nothing."""
        self._names[key] = None
        self.required.freed.add(key)
        self._reuse.note_freed(key, has_failed=has_failed)
        self.failures.unrecorded.repeating.discard(key)

    def note_raised(self, error: Exception, causes: Mapping[str, Exception]) -> None:
        """Notes that a call raises an error in the workflow, caused by these steps' exceptions."""
        for key in self.failures.note_raised(error, causes):
            self._free(key)
        for key, cause in causes.items():
            if isinstance(cause, StepFailed) and cause.key == key:
                self.note_step_failed(key)
            else:
                self.followers.note_failure(key)

    def note_retried(self, key: str, steps: Collection[str]) -> None:
        """Lets recorded calls overtake a call whose steps have failed there. [RUN-ORDER-RETRIED]

        `steps` has the key, or the names of the steps of an `each`.
        """
        records = self.records
        if key in records or not self.order.expects_return(key):
            return
        is_retried = self.failures.will_retry is not None  # or the failure may have been handled
        if not is_retried or keys.CANCELLED in records or KEEPS_POSITION + key in records:
            return
        unfinished = [step for step in steps if step not in records]
        if unfinished and not any(map(self._has_attempt, unfinished)):
            self.order.overtaking.note_failed(key, partial(self.ahead.unreached, self.called))

    async def record_positions(self) -> None:
        """Records where the overtaken steps return in the next pass, after `PositionNeeded`."""
        records, overtaking = self.records, self.order.overtaking
        calls = [ticket.key for ticket in overtaking.overtaken]
        if overtaking.unreached and not await has_followed(records, calls[0], overtaking.unreached):
            overtaking.give_up_positions()
            return await self.order.log.save()
        for call in calls:
            parts = [part for part in self.calls.each_of if self.calls.ordered_as(part) == call]
            failed = [step for step in parts or [call] if step not in records]
            await records.note(KEEPS_POSITION + call, failed)

    def _has_attempt(self, step: str) -> bool:
        """Returns whether a step has a record of a failed or a begun attempt."""
        markers = (history.attempt_key(step, 1), keys.FAILED + step, keys.START + step)
        return any(marker in self.records for marker in markers)

    def note_step_failed(self, key: str) -> None:
        """Notes that a step or a child raises `StepFailed` in the workflow."""
        self.followers.note_failure(key)
        self.collected.note_failure(key)

    def note_effect(self, key: str, function: object = None) -> None:
        """Notes that a reserved name is that of a step or a child. [RUN-RETRY-FOLLOWED]"""
        if self.abandoned.calls and key != self._repeated:
            self.abandoned.note_effect(key, function)
        if self.calls.state.has_returned:
            self.late.note_call(key, function, self.line_of_call())
        thread = self.failures.thread
        self.followers.note_call(key, function, None if thread is None else thread[0])

    def refusal_of(self, error: BaseException | None) -> Refusal | None:
        """Returns why a retry must not repeat what has ended the function, if it must not."""
        if error is None:
            return None
        return find_refusal(self.records, self.followers, error)

    @contextmanager
    def reading_result(self, stored: object) -> Generator[None]:
        """Fails the pass if a result or a reply is refused for a part that would be lost.

            try:
                await run.child("pay", pay, 1)  # has paid, and has returned a subclass
            except Exception:
                await run.step("refund", refund)  # must not follow from an annotation

        A cancelled workflow gets the error, because it must be able to reach its cleanup.
        Test: `test_a_caller_cannot_take_the_refusal_for_a_failure`.
        """
        try:
            yield
        except NotParsed as refused:
            is_refused = "refusal" in metadata_of(stored) or why_not_stored(stored) is not None
            if is_refused and keys.CANCEL not in self.records:
                self.order.abort(refused)
                self.calls.state.raise_if_over()
            raise

    def read_child_result[T](self, key: str, returns: Parser[T], stored: object) -> T:
        """Parses a child's result. A job may have finished without one, which no type can read."""
        with self.reading_result(stored):
            if (reason := why_not_stored(stored)) is not None and returns not in (object, ANY):
                reason = f"the job has finished, but its result is not stored: {reason}"
                advice = "To go on without that result, give this call returns=object"
                raise NotParsed(self.workflow, key, "no result", reason, advice=advice)
            return parsed(self.workflow, key, returns, stored)

    def forget_functions(self) -> None:
        """Keeps only the names of the calls, once the workflow function has returned.

        A step function that refers to `run`, as that of each job does, would leave the whole pass
        to the garbage collector. See `test_job_garbage.py`.
        """
        self._names.update(dict.fromkeys(self._names))

    @property
    def called(self) -> Collection[str]:
        """The names of the calls that the workflow has made, in that order."""
        return self._names.keys()

    @property
    def progress(self) -> int:
        """A number that grows when the workflow makes a new call, or gets a call's result."""
        return len(self._names) + self._returns

    def line_of_call(self) -> str:
        """Returns the line of the running task's call, or the line that has made it a task."""
        cleanups = self.cancellation.cleanups
        place = branch.get(None)
        created_at = "" if place is None or place.site is None else line_at(place.site)
        line = cleanups.line_of_call(None) or created_at
        return line or cleanups.line_of_call(self.calls.main_task) or "the workflow function"

    @property
    def reached(self) -> Collection[str]:
        """`called`, and the steps of an `each` that was cancelled before it made them."""
        return self._names.keys() | self.calls.each_of.keys()

    @property
    def unasked(self) -> tuple[str, ...]:
        """The names of recorded results that the workflow did not ask for."""
        unreached = filterfalse(self._names.__contains__, self.records.loaded_without_backlog)
        return tuple(
            key
            for key in unreached
            if key not in self.calls.each_of and key != keys.INPUT and not keys.is_reserved(key)
        )

    # The record, or the work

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
        """Makes a call whose result is under `record`: `reserve`, then `resolve` in order."""
        identity = cast("tuple[object, ...]", args)[:2]  # type checkers cannot slice `*Ts`
        await self.before_reserve(key, identity)
        route = self.reserve(key, identity, is_protectable=is_protectable)
        if is_wait:
            self._reuse.waits.add(key)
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
        # a failure outranks a value
        if records.has_failures and (failure := records.failure_of(key)) is not None:
            raise self._recorded_error(key, records[failure])
        stored = records.get(record, NOTHING)
        if type(stored) is Torn:
            raise EffectTorn(self.workflow, key, stored.reason)
        if records.events is not None and stored is not NOTHING:
            records.events.emit_replayed(record)
        return stored

    def _recorded_error(self, key: str, record: object) -> Exception:
        if (caught := self.failures.replayed(key, record)) is not None:
            return caught
        self.just_failed.add(key)
        return step_failed(self.workflow, key, record)

    async def execute[*Ts, T](self, key: str, record: str, work: Work[*Ts, T], *args: *Ts) -> T:
        """Does the work of a call. If that writes no `record`, the name is free again."""
        call = self.calls.begin(key)
        try:
            if (transaction := attempted.get()) is not None:
                transaction.refuse_call_under_lock(self.workflow, key)
            if self.missed.is_unchecked:
                await self._check_cleanup()
            if self.failures.errors:
                await self.cancellation.check(call)
                self.cancellation.notice()
                await self.failures.before_work(call)
            if self.empty_reads or (self.calls.sagas is not None and self.calls.sagas.is_unsaved):
                self.calls.state.raise_if_over()
                await self.record_empty_reads()
            value = await work(call, *args)
        except BaseException as error:
            mark_step(error, key)
            has_failed = self.records.has_failures and self.records.failure_of(key) is not None
            is_recorded = has_failed or record in self.records
            if not is_recorded or isinstance(error, (Cancelled, asyncio.CancelledError)):
                self._free(key, has_failed=not isinstance(error, asyncio.CancelledError))
            elif has_failed:
                self.just_failed.add(key)
            self.calls.end(call, error)
            raise
        self.calls.end(call)
        return value

    async def wait_at_gate(self, key: str) -> None:
        """Makes a call of a cancelled workflow wait; see `cancellation`."""
        try:
            await self.execute(key, key, self.cancellation.gate.wait)
        except Cancelled:
            self.missed.note_cancelled()
            raise

    async def before_write(
        self, call: Call, *, is_protectable: bool = False, is_child: bool = False
    ) -> None:
        """Waits until a call may make a lasting change. Raises if the pass is about to end."""
        if self.interceptor is not None and not self.interceptor.may_record(call.key):
            admit_wait = None if self.dry_run is None else self.dry_run.admit_wait
            await self.stop(call, self.before_effect if is_child else admit_wait)
        self.calls.state.raise_if_over()
        if self.required.is_judging:
            await self.required.protect_order(call)
        while True:
            gate = await self.cancellation.check(call, is_protectable=is_protectable)
            if gate is not None:
                await self.calls.wait_for(call, gate)
            if self.calls.sagas is not None:
                self.calls.sagas.admit(call)
            if self.holds is None or (wait := await self.holds.admit(call)) is None:
                break
            await self.calls.wait_for(call, wait)
        self.records.check_length(call.key)
        if self.order.is_unsaved:
            await self.order.log.save()
            self.calls.state.raise_if_over()

    async def before_effect(self, call: Call) -> None:
        """Comes just before a step or a child begins, other than an undo or a report."""
        if self.calls.sagas is None and FIRST_DECISION in self.records:
            self._refuse_lost_saga()
        may_be_held = (self.abandoned.calls or self.late.lines) and call.made_in is self.calls.mark
        if may_be_held and self.required.is_ordinary_turn:
            if self.abandoned.calls:
                await self.abandoned.admit(call)
            if self.late.lines:
                await self.late.admit(call)
        await self.required.admit_effect(call)
        if self.calls.sagas is not None:
            if self.calls.sagas.is_unsaved:  # the history still lay ahead when the call was made
                await self.record_empty_reads()
            await self.calls.sagas.before_effect()
        if self.late_shields.is_unsaved:
            await self.late_shields.save()

    def _refuse_lost_saga(self) -> None:
        """Ends a pass that has made the calls of an undone block. [RUN-ADDED-LOST-SAGA]"""
        self.calls.state.raise_if_over()
        if (refusal := refusal_for_lost_saga(self.records, self.called)) is not None:
            self.order.abort(refusal)
            self.calls.state.raise_if_over()

    async def check_required_calls(self, error: BaseException | None) -> None:
        """Raises if a pass ends without a call that it must reach. `error` is the function's."""
        if self.calls.state.suspended:
            self.required.check_suspension()
        elif self.calls.state.has_returned:
            await self.required.check_return()
        elif isinstance(error, Exception):
            await self.required.check_failure(error)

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
            self.cancellation.shields.waits.add(key)
        return self.with_ticket(self.order.open(key, parts, is_wait=is_wait), key, work)

    async def with_ticket[T](
        self, ticket: Ticket | None, key: str, work: Coroutine[object, object, T]
    ) -> T:
        """As `in_order`, for a call that has its ticket.

            await asyncio.gather(notify(run), run.step("ship", ship, retry=RETRY))  # "ship" fails

        While "ship" is parked, a call of `notify` clears `just_failed`. This method restores the
        set, or `revive` would give "ship" no new attempts.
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
                    order.note_failure(ticket)
                if not order.may_return(ticket):
                    just_failed = set(self.just_failed)  # calls of other branches clear it
                    await order.finish(ticket, error)
                    self.just_failed |= just_failed
                if sagas is not None and sagas.note_error(key, error):
                    self._free(key)
                raise
            if not order.may_return(ticket):
                await order.finish(ticket)
            self._returns += 1
            return value
        except asyncio.CancelledError:
            work.close()  # in case it has not begun
            self._free(key, has_failed=False)
            self._report_cancelled(ticket)
            await order.finish_cancelled(ticket)
            raise
        finally:
            order.close(ticket)
            if sagas is not None:
                sagas.note_end()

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

    async def stop(
        self, call: Call, admit: Callable[[Call], Awaitable[None]] | None = None
    ) -> NoReturn:
        """Makes a call that the interceptor has refused wait until the pass suspends.

        In a dry run it first has to get past `admit`, as it would under a worker.
        """
        if (gate := self.cancellation.gate_for(call)) is not None:
            await self.calls.wait_for(call, gate)
        if self.dry_run is not None and admit is not None:
            await admit(call)
        while True:
            await self.calls.wait_for(call, Wait("value", call.key, None))

    # Records that are written late

    async def record_empty_reads(self) -> None:
        """Records the inbox reads that found nothing, and completed sagas. [RUN-RECEIVE-NONE]

        A replay that has left its history may have left a block, which a rollback enters again.
        Test: `test_a_block_that_a_held_pass_has_left_is_still_undone_after_the_rollback`.
        """
        for record in list(self.empty_reads):
            await self.records.record(record, None)
            self.empty_reads.pop(record, None)
        sagas = self.calls.sagas
        if sagas is not None and not (sagas.is_unsaved and await self.required.find_ahead()):
            await sagas.save()

    async def reset_attempts(self, error: BaseException | None, reason: str = "") -> None:
        """Resets the attempts of the calls that made the workflow fail, for a revival.

            await run.step("ship", ship, retry=RETRY)  # uses up its attempts

        Without the reset, a revived workflow would only replay the failure.
        Test: `test_who_revives_a_workflow_gives_the_step_all_its_attempts_again`.

        The attempts are not reset if a step or a child has followed, which may have undone what the
        step relies on. `reason` is the one with which the workflow fails.

        Clauses: [RUN-STEP-RETRY] [RUN-CHILD] [RUN-CANCEL-CLEANUP] [RUN-RETRY-FOLLOWED]
        """
        records = self.records
        refusal = self.refusal_of(error)
        unrefused = self.followers.unrefused
        just_failed = self.just_failed - self.replaced
        failed = set(unrefused(just_failed | exhausted_cleanups(self.cancellation, records, error)))
        final = unrefused(self.failures.final_steps)
        is_undone = refusal is not None and not refusal.may_force
        left_behind = set[str]() if is_undone else self._left_behind(error) - failed - set(final)
        reserved = await reserve_for_revive(records, failed, self.interrupted, left_behind)
        noted = [*final, *sorted(reserved.difference(final))]
        await note_refusal(records, refusal, reason, noted)
        for key in sorted(failed - reserved):
            if history.exhausted_key(records, key) or keys.CHILD + key in records:
                await records.record(history.next_attempt_key(records, key), None)
        await note_revivable(records, noted)

    def _left_behind(self, error: BaseException | None) -> set[str]:
        """Returns the failed calls of an error after which the workflow has only slept or waited.

        A cancellation has to replay the way to those waits, so only `revive` resets these calls.
        Test: `test_a_retry_runs_a_call_that_no_step_has_followed`.
        """
        if error is None or keys.CANCEL in self.records:
            return set()
        unrefused = self.followers.unrefused(failed_steps_in(error))
        return {call for call in unrefused if is_repeatable(self.records, call)}
