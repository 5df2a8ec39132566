"""`Cancellation`: chooses the calls that raise `Cancelled`, and records that choice."""

import asyncio
import sys
from asyncio.tasks import sleep
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextvars import copy_context
from datetime import datetime
from functools import cached_property, partial

from durable_core import keys
from durable_core.contract import Durable, Finished, Wait
from durable_core.engines.failures import leaves, log, step_of
from durable_core.engines.stores import thresholds
from durable_core.errors import Cancelled, NotParsed, StepFailed
from durable_flow.runtime import history
from durable_flow.runtime._engine.cancellation import arrival
from durable_flow.runtime._engine.cancellation.background import calls_in_background
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.cancellation.failed_children import FailedChildren
from durable_flow.runtime._engine.cancellation.loaded import Reprieve, messages_of_this_run
from durable_flow.runtime._engine.cancellation.overlooked import Overlooked
from durable_flow.runtime._engine.cancellation.races import HandlersOfRaces
from durable_flow.runtime._engine.cancellation.readers import Readers
from durable_flow.runtime._engine.cancellation.relay import Relay, Stoppable
from durable_flow.runtime._engine.cancellation.reports import Reports
from durable_flow.runtime._engine.cancellation.shields import Shields
from durable_flow.runtime._engine.cancellation.skipped import SkippedCleanups
from durable_flow.runtime._engine.cancellation.strays import (
    Strays,
    handles_cancellation,
    is_cancellation,
)
from durable_flow.runtime._engine.cancellation.swallowed import CancellationSwallowed
from durable_flow.runtime._engine.cancellation.unfinished import calls_in_cleanups
from durable_flow.runtime._engine.cancellation.unreached import UnreachedHandlers
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls, Outside
from durable_flow.runtime._engine.suspension.call import gate_wait, is_gate
from durable_flow.runtime._failure_report import failed_steps_in
from durable_flow.runtime._introspection.cleanup_blocks import Cleanup, line_after_yield
from durable_flow.runtime._introspection.futures import error_in, is_shared_with_thread
from durable_flow.runtime._introspection.tasks import (
    Task,
    awaited_by,
    bare_futures,
    blocked_at,
    handled_exceptions,
    line_of,
    waits_for_peer,
)
from durable_flow.runtime._operations.family import cancel_children_of, is_left_over
from durable_flow.runtime.history._cancellation import (
    BEGUN,
    PASSED_OVER,
    cancel_reason,
    dismiss_command,
)
from durable_flow.runtime.history._deadlines import is_cancelled_by_deadline
from durable_flow.runtime.history._kinds import kind_of
from durable_flow.runtime.history._results import VALUE_PREFIXES
from durable_flow.runtime.history._revived_children import AWAITED_SINCE, is_reopened
from durable_flow.runtime.history._sagas import UNDONE
from durable_flow.runtime.history._times import sleep_end

_MOST_RAISES = 100  # of one call that is given up; see `Cancellation._is_abandoned`
_RULES = 2  # see `CancellationPoint.rules`
_LEFT_BEHIND = Wait("time", keys.CANCEL, None)  # for a call that the end of the pass will cancel


