"""`Names`: reserves the name of each call, and refuses a name that is used twice.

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
"""

import sys
from asyncio.tasks import sleep
from collections.abc import Collection
from enum import Enum, auto
from itertools import filterfalse
from typing import Never

from durable_core import keys
from durable_core.engines.steps import NotAwaited
from durable_core.errors import DuplicateStep, ReservedKey
from durable_flow.runtime._engine.added.missed import MissedCalls
from durable_flow.runtime._engine.added.required import RequiredCalls
from durable_flow.runtime._engine.branches import Branch, branch
from durable_flow.runtime._engine.cancellation.cancellation import Cancellation
from durable_flow.runtime._engine.failures.collected import CollectedFailures
from durable_flow.runtime._engine.failures.failures import Failures
from durable_flow.runtime._engine.interception import StepInterceptor
from durable_flow.runtime._engine.order.order import Order
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.records.rejections import Rejections
from durable_flow.runtime._engine.reuse import Reuse
from durable_flow.runtime._engine.revivable import Revivable
from durable_flow.runtime._engine.suspension import Calls
from durable_flow.runtime._functions.scope import scope

# What a name was reserved for: how many names had been freed by then, what was called, its
# arguments, and from which branch. It is a plain tuple because each replayed step makes one, and
# because `sharing` does not look into the engine's classes.
type Reservation = tuple[int, object, object, Branch | None]


class Route(Enum):
    """How a call gets to a result, once the name is reserved."""

    DIRECT = auto()
    VIA_GATE = auto()  # the workflow is cancelled, so the call has to `wait_at_gate` first


