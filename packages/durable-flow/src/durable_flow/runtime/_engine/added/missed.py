"""Refuses a cancellation whose cleanup would miss recorded calls.

    await run.step("audit", audit)  # added, and may not begin
    try:
        await run.step("charge", charge)  # recorded
        await run.awaiting("shipped", bool)
    except Cancelled:
        await run.step("refund", refund)

"audit" would raise `Cancelled` before the `try`, and nothing would refund the charge. Skipping
"audit" would be wrong too: if it took a fee, the cleanup would refund a fee that nobody has paid.
Test: `test_a_cancellation_that_would_miss_a_recorded_call_is_refused`.

[RUN-ADDED-REFUSED] If `Cancelled` would come while recorded calls lie ahead of the replay, the
    workflow fails permanently, before its cleanup begins a call. The reason names those calls. A
    retry with code that reaches them, as with `run.patched`, runs the whole cleanup. The same holds
    for a deploy during the cleanup, and a workflow does not end before it has reached the recorded
    calls of its cleanup.
[RUN-ADDED-HANDLED] A call of a bug's handler counts as missed too, if fixed code has gone past it.
    It may have been a refund, which the cleanup would repeat.
[RUN-ADDED-UNSEEN] Once one of the missed calls is given up, the cleanup runs without any of them.
    The log and the history name them.
[RUN-ADDED-CLEANUP] If a deploy would end a cleanup whose signal or message has come, the call that
    had raised `Cancelled` counts as missed. So it does if a bug keeps the replay from that call,
    and a step in the handler of the bug gets `Cancelled` instead.
"""

from collections.abc import Collection
from itertools import takewhile

from durable_core import keys
from durable_core.codec import is_same_value
from durable_core.contract import Wait
from durable_core.engines.failures import log
from durable_core.errors import Misconfigured
from durable_flow.runtime import history
from durable_flow.runtime._engine.added.ahead import HistoryAhead, Reach, calls_in
from durable_flow.runtime._engine.added.required import RequiredCalls
from durable_flow.runtime._engine.cancellation.cancellation import Cancellation
from durable_flow.runtime._engine.failures.followers import Followers
from durable_flow.runtime._engine.order.order import Order
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._failure_report import list_names
from durable_flow.runtime.history._cancellation import (
    BEGUN,
    dismiss_command,
    give_up_command,
    given_up,
)
from durable_flow.runtime.history._sagas import AWAITS, BLOCKED, TIMED_OUT

_MOST_UNSEEN = 100  # the most missed calls that the log and the history name
# The calls of sagas are left out. A saga checks its own records, and holds its undos back if the
# replay does not reach them.
# Test: `test_a_deploy_that_hides_a_begun_finish_holds_the_undos`.
_OF_SAGAS = ("durable:", BLOCKED)


class CancellationRefused(Misconfigured):
    """Keeps a cancelled workflow failed, because its cleanup would miss recorded calls."""