class Cancellation:
    """One pass's view of the workflow's cancellation, and the `CancellationGate` of its calls.

    Few workflows are cancelled, so the parts are built on first use.

    | stage | `is_noticed` | `cancelled:` | `_chosen_call` | `is_delivered` | after |
    | --- | --- | --- | --- | --- | --- |
    | not cancelled | no | no | no | no | |
    | choosing | yes | no | no | no | `notice` |
    | chosen, as the pass ends | yes | yes | no | no | `choose_call` |
    | replaying up to the choice | yes | yes | yes | no | `notice`, in a later pass |
    | delivered | yes | yes | yes | yes | `release` |

    `deliver_at_input` and `deliver_at_restart` set `is_delivered` without a choice.

    Attributes:
        cancellable: The keys of the steps with `cancellable=True`.
        preceded: The calls whose signal has come before the cancellation, which spares them.
        has_deciding_wait: Whether the pass has made a wait that may become such a call.
        attempts: The running attempts by the keys of the steps, provided by `Steps`.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records,
        durable: Durable | None,
        cleanups: Cleanups,
        before_cleanup: Callable[[], Awaitable[None]],
    ) -> None:
        self._calls = calls
        self._records = records
        self._durable = durable
        self.is_noticed: bool = False
        self.is_delivered: bool = False  # whether this pass has raised `Cancelled` in the workflow
        self._chosen_call: str | None = None  # if an earlier pass has chosen it
        self._has_former_rules = False  # whether its record has lower `rules` than `_RULES`
        self._chosen_at = records.claim.holder.at
        self._after_choice: set[str] = set()  # the keys that were recorded later
        self._expected_children: dict[str, str] = {}  # ids, by the names of calls at the gate
        self._for_other_queues: set[str] = set()  # those of the names whose child has `queue=`
        self.cancellable: set[str] = set()
        self.preceded: set[str] = set()
        self.has_deciding_wait: bool = False
        self.attempts: Mapping[str, Stoppable] = {}
        self._context = copy_context()  # for the relay, whose task is no branch of the workflow
        self._is_poll_due = False  # until the poll of a call has returned
        self._polling: asyncio.Lock | None = None
        self._reprieve: Reprieve | None = None  # while only a load has found the cancellation
        self.cleanups = cleanups
        self._in_background: Collection[str] = ()  # calls, when the workflow was last idle
        self._made_before_delivery: set[str] = set()  # the keys of such calls
        self._landed_in: dict[str, Cleanup] = {}  # by the call that has raised `Cancelled`
        self._left_cleanups: tuple[Wait, ...] = ()  # what protected steps wait for at `close`
        self._left_at_gate: tuple[Wait, ...] = ()  # likewise, the calls at the gate
        self._waits_at_choice: tuple[Wait, ...] = ()  # before the next pass was made due
        # records the exceptions that the workflow has caught; until the pass is closed
        self._before_cleanup: Callable[[], Awaitable[None]] | None = before_cleanup
        self.notice()
        self.is_known_from_start: bool = self.is_noticed

    @cached_property
    def races(self) -> HandlersOfRaces:
        """Knows whether the workflow has entered each `except Cancelled` around a race."""
        return HandlersOfRaces()

    @cached_property
    def readers(self) -> Readers:
        """Knows whether the workflow has looked at the exception of a task."""
        return Readers()

    @cached_property
    def overlooked(self) -> Overlooked:
        """Finds a `Cancelled` that the workflow has taken for the winner of a race."""
        return Overlooked(self.readers)

    @cached_property
    def _strays(self) -> Strays:
        return Strays(self.readers)

    @cached_property
    def shields(self) -> Shields:
        """Decides when the shielded calls leave the gate."""
        return Shields(self._calls, self._records, self._strays, self.cleanups, self.cancellable)

    @cached_property
    def relay(self) -> Relay:
        """Cancels the children while a step runs."""
        return Relay(
            self._calls, self._records, self.cleanups, self.shields, self.attempts, self._context
        )

    @cached_property
    def reports(self) -> Reports:
        """Warns of a cancellation that the workflow may handle wrongly."""
        return Reports(self._records)

    @cached_property
    def unreached(self) -> UnreachedHandlers:
        """Finds an `except Cancelled` that a failure keeps from running."""
        return UnreachedHandlers()

    @cached_property
    def _skipped(self) -> SkippedCleanups:
        return SkippedCleanups(self._records.workflow, self._calls.lane.habits)

    @cached_property
    def _told(self) -> Counter[str]:
        """How often calls have raised `Cancelled` in this pass."""
        return Counter()

    @property
    def _reason(self) -> str:
        return cancel_reason(self._records)

    # 1. Notice

    def notice(self) -> None:
        """Takes note of a cancellation, if the records that the pass knows have one."""
        self._reprieve = None
        if self.is_noticed or keys.CANCEL not in self._records:
            return
        self.is_noticed = True
        self._calls.cancellation = self
        point = history.cancellation_point(self._records)
        if point is None:
            self._chosen_at = self._records.claim.now()
        else:
            self._chosen_call = point.call
            self._chosen_at = point.at
            self._after_choice = self._records.after(keys.CANCELLED)
            self._has_former_rules = point.rules < _RULES
        self.readers.trusts_flag = self._has_former_rules
        self.cleanups.begin(protects=not self._has_former_rules)
        self._calls.lane.around_creation = self._create_task
        self.shields.adopt(self._tasks())
        if point is None and self._calls.executing_keys:
            self.relay.begin(self._durable)

    def _notice_between_polls(self) -> None:
        """Takes note of a cancellation that a call has loaded. [RUN-CANCEL-LOADED]"""
        self.notice()
        self.cleanups.adopt(self._tasks())
        self._reprieve = Reprieve(self.cleanups)

    def _is_reprieved(self, key: str) -> bool:
        return self._reprieve is not None and self._reprieve.spares(key)

    def readable(self, call: Call, entries: list[str], *, may_wait: bool) -> list[str]:
        """Returns the entries of the inbox that a read may take. [RUN-CANCEL-INBOX]"""
        if not self.is_noticed or self.is_delivered:
            return entries
        is_in_cleanup = self.cleanups.around_call(call.key) is not None
        if (is_in_cleanup and self.shields.protects(call)) or self.shields.saga_protects(call):
            return entries
        return messages_of_this_run(self._records, entries, is_needed=is_in_cleanup and may_wait)

    def _tasks(self) -> dict[Task, None]:
        """Returns all tasks of the workflow, also the tasks in a call."""
        in_order = () if self._calls.order is None else self._calls.order.callers()
        return dict.fromkeys([*self._calls.lane.branches(), *in_order, *self._calls.callers])

    def _create_task(self, create: Callable[[], Task]) -> Task:
        return self.cleanups.create_task(partial(self._strays.create_task, create))

    def note_call(self, key: str, *, is_protectable: bool) -> None:
        """Decides whether a cleanup or a shield protects a call that the running task makes."""
        self.cleanups.note_call(key, is_protectable=is_protectable)
        self.shields.note_call(key)  # reads what `cleanups` has just noted
        if self.is_delivered:  # the workflow may catch `Cancelled`, and return
            self._skipped.report(sys.exception())
            self.races.note_call()

    async def check(self, call: Call, *, is_protectable: bool = False) -> Wait | None:
        """Returns the gate if a call may not begin anything. A long pass polls the store here.

        `is_protectable` says that the call runs if in a cleanup.
        """
        if not self.is_noticed or self._reprieve is not None:
            records = self._records
            is_overdue = records.deadline is not None and records.is_overdue
            has_to_poll = self._is_poll_due or records.is_stale or is_overdue
            if has_to_poll:
                self._calls.state.raise_if_over()
                await self.poll_once()
            elif keys.CANCEL in records.since and not self.is_noticed:
                self._calls.state.raise_if_over()
                self._notice_between_polls()
        if not self.is_noticed or self._is_in_step_function(call):
            return None
        self.refuse_if_going_on(call)
        if self._has_former_rules:
            await self.reports.record()
        if is_protectable:
            await self._before_step(call)
        wait = self.gate_for(call) or self._hold_shielded(call)
        if wait is not None and not self._is_reprieved(call.key):
            return wait
        if self.is_delivered or self._chosen_call is None:
            self.shields.note_work(call)
        if keys.CANCELLED not in self._records:
            self.relay.begin(self._durable)
        return None

    def _hold_shielded(self, call: Call) -> Wait | None:
        """Returns what a shielded call has to wait for, once `Cancelled` has been raised.

            asyncio.shield(renew_forever())  # steps, and no wait of the run between them
            await asyncio.gather(rent(run, "a"), rent(run, "b"), return_exceptions=True)

        "b" gets `Cancelled` when the workflow is idle, so the loop has to pause at the gate.
        Test: `test_a_shielded_loop_does_not_keep_it_from_the_other_branches`.
        """
        if not self.is_delivered or call.key in self.cleanups.protected:
            return None
        if not self.shields.protects(call) or self.cleanups.around_call(call.key) is not None:
            return None
        if self._calls.state.has_returned:
            return None if self.shields.may_outlast_function(call) else _LEFT_BEHIND
        is_anyone_waiting = any(map(self.is_at_gate, self._calls.all_waits()))
        if not is_anyone_waiting or self.shields.admit_beside_step(call):
            return None
        return gate_wait(call.key)

    async def _before_step(self, call: Call) -> None:
        """Prepares an attempt of a step that may be protected, and checks for `give_up`.

            except StepFailed:
                await run.each("mail", send, addresses)  # is given up while it runs

        Test: `test_a_running_pass_learns_that_a_step_is_given_up`.
        """
        self.cleanups.judge(call.key)  # it may have begun before the cancellation was noticed
        before_cleanup = self._before_cleanup
        if before_cleanup is None:
            return
        if self._is_poll_due or self._records.is_stale:
            self._calls.state.raise_if_over()
            await self.poll_once()
        self.cleanups.read_newly_given_up()
        if self.is_delivered and self._is_abandoned(call.key):
            await self._tell(call)
        if (cleanup := self.cleanups.protected.get(call.key)) is not None:
            self._calls.state.raise_if_over()
            await before_cleanup()
            if not self.is_delivered:
                self.reports.report_handler(self.cleanups.name_of(call.key), cleanup)
                await self.reports.record()

    def refuse_if_going_on(self, call: Call | None) -> None:
        """Fails the pass if a call, or with `None` the return, follows a swallowed `Cancelled`.

        Test: `test_going_on_after_it_was_only_returned_fails_the_workflow`. [RUN-CANCEL-WENT-ON]
        """
        if not self.is_delivered or self._calls.state.is_over or self.reports.has_gone_on:
            return
        caller = self._calls.current_task() if call is None else call.task
        if handles_cancellation(caller) or not (found := self._strays.gone_on_from(caller)):
            return
        if call is not None and self._may_follow_swallowed(call):
            return
        task, waited_at = found
        name = "" if call is None else self.cleanups.name_of(call.key)
        line = self.cleanups.line_of_call(task) if name else waited_at
        if self._has_former_rules:
            self.reports.report_going_on(name, line, waited_at or line)
            return
        refused = (name,) if name else ()
        error = CancellationSwallowed(self._records.workflow, refused, waited_at or line)
        self._calls.abort(error)
        self._calls.state.raise_if_over()

    def _may_follow_swallowed(self, call: Call) -> bool:
        """Returns whether a call runs however the workflow reacts to `Cancelled`.

        A saga undoes a block that has swallowed `Cancelled`, and then records its end.
        Test: `test_a_block_cannot_swallow_a_cancellation`.
        """
        if call.key.startswith(UNDONE):
            return True
        is_in_cleanup = self.cleanups.around_call(call.key) is not None
        return is_in_cleanup or self.shields.protects(call)

    def request_poll(self) -> None:
        """Makes the next `check` poll. A mere load would spare a call in an `except` block."""
        self._is_poll_due = True

    async def poll_once(self) -> None:
        """Polls for all calls that come meanwhile.

            await asyncio.gather(run.step("a", a), run.step("b", b))  # "b" must not begin either

        Test: `test_no_step_of_a_gather_begins_while_the_first_looks_for_a_cancellation`.
        """
        self._is_poll_due = True
        self._polling = self._polling or asyncio.Lock()
        async with self._polling:
            if self._is_poll_due:
                await self.poll()
                self._is_poll_due = False

    async def poll(self) -> None:
        """Looks for a cancellation in the store, and records one if the deadline has passed."""
        await self._records.refresh()
        if self._records.is_overdue and keys.CANCEL not in self._records:
            await self._records.cancel_for_deadline()
        if self.is_noticed:
            self.cleanups.read_given_up()
        self.notice()

    def gate_for(self, call: Call) -> Wait | None:
        """Returns the gate if a call may not begin anything before the choice is recorded."""
        if not self.is_noticed or keys.CANCELLED in self._records:
            return None
        if self._is_in_step_function(call) or self._is_outcome_unknown(call.key):
            return None
        if self._is_spared(call.key) or self.shields.admit_beside_step(call):
            return None
        return gate_wait(call.key)

    def _is_spared(self, key: str) -> bool:
        return key in self.cleanups.protected or key in self.preceded

    def _is_in_step_function(self, call: Call) -> bool:
        """Returns whether a step function has made the call. Such a function runs to its end.

            async def pack():  # a step function, during which the workflow is cancelled
                await run.step("label", label)

        If "label" waited at the gate, `pack` would stop half done.
        Test: `test_a_running_step_function_still_makes_its_own_calls`.
        """
        return call.made_in is not self._calls.mark

    def _is_outcome_unknown(self, key: str) -> bool:
        """Returns whether a step raises `OutcomeUnknown`, which takes precedence.

            await run.step("charge", charge, at_most_once=True)  # the worker died in it

        With `Cancelled` the workflow would assume that the step did not run, and not undo the step.
        Test: `test_cancel_does_not_hide_that_the_end_of_a_step_is_unknown`.
        """
        return history.is_outcome_unknown(self._records, key)

    # 2. Choose

    def failed_calls(
        self,
        error: BaseException,
        called: Collection[str],
        just_failed: Collection[str],
        *,
        may_be_outdated: bool,
    ) -> tuple[Wait, ...]:
        """Returns the calls whose errors ended a cancelled workflow, as if waiting at the gate.

            try:
                await run.step("ship", ship, retry=RETRY)  # has used up its attempts
            except Cancelled:
                await run.step("refund", refund)

        The workflow never gets past such calls, so one such call has to raise `Cancelled`. With
        `may_be_outdated`, a record that this version cannot parse is left to another version.
        Test: `test_a_body_is_told_at_the_call_that_made_it_fail`.
        """
        if self.is_delivered or not history.is_cancellation_pending(self._records):
            return ()
        if self.cleanups.has_failed(error):
            return ()
        given_up = filter(self.cleanups.is_given_up, failed_steps_in(error))
        # a recorded exception would be replayed first: see `WaysOn.prepare_next_pass`
        names = [step for step in given_up if not history.exhausted_key(self._records, step)]
        for leaf in leaves(error):
            if isinstance(leaf, StepFailed) and leaf.key in just_failed:
                names.append(leaf.key)
            elif isinstance(leaf, NotParsed) and not may_be_outdated:
                names.append(step_of(leaf) or leaf.key)
        return tuple(gate_wait(name) for name in names if name != keys.INPUT and name in called)

    async def include_collected(
        self, failed: tuple[Wait, ...], collected: list[str]
    ) -> tuple[Wait, ...]:
        """Makes all collected failures raise `Cancelled`, and not only those of `failed_calls`.

            await asyncio.gather(book("a"), book("b"), book("c"), return_exceptions=True)

        "a" and "b" have failed, and each has an `except Cancelled`. The earliest failure is chosen,
        since a replay comes to it first. Test: `test_twin_each_failed_branch_cleans_up`.
        """
        of_cleanups = self.cleanups.among(collected)
        names = [name for name in collected if name not in of_cleanups]
        for name in names[1:]:
            await self._records.note(keys.TOLD + name, None)
        return tuple(map(gate_wait, names)) or failed

    def calls_left_behind(self) -> tuple[Wait, ...]:
        """Returns the cleanup steps for which an ended workflow function still waits.

            await asyncio.gather(book(run, "a"), book(run, "b"))  # raises while "b" cleans up

        Test: `test_a_workflow_that_raises_cancelled_waits_for_the_retry_of_another_branch`.
        """
        if self.is_delivered:
            return self._left_cleanups
        return self._left_at_gate if self._may_have_missed_cleanup() else ()

    def _may_have_missed_cleanup(self) -> bool:
        """Returns whether only a pass that knows of the cancellation from its start can choose.

            training = asyncio.create_task(train(run))  # its next call notices the cancellation
            try:
                ...
            finally:
                await run.step("give back", give_back, retry=RETRY)  # waits for its retry already

        A pass that notices the cancellation late has not seen where the tasks were created, nor
        where a step waits. So that pass might choose "give back".
        Test: `test_a_retry_that_began_to_wait_before_another_branch_noticed_is_kept`.
        """
        if self.is_known_from_start:
            return False
        return self.cleanups.has_unknown_task or any(
            map(self._is_for_step, self._calls.state.suspended)
        )

    def _is_for_step(self, wait: Wait) -> bool:
        is_sleep = keys.SLEEP + wait.key in self._records
        return wait.kind == "time" and not is_sleep and not is_gate(wait)

    def _is_for_cleanup(self, wait: Wait) -> bool:
        return wait.key in self.cleanups.protected and self._is_for_step(wait)

    def calls_at_gate(self) -> list[str]:
        """Returns the calls that wait at the gate in a suspended pass."""
        waits = self._waits_at_choice or self._calls.state.suspended
        return [wait.key for wait in waits if is_gate(wait)]

    def waiting_cleanup_steps(self) -> list[str]:
        """Returns the protected steps for whose retry or limit a suspended pass waits."""
        protected = self.cleanups.protected.keys() | self.shields.survey.awaited
        waits = (wait for wait in self._calls.state.suspended if wait.key in protected)
        return [wait.key for wait in waits if self._is_for_step(wait)]

    def open_waits_of_sagas(self) -> list[str]:
        """Returns the waits below a point of no return at which a pass is suspended."""
        protected = self.shields.of_sagas & self.shields.waits
        waits = self._calls.state.suspended
        return [wait.key for wait in waits if wait.key in protected and not is_gate(wait)]

    def expect_child(self, key: str, child: str, queue: str) -> None:
        """Notes the child of a call at the gate: a pass that died may have started the child."""
        if queue:
            self._for_other_queues.add(key)
        self._expected_children[key] = child

    async def choose_call(self) -> None:
        """Records which call of a suspended pass raises `Cancelled`, and makes the next pass due.

            receipt = await run.child("pay", "payment/1", returns=str)  # finishes all the same

        The workflow needs the receipt to undo the payment. So the pass records no choice until the
        children have ended.
        Test: `test_child_that_finishes_all_the_same_gives_its_result_to_a_cancelled_parent`.

            finally:
                await run.step("give back", give_back, retry=RETRY)  # raises once

        The pass also records no choice while a protected step waits for a retry or for a limit, or
        the step would be chosen. Test: `test_keeps_its_retries`.
        """
        if self.is_noticed:
            await self._records.claim.insist(keys.CANCELLED, self._record_choice)

    async def _record_choice(self) -> None:
        if keys.CANCELLED in self._records:
            return
        state = self._calls.state
        names = [wait.key for wait in state.suspended]
        failed = FailedChildren(self._records, names, self.cleanups.is_given_up)
        has_children = await self._cancel_children(failed)
        now = self._records.claim.now()
        if not (failed.has_results or self._may_have_missed_cleanup() or self._is_outdated()):
            survey = self.shields.survey
            ranks = {one: (one in self._in_background, one in survey.protected) for one in names}
            chosen = min(names, key=lambda one: (ranks[one], not failed.was_first_choice(one)))
            if failed.awaited:
                due = await failed.next_look(now, chosen)
                state.suspended += (Wait("child", failed.awaited, due),)
                return
            is_cleaning_up = any(map(self._is_for_cleanup, state.suspended))
            if has_children or is_cleaning_up or survey.awaited:
                return
            if chosen in survey.protected:
                await self._records.note(PASSED_OVER + chosen, None)
            failed.warn(chosen)
            others = set(self.calls_at_gate()) - survey.protected - {chosen}
            await arrival.note_overdue_sleeps(self._records, sorted(others), now)
            point = history.CancellationPoint(chosen, now, _RULES)
            await self._records.record(keys.CANCELLED, point.as_record())
        self._waits_at_choice = state.suspended
        state.suspended = (Wait("time", keys.CANCEL, now),)

    async def _cancel_children(self, failed: FailedChildren) -> bool:
        """Cancels the children, and returns whether any has yet to report its first end."""
        if self._durable is None or self.relay.cancelled:
            return False
        await self._record_expected_children(self._durable)
        spared = self.shields.spared
        await failed.look(self._durable, spared)
        has_children = await cancel_children(
            self._durable,
            self._records,
            self._reason,
            spared={*spared, *failed.undisturbed},
            is_final=False,
        )
        await failed.look_at_woken(self._durable)
        return has_children

    def _is_outdated(self) -> bool:
        """Returns whether the next pass has to choose, knowing more of children, shields or waits.

            await asyncio.gather(run.child("pay", ...), run.step("pack", pack))  # "pay" finishes

        The pass has not given that result to the workflow, which needs the result to undo the
        payment. Test: `test_a_child_that_finishes_all_the_same_gives_its_result`.
        """
        if self.relay.cancelled:
            return True
        if self.is_known_from_start:
            return False
        has_child = any(wait.kind == "child" for wait in self._calls.state.suspended)
        return has_child or self.has_deciding_wait or bool(self.shields.survey.protected)

    async def _record_expected_children(self, durable: Durable) -> None:
        """Records the children that a pass started just before dying, for cancelling too.

            await run.child("ship", "shipment/1", returns=str)  # runs, but has no record

        Test: `test_child_is_cancelled_though_nobody_recorded_that_it_was_started`.

        The workflow would wait forever for three kinds of child, which never report an end:

        - The child of an earlier workflow with this id, while that child cleans up. Test:
          `test_a_parent_that_waits_for_the_cleanup_of_an_old_child_can_be_cancelled`.
        - A child with `queue=` that has no input yet. Test:
          `test_a_cancellation_does_not_wait_for_a_child_that_a_crash_left_unstarted`.
        - A child that has finished already. Test:
          `test_a_parent_that_is_cancelled_before_it_meets_its_finished_child_ends`.
        """
        recorded = self._records.children()
        for key, child in self._expected_children.items():
            if key in recorded:
                continue
            child_records = await durable.checkpointer.load(child)
            if child_records.get(keys.PARENT) != self._records.parent_record(key):
                continue
            if is_left_over(child_records):  # of an earlier workflow with this id
                continue
            is_unstarted = keys.INPUT not in child_records
            if is_unstarted and key in self._for_other_queues:
                # a cancellation would wake it in this queue, where no worker may know it
                with self._records.crossing():
                    await durable.delete(child)
                continue
            if keys.OUTCOME in child_records:  # it may have reported to an earlier workflow
                end = history.child_end_record(Finished(child_records[keys.OUTCOME]))
                with thresholds.copying():
                    await self._records.record(keys.ENDED + child, end)
            await self._records.record(keys.CHILD + key, child)

    # 3. Deliver

    def must_wait(self, key: str) -> bool:
        """Returns whether a call waits at the gate: as chosen, or without a result at the choice.

            for number in range(5):
                with suppress(ConnectionError):
                    await run.step("ship", ship)  # raises the first time, and is chosen the second
                await run.awaiting(f"again {number}", bool)

        The choice is only a name. So the recorded exceptions of "ship" come first, or the first
        attempt would raise `Cancelled`.
        Test: `test_a_cancellation_during_a_loop_replays_its_earlier_attempts`.
        """
        if not self.is_noticed:
            return False
        if key == keys.INPUT or self._is_outcome_unknown(key):
            return False
        if self.is_delivered:
            self._made_before_delivery.discard(key)
            return self._must_raise(key)
        if not self._has_former_rules:
            self._made_before_delivery.add(key)
        if self._chosen_call is None and self._is_spared(key):
            return False
        if self._is_reprieved(key):
            return False
        records = self._records
        caught = records.caught.upcoming(records, key)
        if caught and self._precedes_choice(caught[0]):
            return False  # a later call of that name may be the chosen one
        is_collected = self._chosen_call is not None and self._precedes_choice(keys.TOLD + key)
        is_stopped_child = keys.TOLD + key in records and is_reopened(records, key)
        if key == self._chosen_call or is_collected or is_stopped_child:
            return True
        if self._precedes_choice(keys.SLEEP + key):
            end = sleep_end(records, key)
            return end > self._chosen_at or self._interrupts_sleep(key, end)
        child_end = history.child_end_key(records, key)
        if child_end is not None and self._was_cancelled_with_parent(child_end):
            return True
        results = [prefix + key for prefix in VALUE_PREFIXES]
        return not any(map(self._precedes_choice, [records.failure_of(key), child_end, *results]))

    def _interrupts_sleep(self, key: str, end: datetime) -> bool:
        """Returns whether the running task's sleep is over only by the clock."""
        return arrival.has_come_before(self._records, end) and self._may_interrupt_sleep(key)

    def _may_interrupt_sleep(self, key: str) -> bool:
        if self._has_sleep_returned(key) or self.cleanups.served_by(key) is not None:
            return False
        return not self.shields.is_shielded(self._calls.current_task())

    def _has_sleep_returned(self, key: str) -> bool:
        order = self._calls.order
        return order is not None and order.expects_return(key)

    async def hold_sleep(self, call: Call, end: datetime, returned: Collection[datetime]) -> None:
        """Sends a sleep that has just ended to the gate, if the cancellation has come before.

            await asyncio.gather(cooling_off(run), run.step("export", export))  # takes hours

        `returned` has the ends of the sleeps that the pass has gone past.
        Test: `test_a_sleep_that_ends_beside_a_running_step_raises_it`. [RUN-CANCEL-ARRIVAL]
        """
        if not self.is_noticed or self._calls.state.is_over:
            return
        if self._may_interrupt_sleep(call.key) and (gate := self.gate_for(call)) is not None:
            await arrival.date_during_pass(self._records, end, returned)
            if arrival.has_come_before(self._records, end):
                await self._calls.wait_for(call, gate)

    def _was_sleeping_at_choice(self, key: str) -> bool:
        """Returns whether a sleep that was open at the choice has never returned.

            await asyncio.gather(pay(run, "tea"), pay(run, "jam"))  # each sleeps

        The sleep of "jam" ends while "tea" is refunded, and still has to raise `Cancelled`.
        Test: `test_a_sleep_that_ends_during_the_cleanup_of_another_branch_raises_it`.
        """
        if self._has_former_rules or not self._precedes_choice(keys.SLEEP + key):
            return False
        return sleep_end(self._records, key) > self._chosen_at and not self._has_sleep_returned(key)

    def _precedes_choice(self, record: str | None) -> bool:
        return record is not None and record in self._records and record not in self._after_choice

    def _was_cancelled_with_parent(self, child_end: str) -> bool:
        """Returns whether a child ended because of this cancellation: that is no result.

            try:
                await run.child("ship", "shipment/1", returns=str)  # must raise `Cancelled`
            except StepFailed:
                await run.step("ship by post", post)

        Otherwise the workflow would run the fallback. The same holds for a child that an
        interrupted `delete` has ended.
        Tests: `test_child_is_cancelled_though_nobody_recorded_that_it_was_started`,
        `test_a_parent_whose_deletion_was_interrupted_says_so_and_can_be_cancelled`.
        """
        records = self._records
        if history.child_failure_kind(records.get(child_end)) != "Cancelled":
            return False
        is_deleting = keys.DELETING in records and not self._has_former_rules
        is_by_deletion = is_deleting and records.is_after(child_end, keys.DELETING)
        return is_by_deletion or records.is_after(child_end, keys.CANCEL)

    async def wait_at_gate(self, call: Call) -> None:
        """Raises `Cancelled` in the chosen call, and then in the calls of strays."""
        if self._is_in_step_function(call):
            return
        # not later: while an exception is thrown into a task, not all its frames show
        cleanup = None if self._chosen_call is None else self.cleanups.served_by(call.key)
        after_yield = line_after_yield(self.cleanups.frames_of_caller())
        self.unreached.note_at_gate(self.cleanups.frames_of_caller())
        try:
            await self._pass_gate(call)
        except Cancelled:
            self._report_landing(call.key, cleanup)
            if cleanup is None and after_yield is not None:
                self.reports.report_landing_after_yield(
                    self.cleanups.name_of(call.key), after_yield
                )
            raise

    def _report_landing(self, key: str, cleanup: Cleanup | None) -> None:
        if cleanup is not None and BEGUN + key not in self._records:  # which its saga reports
            self._landed_in[key] = cleanup
            self.reports.report_landing(self.cleanups.name_of(key), cleanup.lines)

    def note_task_cancelled(self, key: str) -> None:
        """Notes that a call raises `asyncio.CancelledError`, because its task is cancelled.

            finally:
                task = asyncio.create_task(run.step("release", release, retry=RETRY))
                ...
                task.cancel()  # while "release" waits for its retry

        Without a warning, nobody would learn that "release" never succeeded.
        Test: `test_a_cleanup_step_whose_task_is_cancelled_is_reported`.
        """
        if self.is_delivered and not self._calls.state.is_over:
            self._report_landing(key, self.cleanups.protected.get(key))

    async def _pass_gate(self, call: Call) -> None:
        """Waits at the gate, and then raises `Cancelled` or lets the call begin.

            with suppress(TimeoutError):
                async with asyncio.timeout(10):  # fires while "quote" is at the gate
                    await run.step("quote", quote)
            await run.step("ship", ship)

        A timeout says nothing of the cancellation. So the branch stays a stray, or "ship" would
        run. Test: `test_a_branch_whose_timeout_fires_meanwhile_still_gets_it`.

            mail = asyncio.shield(run.step("mail", send))  # is at the gate
            await run.awaiting("approved", bool)  # raises `Cancelled`, which ends the function

        The shield keeps `Cancelled` from "mail". But the branch of "mail" has not begun, and must
        not begin after the workflow function has ended.
        Test: `test_a_shielded_step_does_not_begin_after_the_function_has_ended`.
        """
        # The order of a replay may let a call get here only after the delivery. It still waits, as
        # it did in the first pass. Test: `test_a_replay_keeps_the_other_branches_waiting`.
        has_to_wait = not self.is_delivered or call.key in self._made_before_delivery
        may_go_on = self.is_delivered or self._chosen_call is None
        if has_to_wait and self.shields.admit_beside_step(call, may_go_on=may_go_on):
            has_to_wait = False
        try:
            # an eager task gets its shield only after its first step
            await (self._calls.wait_for(call, gate_wait(call.key)) if has_to_wait else sleep(0))
        except asyncio.CancelledError:
            is_timed_out = self._calls.lane.is_timing_out and not self._has_former_rules
            if self.is_delivered and not is_timed_out:  # its `TaskGroup` raises `Cancelled` next
                self._strays.note_told(call.task)
            raise
        if self._must_raise(call.key, is_shielded=self.shields.saga_protects(call)):
            await self._tell(call)
        self._strays.note_at_gate(call.task, False)
        is_left_behind = has_to_wait and self._calls.state.has_returned
        is_protected = call.key in self.cleanups.protected or self.shields.protects(call)
        if is_left_behind and not is_protected:  # like any wait
            await self._calls.wait_for(call, _LEFT_BEHIND)

    def _must_raise(self, key: str, *, is_shielded: bool = False) -> bool:
        """Returns whether a call raises `Cancelled` too, after the chosen call."""
        if self._was_told(key) or self._is_abandoned(key):
            return True
        is_stray = not is_shielded and self._strays.is_caller_stray()
        if not is_stray or key in self.cleanups.protected:
            return False
        return self._lacks_result(key) or self._was_sleeping_at_choice(key)

    def _is_abandoned(self, key: str) -> bool:
        """Returns whether a call raises `Cancelled` because it is given up.

            finally:  # `Cancelled` is on its way out
                await run.step("unlock", unlock)  # keeps failing

        Test: `test_a_step_can_be_given_up_after_cancelled_was_raised`.

        A loop that repeats the call for each `Cancelled` would spin. So after `_MOST_RAISES` the
        call runs. Test: `test_a_workflow_that_insists_on_the_step_does_not_spin`.
        """
        return self.is_given_up(key) and self._lacks_result(key)

    async def raise_if_stopped(self, call: Call) -> None:
        """May raise `Cancelled` in a revived call whose child has ended without a result.

        Otherwise the call would revive the child, or raise `StepFailed`. [RUN-REVIVED-GIVE-UP]
        """
        if self._chosen_call is None:
            return
        if self.is_given_up(call.key) or self._is_beside_chosen(call):
            if not self.is_delivered:
                await self._records.note(self.told_key(call.key), None)
                await self.wait_at_gate(call)
            await self._tell(call)

    def _is_beside_chosen(self, call: Call) -> bool:
        """Returns whether the branch of a call has yet to get `Cancelled`. [RUN-CANCEL-REVIVED]

            await asyncio.gather(run.awaiting("paid", bool), run.child("deliver", ...))

        "paid" is chosen. "deliver" finds its child cancelled, and a `StepFailed` would skip the
        cleanup. Test: `test_a_revived_call_beside_the_chosen_one_raises_cancelled`.
        """
        if self.is_delivered:
            return self._strays.is_caller_stray() and not self.shields.saga_protects(call)
        return not self.shields.protects(call)

    def is_given_up(self, key: str) -> bool:
        """Returns whether a call is given up, and the workflow does not insist on it."""
        return self.cleanups.is_given_up(key) and self._told[key] < _MOST_RAISES

    def _was_told(self, key: str) -> bool:
        """Returns whether an earlier pass raised `Cancelled` in the next call of this name.

            try:
                await run.awaiting("b", str)  # in a stray; it is answered during the cleanup
            except Cancelled:
                await run.awaiting("b undone", bool)

        Test: `test_a_late_answer_does_not_take_the_cancellation_back`.
        """
        if key in self._told or self.told_key(key) not in self._records:
            return False
        if key in self._calls.each_of:
            return self._lacks_result(key)
        caught = self._records.caught.upcoming(self._records, key)
        return not caught or self._records.is_after(caught[0], keys.TOLD + key)

    def _lacks_result(self, key: str) -> bool:
        """Returns whether a call has no result.

            await asyncio.gather(run.child("a", ...), run.child("b", ...))  # both are cancelled too

        The end of such a child is no result: "b" raises `Cancelled`, and not `StepFailed`.
        Test: `test_a_second_child_raises_it_too`.
        """
        records = self._records
        if keys.SLEEP + key in records:
            return sleep_end(records, key) > records.claim.now()
        child_end = history.child_end_key(records, key)
        if child_end is not None and self._was_cancelled_with_parent(child_end):
            # an earlier pass gave the workflow that end, and the order has its position
            return self._calls.order is None or not self._calls.order.expects_return(key)
        return records.result_of(key) is None

    async def _tell(self, call: Call) -> None:
        """Raises `Cancelled` in the call of a stray, which may yet get an answer."""
        self._calls.state.raise_if_over()
        marker = self.told_key(call.key)
        if marker not in self._records:
            await self._records.note(marker, None)
        self._told[call.key] += 1
        self._strays.note_told(call.task)
        raise self._cancelled_at(call.key)

    def told_key(self, key: str) -> str:
        """Returns the key of the marker that makes a call raise `Cancelled` in every replay."""
        return keys.TOLD + self._calls.ordered_as(key)

    def _cancelled_at(self, key: str) -> Cancelled:
        return Cancelled(self._records.workflow, key, self._reason)

    @property
    def is_main_task_stray(self) -> bool:
        """Whether `Cancelled` was raised in another branch, and has not reached the main task."""
        main_task = self._calls.main_task
        if main_task is None or main_task.done():
            return False
        return self.is_delivered and self._strays.is_stray(main_task)

    @property
    def may_hang(self) -> bool:
        """Whether a branch may wait, outside the run, for another that `Cancelled` has ended."""
        return self.is_main_task_stray or bool(self._waiting_cleanups())

    def _waiting_cleanups(self) -> list[Task]:
        """Returns the branches that have heard of the cancellation, and may wait for a stray.

        The task of a `def` workflow waits for its thread, however long that takes.
        Test: `test_slow_code_in_a_cleanup_loses_no_later_step`.
        """
        if not self._told or self._calls.state.has_returned:
            return []
        waiting = filter(waits_for_peer, self._strays.living())
        aware = (task for task in waiting if not self._strays.is_stray(task))
        return [task for task in aware if not is_shared_with_thread(awaited_by(task))]

    def wake_strays(self, branches: Collection[Task], outside: Outside) -> bool:
        """Raises `Cancelled` in the branches that wait for a branch ended by `Cancelled`.

            pool = [asyncio.create_task(work(run, queue)) for _ in range(2)]  # end with `Cancelled`
            await queue.join()  # no call is left that could raise it here

        Test: `test_a_function_that_waits_for_its_pool_does_not_hang`.
        """
        is_any_woken = False
        for task in filter(self._strays.is_stray, branches if self.is_main_task_stray else ()):
            is_at_own_future = task not in outside.tasks and bare_futures(task)
            if (blocked_at(task) or is_at_own_future) and (awaited := awaited_by(task)) is not None:
                self._strays.note_told(task)
                self._raise_at(task, awaited)
                is_any_woken = True
        return is_any_woken or self._wake_cleanups()

    def _wake_cleanups(self) -> bool:
        """Raises `Cancelled` in the cleanups that wait for a stray, and returns whether any do.

            except Cancelled:
                queue.put_nowait("release")  # for a task that gets `Cancelled` at its step
                await queue.join()

        Test: `test_a_cleanup_does_not_wait_for_a_task_that_is_cancelled_too`.
        """
        cleanups = self._waiting_cleanups()
        for task in cleanups:
            log.warning(
                "%s: its cleanup is cut short in %s, where it waits for a branch that was "
                "cancelled too: make the call in the cleanup itself, or shield that branch",
                self._records.workflow,
                line_of(task),
            )
            if (awaited := awaited_by(task)) is not None:
                self._raise_at(task, awaited)
        return bool(cleanups)

    def _raise_at(self, task: Task, awaited: asyncio.Future[object]) -> None:
        """Raises `Cancelled` in a task that waits outside the run."""
        key = self._chosen_call or keys.CANCEL
        self._report_landing(key, self.cleanups.around_task(task))
        awaited.set_exception(self._cancelled_at(key))

    def lets_others_clean_up(self, error: BaseException) -> bool:
        """Returns whether the other branches may still clean up if the main task raises an error.

            await asyncio.gather(rent(run, "a"), rent(run, "b"))  # "a" retries in vain, "b" waits

        Test: `test_the_other_branches_clean_up_if_a_cleanup_uses_up_its_retries`.
        """
        return isinstance(error, Cancelled) or bool(self.exhausted_cleanups(error))

    def exhausted_cleanups(self, error: BaseException | None) -> set[str]:
        """After `Cancelled`, returns the protected steps in an error that have no attempt left."""
        if error is None or not self.is_delivered:
            return set()
        steps = {leaf.key for leaf in leaves(error) if isinstance(leaf, StepFailed)}
        steps.intersection_update(self.cleanups.protected)
        return {step for step in steps if history.exhausted_key(self._records, step)}

    def other_branches(self) -> list[Task]:
        """Returns the branches that may still clean up when the main task raises `Cancelled`."""
        return [task for task in self._strays.living() if task is not self._calls.main_task]

    def is_at_gate(self, call: Call) -> bool:
        """Returns whether a call waits at the gate."""
        return call.wait == gate_wait(call.key)

    def next_released(self, at_gate: Collection[Call]) -> list[str]:
        """Returns the keys of the calls at the gate that continue once the workflow is idle."""
        if self._chosen_call is None:
            return []
        if self._is_cleanup_waiting():
            return [call.key for call in self.shields.protected_among(at_gate)]
        names = [call.key for call in at_gate]
        if not self.is_delivered and self._chosen_call in names:
            return [self._chosen_call]
        return names

    def _is_cleanup_waiting(self) -> bool:
        """Returns whether a protected step waits for its retry or a limit, after the delivery.

            async with asyncio.TaskGroup() as group:
                group.create_task(rent(run, "a"))  # has `Cancelled`, and retries in its `finally`
                group.create_task(rent(run, "b"))  # if this raised too, the group would cancel "a"

        Test: `test_no_other_branch_gets_it_while_a_cleanup_waits_for_its_retry`.
        """
        waits = self._calls.all_waits().values()
        return self.is_delivered and any(map(self._is_for_cleanup, waits))

    def release(self, at_gate: list[Call], branches: Collection[Task]) -> bool:
        """Lets calls at the gate continue, as the workflow is idle. Returns whether any did."""
        if self._chosen_call is None:  # the pass suspends, and `choose_call` follows
            return self._release_before_choice(at_gate)
        is_too_late = self._calls.state.has_returned and not self.is_delivered
        if not at_gate or is_too_late:
            return False
        if self.is_delivered:
            return self._release_after_delivery(at_gate)
        tasks = self._tasks()
        self.overlooked.watch(branches, tasks)
        self.races.watch(branches)
        self._strays.begin(tasks)
        self.shields.note_delivery()
        self._skipped.handlers.note_delivery(self._calls.main_task, tasks)
        for call in at_gate:
            self._strays.note_at_gate(call.task, True)
        self._deliver(at_gate, branches)
        return True

    def _release_before_choice(self, at_gate: list[Call]) -> bool:
        """Lets shielded calls continue: the awaited ones, or all while the choice is held up."""
        shields = self.shields
        cancelled = self._cancelled_at(keys.CANCEL)
        self._in_background = calls_in_background(self._calls, cancelled)
        shields.take_survey(cancelled)
        shielded = [call for call in at_gate if call.key in shields.survey.protected]
        if self._calls.state.has_returned:
            shielded = list(filter(shields.may_outlast_function, shielded))
        elif not self.is_known_from_start:
            return False
        elif shielded and not self._is_choice_held_up():
            shielded = [call for call in shielded if call.key in shields.survey.awaited]
        shields.admit(shielded)
        if not shielded and (order := self._calls.order) is not None:
            order.deadlines.around_shields = set(shields.timeouts_before_choice())
        return bool(shielded)

    def _is_choice_held_up(self) -> bool:
        """Returns whether a pass that suspends now will wait for a cleanup, a child or a shield."""
        survey = self.shields.survey
        for call, wait in self._calls.all_waits().items():
            if self._is_for_cleanup(wait) or (
                call.key in survey.awaited and wait != gate_wait(call.key)
            ):
                return True
        children = self._records.children().items()
        ends = (f"{keys.ENDED}{child}" for key, child in children if key not in survey.protected)
        return AWAITED_SINCE in self._records or any(end not in self._records for end in ends)

    def _release_after_delivery(self, at_gate: list[Call]) -> bool:
        """Lets the calls at the gate continue, or only the shielded ones.

        The shielded calls have left the gate while a cleanup step ran, and the other calls only
        after the step. A replay has to release the calls in the same order.
        Test: `test_a_heartbeat_goes_on_while_others_work`.
        """
        order = self._calls.order
        shielded = self.shields.protected_among(at_gate)
        if self._is_cleanup_waiting():
            self.shields.admit(shielded)
            return bool(shielded)
        if order is not None and (following := [one for one in shielded if order.is_next(one.key)]):
            self.shields.admit(following)
            return True
        self.shields.admit(shielded)
        for call in at_gate:
            call.go_on()
        return True

    def _deliver(self, at_gate: list[Call], branches: Collection[Task]) -> None:
        """Raises `Cancelled` in the chosen call, and in the other steps of its `each`.

            await asyncio.shield(run.each("notice", send, ["mail", "text"]))

        An `each` is one call to the workflow. If only the step for "mail" raised, the shield would
        let the step for "text" run.
        Test: `test_no_step_of_a_shielded_each_runs_once_one_is_chosen`.
        """
        self.is_delivered = True
        chosen = next((call for call in at_gate if call.key == self._chosen_call), None)
        chosen = chosen or self._substitute_among(at_gate)
        if PASSED_OVER + chosen.key in self._records and self._pass_over(chosen, branches):
            return
        each_of = self._calls.each_of
        group = each_of.get(chosen.key, chosen)
        for call in at_gate:
            if each_of.get(call.key, call) is group:
                self._strays.note_told(call.task)
                call.go_on(self._cancelled_at(call.key))

    def _substitute_among(self, at_gate: list[Call]) -> Call:
        """Returns the call that stands for a chosen one which has not come to the gate.

            await asyncio.wait([paid, expired], ...)  # "paid" came just as "expired" was chosen
            expired.cancel()

        A shielded call that has its result by now gets to the gate sooner than at first. So only
        the order says which call raised. Test: `test_the_substitute_of_a_chosen_call_stays`.
        """
        order = self._calls.order
        unshielded = [call for call in at_gate if not self.shields.protects(call)]
        recorded = (call for call in at_gate if order is not None and order.is_next(call.key))
        return next(recorded, (unshielded or at_gate)[0])

    def _pass_over(self, chosen: Call, branches: Collection[Task]) -> bool:
        """Raises `Cancelled` outside the shield of the chosen call, and says whether it could.

            try:
                await asyncio.shield(booking)  # a task, whose next step is chosen
            except Cancelled:
                await booking

        If no branch waits for the shield, the branches waiting at a queue, an event or a future get
        `Cancelled`. Test: `test_a_function_at_an_event_beside_a_shield_gets_it`.
        """
        waiting = self._strays.waiting_for(self._strays.shielded_tasks(chosen.task))
        for task in () if waiting else filter(self._strays.is_stray, branches):
            if (blocked_at(task) or bare_futures(task)) and (awaited := awaited_by(task)):
                waiting[task] = awaited
        if waiting and self._calls.order is not None:
            self._calls.order.note_passed_over(chosen.key)
        for task, awaited in waiting.items():
            self._strays.note_told(task)
            if not awaited.done():  # several branches may await one shield
                self._raise_at(task, awaited)
        return bool(waiting)

    def deliver_at_input(self, refused: NotParsed) -> None:
        """Raises `Cancelled` for an input that cannot be parsed: there is nothing to undo yet.

            await run.input(int)  # it was started with "five"

        Test: `test_an_input_that_cannot_be_parsed_raises_cancelled`.
        """
        if self.is_noticed and not self.is_delivered:
            self.is_delivered = True
            raise Cancelled(self._records.workflow, keys.INPUT, self._reason) from refused

    def deliver_at_restart(self, called: Collection[str]) -> None:
        """Raises `Cancelled` for a workflow that returns `Again`, if no call could have raised it.

            return Again(await run.input(int) + 1)

        After any other iteration the cancellation stays for the next iteration, which may clean up.
        Test: `test_a_loop_that_only_reads_its_input_ends`.

        It also raises once the workflow has caught the `Cancelled` of its deadline, which would
        cancel each further iteration. Test: `test_again_after_the_deadline_ends_the_workflow`.
        """
        is_pending = keys.CANCEL in self._records.loaded and keys.CANCELLED not in self._records
        had_no_call = is_pending and all(key == keys.INPUT for key in called)
        has_caught_deadline = self.is_delivered and is_cancelled_by_deadline(self._records)
        if had_no_call or has_caught_deadline:
            self.is_delivered = True
            raise self._cancelled_at(keys.INPUT)

    def take_overlooked(self, key: str | None = None) -> Cancelled | None:
        """Returns, once, a `Cancelled` that the workflow has overlooked in `asyncio.wait`.

        `key` is the workflow's next call, or `None` if the workflow returns. A recorded call does
        not raise that `Cancelled`, and neither does the cleanup of a branch that is being
        cancelled:

            finally:  # another branch has overlooked `Cancelled`
                await run.sleep("grace", HOUR)
                await run.step("release", release)  # would not run if the sleep raised

        Test: `test_a_wait_in_a_cleanup_does_not_get_what_another_branch_has_overlooked`.
        """
        if not self.is_noticed or (key is not None and self._records.result_of(key)):
            return None
        handled = handled_exceptions(self._calls.current_task())
        if any(isinstance(one, asyncio.CancelledError) or is_cancellation(one) for one in handled):
            return None
        overlooked = self.overlooked.take(partial(self._runs_before, key))
        if overlooked is None and key is None:
            self.refuse_if_going_on(None)
        if overlooked is not None and key is not None:
            self._strays.note_told(self._calls.current_task())
            if overlooked.key not in self._landed_in:
                self._report_landing(key, self.cleanups.around_call(key))
        return overlooked

    def _runs_before(self, key: str | None, overlooked: Cancelled) -> bool:
        """Returns whether a call is a protected step that runs before an overlooked `Cancelled`.

            except StepFailed:  # `Cancelled` lands in `paid`, which was created in this block
                done, _ = await asyncio.wait([paid, overdue], return_when=FIRST_COMPLETED)
                if paid in done:
                    await run.step("ship", ship)

        A step in `finally` is usually meant for any end of the race, and so runs.
        Tests: `test_a_race_inside_an_except_block_does_not_go_on`,
        `test_a_race_inside_finally_goes_on`.
        """
        if key is None or key not in self.cleanups.protected:
            return False
        cleanup, landed_in = self.cleanups.protected[key], self._landed_in.get(overlooked.key)
        is_in_same_block = landed_in is not None and cleanup.blocks <= landed_in.blocks
        return not (is_in_same_block and cleanup.is_in_except)

    def close(self) -> None:
        """Lets go of the tasks and frames of a pass that is over."""
        self._before_cleanup = None
        self.cleanups.forget()
        if not self.is_noticed:
            return
        if self._calls.state.has_returned:
            waiting = self._calls.all_waits()
            cleaning = calls_in_cleanups(self._calls, self.cleanups) if self.is_delivered else ()
            self._left_cleanups = tuple(
                wait
                for call, wait in waiting.items()
                if call in cleaning or self._is_for_cleanup(wait)
            )
            self._leave_shielded()
            self._left_at_gate = tuple(filter(is_gate, waiting.values()))
        elif not self._calls.state.is_over:  # the function has failed
            self.shields.take_survey(self._cancelled_at(keys.CANCEL))
        for cancelled, line in self.readers.raised_in_cleanups():
            self.reports.report_landing(self.cleanups.name_of(cancelled.key), line)
        for task in (self._calls.main_task, *self.readers.tasks):
            self._skipped.report(error_in(task))
        self.races.close([self._calls.main_task, *self.readers.tasks])
        self.shields.forget()
        self.overlooked.forget()
        self._strays.forget()
        self.readers.forget()

    def refusal_to_end(self) -> str | None:
        """Returns why a closed pass must not end the workflow: a cleanup has been skipped.

        Clauses: [RUN-CANCEL-RACE-SKIPPED] [RUN-CANCEL-PASSED-BY]
        """
        if kind_of(self._records).may_skip_cleanup:
            return None
        if (line := self.races.skipped) is not None:
            problem = (
                f"has left the `try` of its `except Cancelled` in {line} without reading the "
                "result of `asyncio.wait`. Call `result()` on the winner inside the `try`"
            )
        elif (line := self._skipped.with_work) is not None:
            problem = (
                f"has skipped its `except asyncio.CancelledError` in {line}. Catch "
                "`durable_core.Cancelled` there too"
            )
        else:
            return None
        workflow = self._records.workflow
        return (
            f"workflow {workflow!r} is cancelled, but {problem}, and cancel it again. Or end it "
            f"with `{dismiss_command(workflow)}`, and then undo by hand what is left"
        )

    def stop_relay(self) -> list[asyncio.Task[None]]:
        """Cancels and returns the task of the relay, if any."""
        return self.relay.stop() if self.is_noticed else []

    def _leave_shielded(self) -> None:
        """Notes the shielded retries and children that a function which has ended waits for.

            await asyncio.gather(asyncio.shield(run.child("ship", ...)), run.awaiting("paid", bool))

        Test: `test_a_function_that_has_ended_waits_for_its_shield`.
        """
        order = self._calls.order
        if not self.is_delivered or self._calls.state.is_over or order is None:
            return
        waits = self._calls.all_waits()
        shielded = self.shields.protected_among(waits)
        timed_out = self.shields.timed_out(shielded, order.deadlines.is_over_after_end)
        for call in shielded:
            wait = waits[call]
            is_retry = wait.due is not None and self._is_for_step(wait)
            is_child = wait.kind == "child" and self.shields.is_still_awaited(call)
            if (is_retry or is_child) and call not in timed_out and wait not in self._left_cleanups:
                self._left_cleanups += (wait,)
        if not self._left_cleanups:
            self.shields.log_unfinished(shielded)


# Children


async def cancel_children(
    durable: Durable,
    records: Records,
    reason: str,
    spared: Collection[str] = (),
    *,
    is_final: bool = True,
) -> bool:
    """Cancels the children that have not ended, and returns whether there are any. [RUN-CHILD]"""
    if not records.may_have_children:
        return False
    await arrival.note_spared(records, spared)
    with records.crossing():
        return await cancel_children_of(
            durable,
            records.workflow,
            records,
            reason,
            verify=records.has_former_names,
            spared=spared,
            is_final=is_final,
        )