class Names:
    """The names that a workflow has used in one pass. Each call begins with `reserve`.

    Args:
        reserved: An empty dict, in which this object keeps the names. Other parts read its keys.

    Attributes:
        not_awaited: The calls that the workflow has made, and has yet to await.
        last_repeated: The last name that was reserved a second time.
    """

    def __init__(
        self,
        reserved: dict[str, Reservation | None],
        calls: Calls,
        records: Records,
        interceptor: StepInterceptor[Never] | None,
        order: Order,
        cancellation: Cancellation,
        failures: Failures,
        collected: CollectedFailures,
        revivable: Revivable,
        rejections: Rejections,
        required: RequiredCalls,
        missed: MissedCalls,
    ) -> None:
        self._reserved = reserved  # a name that is free again maps to `None`
        self._calls = calls
        self._records = records
        self._interceptor = interceptor
        self._order = order
        self._cancellation = cancellation
        self._failures = failures
        self._collected = collected
        self._revivable = revivable
        self._rejections = rejections
        self._required = required
        self._missed = missed
        self._workflow = records.workflow
        self.not_awaited: NotAwaited = {}
        self.last_repeated: str = ""
        # The waits that may use their name again: see `allow_repeated_wait`.
        self._repeated_waits: set[str] = set()
        self._reuse = Reuse()

    # Reserving

    async def before_reserve(self, key: str, what: object, given: object = None) -> None:
        """Makes a repetition wait until the earlier call has returned.

            for _ in range(3):
                with suppress(ConnectionError):
                    return await asyncio.gather(run.step("a", a), run.step("b", b))  # "a" raises

        In the next round, "b" may still be running, or be done and waiting for its turn to return.
        That differs between passes, so it must not decide whether the call is refused.
        Test: `test_every_pass_leaves_the_loop_alike`.

        An eager task that replays such an exception first lets its siblings be created, or they
        would seem to belong to the next round.
        Test: `test_eager_tasks_leave_the_loop_alike`.
        """
        if type(key) is not str:  # `reserve` refuses it
            return
        if self._records.has_failures and self._failures.has_repeated(key):
            place = branch.get(None)
            if place is not None and place.is_starting:
                await sleep(0)
        if key not in self._order.parking.by_key:
            return
        # Only the workflow's own code waits. A call inside a step function could wait for that very
        # step.
        is_in_workflow = scope.get() is self._calls.mark
        if is_in_workflow and self._is_repetition(key, what, given):
            await self._order.wait_until_closed(key)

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
        step function and the arguments. `is_protectable` says that the call runs despite a
        cancellation if it is inside a cleanup.

        Each replayed step comes through here, so the stages are not separate methods.

        Raises: `DuplicateStep`, `ReservedKey`, a step's recorded exception, or `Cancelled`.
        """
        # 1. The caller. A call from another pass or thread must not change this pass.
        if self._interceptor is not None:
            self._interceptor.on_call(key)
        self._calls.check_caller()
        if (
            self._revivable.just_failed or self._rejections.pending
        ):  # the workflow has continued after these failures
            self._revivable.clear()
            self._rejections.withdraw()
        if self._collected.failed:
            self._collected.drop_handled()

        # 2. The name. It is checked early, so that a call with a wrong name affects no later stage.
        try:
            keys.check_own_key(self._workflow, key, allow_input)
        except ReservedKey:
            if not self._records.allows_reserved(key):
                raise
        if key in self._reserved:
            if not self.may_reuse(key, what, given):
                raise DuplicateStep(self._workflow, key)
            self.last_repeated = key
        freed = self._reuse.freed
        if freed:
            self._refuse_if_reused(key)
        place = branch.get(None)
        if place is not None and place.first_call is None:
            place.first_call = key
        self.not_awaited.pop(key, None)

        # 3. What led to the call: timers, and exceptions that have no record. `check_call` may
        # refuse the call, and has to see the earlier names without this one.
        if self._calls.lane.timers.pending:
            self._calls.lane.timers.name_after(key)
        if self._failures.errors:
            self._failures.check_call(key, self._reserved)

        # 4. The reservation. A later stage that raises frees the name, as a failed call does.
        self._reserved[key] = (freed, what, given, place if freed else None)
        if self._calls.sagas is not None:
            self._calls.sagas.enter_call(key, is_protectable=is_protectable)
        if self._required.held or self._calls.state.is_over:
            self._required.reach(key)

        # 5. A recorded exception. An earlier pass raised it here, so it outranks `Cancelled`.
        if (
            self._records.has_failures
            and (repeated := self._failures.take_repeated(key)) is not None
        ):
            self.free(key)
            self._order.mark_replayed_failure()
            raise self._revivable.error_from(key, repeated)

        # 6. The cancellation.
        if self._cancellation.is_noticed:
            return self._route_when_cancelled(key, is_protectable=is_protectable)
        return Route.DIRECT

    def _route_when_cancelled(self, key: str, *, is_protectable: bool) -> Route:
        """Returns the route of a call in a cancelled workflow.

        It raises `Cancelled` instead if the workflow has overlooked one in `asyncio.wait`. Both
        outcomes depend on whether a cleanup protects the call, so that is decided first.
        """
        self._missed.watch_new_call(key)
        self._cancellation.decide_protection(key, is_protectable=is_protectable)
        if (overlooked := self._cancellation.reaction.take_overlooked(key)) is not None:
            self.free(key)
            raise overlooked
        return Route.VIA_GATE if self._cancellation.gate.must_wait(key) else Route.DIRECT

    def mark_awaited(self, key: str) -> None:
        """Counts a call as awaited, although it reserves no name, or another one."""
        self.not_awaited.pop(key, None)

    def mark_wait(self, key: str) -> None:
        """Marks a reserved name as that of a wait for a signal or a message."""
        self._reuse.mark_wait(key)

    # Using a name again

    def free(self, key: str, *, has_failed: bool = True) -> None:
        """Frees a name for another use, after a call that was cancelled or recorded nothing."""
        self._reserved[key] = None
        self._required.allow_other_kind(key)
        self._reuse.count_freed(key, has_failed=has_failed)
        self._failures.unrecorded.end_repetition(key)

    def is_free(self, key: str) -> bool:
        """Returns whether no call holds a name."""
        return self._reserved.get(key) is None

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
        if self._reserved[key] is None:
            return True
        return self._is_repetition(key, what, given) and not self._calls.is_under_way(key)

    def _is_repetition(self, key: str, what: object, given: object) -> bool:
        """Returns whether a name is free, or the call repeats one from a loop's earlier round."""
        earlier = self._reserved.get(key)
        if earlier is None:
            return True
        freed_then, what_then, given_then, place = earlier
        if self._reuse.freed_before_round(key, freed_then, place) == self._reuse.freed:
            return False
        try:
            return (what_then, given_then) == (what, given)
        except Exception:  # a NumPy array, for one, has no single truth value
            return False

    def allow_repeated_wait(self, key: str) -> None:
        """Lets a wait use its name again, because a stored history did. [RUN-AWAIT-REPEATED]"""
        self._repeated_waits.add(key)

    def _refuse_if_reused(self, key: str) -> None:
        """Refuses a call that would get an earlier result, unless in a retry. [RUN-STEP-REUSED]"""
        handled = sys.exception() if self._failures.thread is None else self._failures.thread[0]
        self._reuse.classify_call(key, handled, is_new=key not in self._reserved)
        earlier = self._reserved.get(key)
        if earlier is None or key in self._repeated_waits:
            return
        freed_then, _, _, place = earlier
        if not self._reuse.is_retry(key, self._reuse.freed_before_round(key, freed_then, place)):
            raise DuplicateStep(
                self._workflow,
                key,
                self._reuse.advice(key, self._cancellation.cleanups.line_to_report()),
            )

    # How far the workflow has got

    @property
    def reached(self) -> Collection[str]:
        """The names of the calls so far, with all steps of an `each` that was cancelled early."""
        return self._reserved.keys() | self._calls.each_of.keys()

    @property
    def unasked(self) -> tuple[str, ...]:
        """The names of recorded results that the workflow did not ask for."""
        unreached = filterfalse(self._reserved.__contains__, self._records.loaded_without_backlog)
        return tuple(
            key
            for key in unreached
            if key not in self._calls.each_of and key != keys.INPUT and not keys.is_reserved(key)
        )

    def forget_functions(self) -> None:
        """Keeps only the names of the calls, once the workflow function has returned.

        A step function that refers to `run`, as that of each job does, would leave the whole pass
        to the garbage collector. See `test_job_garbage.py`.
        """
        self._reserved.update(dict.fromkeys(self._reserved))