class MissedCalls:
    """Finds the calls that the cleanup of one pass would miss.

    `called` is a view of the names of the pass's calls. Each `check_…` method raises
    `CancellationRefused`.
    """

    def __init__(
        self,
        records: Records,
        cancellation: Cancellation,
        order: Order,
        ahead: HistoryAhead,
        followers: Followers,
        required: RequiredCalls,
        called: Collection[str],
    ) -> None:
        self._records = records
        self._cancellation = cancellation
        self._order = order
        self._ahead = ahead
        self._followers = followers
        self._required = required
        self._called = called
        # The first call that may raise `Cancelled` although another call was chosen for that, as
        # after a deploy.
        self._new_call: str | None = None
        # How far the replay had got when `Cancelled` was raised, until `check_cleanup` has checked
        # that.
        self._unchecked: Reach | None = None
        self._is_cleanup_begun = False

    # Before a call is chosen to raise `Cancelled`

    async def check_before_choice(self, waits: Collection[Wait]) -> None:
        """Raises if a suspending pass would choose its `Cancelled` before some recorded calls."""
        if not history.is_cancellation_pending(self._records) or keys.UNSEEN in self._records:
            return
        cancellation = self._cancellation
        spared = cancellation.cleanups.protected.keys() | cancellation.shields.survey.awaited
        # If a protected call is waiting, the replay continues after it and may yet reach the
        # recorded calls.
        if not any(wait.key in spared for wait in waits):
            ahead = await self._ahead.find_calls(self._called)
            left = self._required.unreached_in_handlers()
            await self._refuse([*dict.fromkeys(ahead + left + self.deciding_signals())])

    def deciding_signals(self) -> list[str]:
        """Returns the unreached waits of `finish_on` whose signals precede any request to cancel.

            await run.step("audit", audit)  # added; `Cancelled` would undo the block
            await saga.finish_on("collected", bool)  # has waited: the signal came, then `cancel`

        Test: flow's `test_a_deploy_that_hides_its_signal_holds_the_undos`.
        """
        records = self._records
        waits = (key.removeprefix(AWAITS) for key in records if key.startswith(AWAITS))
        undecided = (wait for wait in waits if BEGUN + wait not in records)
        return [wait for wait in undecided if wait not in self._called and self._has_come(wait)]

    def _has_come(self, wait: str) -> bool:
        records = self._records
        if wait in records and is_same_value(records[wait], TIMED_OUT):
            return False
        arrivals = {wait, *(signal.entry for signal in records.signals.for_wait(records, wait))}
        return not arrivals.isdisjoint(takewhile(keys.CANCEL.__ne__, records))

    # A deploy after a call was chosen to raise `Cancelled`

    def watch_new_call(self, key: str) -> None:
        """Remembers a call that may get `Cancelled` in place of the chosen one, or beside it."""
        if self._new_call is not None or self._cancellation.is_delivered:
            return
        point = history.cancellation_point(self._records)
        if point is not None and key != point.call and keys.UNSEEN not in self._records:
            self._new_call = key if self._cancellation.gate.must_wait(key) else None

    def begin_cleanup(self) -> None:
        """Marks where the cleanup begins, because a call raises `Cancelled`."""
        is_first, self._is_cleanup_begun = not self._is_cleanup_begun, True
        may_be_early = is_first and self._new_call is not None
        if may_be_early and self._before_choice(self._ahead.unreached(self._called)):
            self._unchecked = self._ahead.reach(self._called)

    def _before_choice(self, calls: list[str]) -> list[str]:
        """Returns those of `calls` that have a record older than `cancelled:`."""
        earlier = dict.fromkeys(takewhile(keys.CANCELLED.__ne__, self._records))
        return list(filter(set(calls_in(earlier).values()).__contains__, calls))

    @property
    def is_unchecked(self) -> bool:
        """Whether `check_cleanup` has to run before the pass records anything."""
        return self._unchecked is not None

    async def check_cleanup(self) -> None:
        """Raises if `Cancelled` came before the replay had made all calls older than `cancelled:`.

            try:
                await run.step("fee", take_fee)  # added while "refund" waits for its retry
                paid = await run.step("charge", charge)  # recorded
                await run.awaiting("shipped", bool)  # chosen
            except Cancelled:
                await run.step("refund", refund, paid)  # would refund nothing

        Test: `test_a_deploy_during_the_cleanup_does_not_change_what_it_undoes`.
        """
        if self._unchecked is None:
            return
        ahead = await self._ahead.find_calls(self._called, self._unchecked)
        await self._refuse(self._before_choice(ahead))
        self._unchecked = None

    async def check_end(self) -> None:
        """Checks that a workflow which is about to end has got as far in its cleanup as before.

            await run.step("audit", audit)  # added during the cleanup; raises `Cancelled`
            try:
                await run.awaiting("done", bool)  # chosen
            finally:
                await run.sleep("draining", HOUR)  # recorded
                await run.step("give back", give_back)

        Test: `test_a_deploy_does_not_end_a_cleanup`.
        """
        if self._new_call is None:
            return
        ahead = await self._ahead.find_calls(self._called)
        of_cleanup = calls_in(dict.fromkeys(self._records.after(keys.CANCELLED)))
        begun = {call for key, call in of_cleanup.items() if self._is_of_branch(key)}
        missed = list(filter(begun.union(ahead).__contains__, self._ahead.unreached(self._called)))
        await self._refuse(missed or self._find_left_wait() or self._find_call_behind_bug())

    def _find_call_behind_bug(self) -> list[str]:
        """Returns the call that had raised `Cancelled`, if the handler of a bug has got it instead.

            try:
                address = order["adress"]  # added during the cleanup
                await wait_or_refund(run)  # has the chosen call
            finally:
                await run.step("unlock", unlock)  # raises `Cancelled`, which hides the bug

        Test: `test_a_forced_retry_that_meets_a_second_bug_does_not_end_the_cleanup`.
        """
        point = history.cancellation_point(self._records)
        if point is None or point.call in self._called:
            return []
        return [point.call] if self._new_call in self._followers.of_bugs else []

    def _find_left_wait(self) -> list[str]:
        """Returns the call that had raised `Cancelled`, if its cleanup seems to be left waiting.

            await run.step("audit", audit)  # added during the cleanup; raises `Cancelled`
            try:
                await run.awaiting("done", bool)
            finally:
                await run.awaiting("drained", bool)

        An open wait has no record. So the only sign of such a cleanup is a signal or a message that
        no call of this pass has waited for.
        Test: `test_a_deploy_does_not_end_a_waiting_cleanup`. [RUN-ADDED-CLEANUP]
        """
        point = history.cancellation_point(self._records)
        if point is None or point.call in self._called:
            return []
        later = self._records.after(keys.CANCELLED)
        answers = {key for key in later if self._ahead.is_answer(key)}
        has_input = bool(answers) or any(key.startswith(keys.INBOX) for key in later)
        waits = {keys.call_of(key) for key in later if key.startswith((keys.READ, keys.SLEEP))}
        has_waited = not (answers | waits).isdisjoint(self._called)
        return [point.call] if has_input and not has_waited else []

    def _is_of_branch(self, record: str) -> bool:
        """Returns whether a record is of a call that a replay can be expected to make.

        That leaves out a signal, and a step that a step function may have called:

            async def drain():  # the function of a step in the cleanup
                await run.step("stop", stop)

        No replay reaches "stop", so unchanged code would be refused.
        Test: `test_twin_a_step_inside_a_step_of_the_cleanup_is_not_missed`.
        """
        is_ordered = keys.is_reserved(record) or record in self._order.log.known
        return is_ordered and not self._ahead.is_answer(record)

    # Refusing the cancellation

    async def _refuse(self, missed: list[str]) -> None:
        """Raises if `missed` has calls, unless `cancel(give_up=)` has named one of them."""
        records, workflow = self._records, self._records.workflow
        missed = [call for call in missed if not call.startswith(_OF_SAGAS)]
        missed = missed and self._without_patched_attempts(missed)
        if not missed or keys.UNSEEN in records:
            return
        if not self._is_given_up(missed):
            raise CancellationRefused(
                f"workflow {workflow!r} is cancelled, but its cleanup would miss "
                f"{list_names(missed)}: its code no longer gets there. Put what a deploy has "
                "changed behind `run.patched`, and inside the `try` of a cleanup that waits, and "
                "retry the workflow. To run the cleanup as it is: "
                f"`{give_up_command(workflow, missed[0])}`. To end it without its cleanup: "
                f"`{dismiss_command(workflow)}`"
            )
        await records.note(keys.UNSEEN, missed[:_MOST_UNSEEN])
        log.warning(
            "%s: its cleanup has not seen %s, so undo that by hand if necessary",
            workflow,
            list_names(missed, _MOST_UNSEEN),
        )

    def _is_given_up(self, missed: list[str]) -> bool:
        """Returns whether an operator has chosen to run the cleanup without these calls.

        Giving up the step that blocks a saga's undos also gives up the signals that its error
        names.
        Test: flow's `test_one_give_up_runs_the_undos_that_a_hidden_signal_holds`.
        """
        calls = set(given_up(self._records))
        if BLOCKED in calls and set(self.deciding_signals()).issuperset(missed):
            return True
        return not calls.isdisjoint(missed)

    def _without_patched_attempts(self, calls: list[str]) -> list[str]:
        """Leaves out the steps with only failed attempts, if a `run.patched` was recorded since.

            if await run.patched("audit"):  # was missing when "audit" was added, and failed
                await run.step("audit", audit)

        No code gets to "audit" any more, so the patch would not end the refusal.
        Test: `test_an_added_step_that_keeps_failing_does_not_hide_the_charge`.
        """
        patches = [key for key in self._records if key.startswith(keys.PATCH)]
        if not patches:
            return calls
        later = self._records.after(patches[-1])
        recorded = calls_in(self._records).items()
        left = {call for key, call in recorded if key in later or not key.startswith(keys.AGAIN)}
        patched = {call for _, call in recorded} - left
        return [call for call in calls if call not in patched]
