"""Lets a branch inside a shield run to the end, although the workflow is cancelled.

    await asyncio.shield(both_sides())  # "debit", then "credit"; `cancel` comes in between

The calls of such a branch run before the engine records which call raises `Cancelled`, as the steps
of a cleanup do. So the history is the same as after a later cancellation.
Tests: `test_cancel_shields.py`.

[RUN-CANCEL-SHIELD] A branch in `asyncio.shield`, or in a shielded scope of anyio, does not get
    `Cancelled`, and the branch's children are not cancelled with the parent. If the workflow
    function waits for the branch, the branch's steps run before `Cancelled` is raised anywhere. So
    do the branch's sleeps and children if the function waits for no other call, for at most 1,000
    calls. A step or a child that fails in the shield holds up the cancellation, like a cleanup
    step. Not protected are a step with `cancellable=True`, a call stopped by `give_up`, a child
    that is cancelled directly, and a shield outside a cleanup if the shield is known to begin after
    the cancellation.

Example of RUN-CANCEL-SHIELD: in the code above, `cancel` comes while "debit" runs. "credit" still
runs, and a step after the shield raises `Cancelled`. An endless loop in the shield is left
unfinished after 1,000 calls, and that is logged.

[RUN-CANCEL-SHIELD-OUTSIDE] The `await` of the shield raises `Cancelled`, and the shielded branch
    goes on, if a handler there uses the branch's task, if the branch waits for an answer or a
    message, or if the branch is only a sleep. The raise has a position in the recorded order.
[RUN-CANCEL-SHIELD-BESIDE] A shielded branch goes on while another branch runs a step or cleans up,
    and while cancelled children do. The shield keeps no other branch from getting `Cancelled`. A
    workflow function that has ended waits for the branch's next 100 calls, except sleeps and waits,
    for the children inside the shields of cleanups, and for the children that the function was
    awaiting. A branch left unfinished is logged.
[RUN-CANCEL-SHIELD-TIMEOUT] A cancellation waits for a shielded child, or for a shielded wait in a
    cleanup, no longer than the timeout around the call, also if the workflow function has ended. A
    timeout outside the shield does not count while it would end the shield of a branch that has
    steps, or more than one `await` in a function: that branch runs to its end.
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from functools import cached_property
from weakref import WeakSet

from durable_core import keys
from durable_core.engines.failures import leaves, log, step_of
from durable_core.errors import Cancelled
from durable_flow.runtime import history
from durable_flow.runtime._engine.cancellation.cleanups import Cleanups
from durable_flow.runtime._engine.cancellation.shield_timeouts import ShieldTimeouts
from durable_flow.runtime._engine.cancellation.strays import Strays
from durable_flow.runtime._engine.lane.timers import Timer, awaiters_among
from durable_flow.runtime._engine.records.records import Records
from durable_flow.runtime._engine.suspension import Call, Calls
from durable_flow.runtime._introspection.cleanup_blocks import first_line_of, waiting_frames
from durable_flow.runtime._introspection.futures import has_shield
from durable_flow.runtime._introspection.tasks import (
    Task,
    members_of_groups,
    shielded_scopes,
    tasks_awaited_by,
)
from durable_flow.runtime._introspection.unwinding import may_run_code, used_later
from durable_flow.runtime.history._cancellation import IN_SHIELD
from durable_flow.runtime.history._interruptions import read_interruptions

# A shielded branch may loop forever, so its calls after a cancellation are limited. The first limit
# applies while the workflow function waits for nothing but shields.
# Test: `test_an_endless_shield_does_not_last_forever`.
_MOST_CALLS = 1_000
# The limit while other calls wait to raise `Cancelled`, or after the workflow function has ended.
_MOST_BESIDE = 100


@dataclass(slots=True)
class Survey:
    """The names of the shielded calls that waited when a cancelled workflow was last idle.

    It is updated only until a call is chosen to raise `Cancelled`.

    Attributes:
        protected: The calls that do not raise `Cancelled`.
        awaited: The calls that have to end before a call is chosen.
    """

    protected: set[str] = field(default_factory=set[str])
    awaited: set[str] = field(default_factory=set[str])


class Shields:
    """Decides when the shielded calls of one pass may run, although the workflow is cancelled.

    Attributes:
        waits: The keys of the waits for a signal or a message, in a cancelled workflow.
        of_sagas: The keys of the calls that are shielded because their saga is past its point of no
            return.
        failed_earlier: The shielded steps and children that had failed before the cancellation.
    """

    def __init__(
        self,
        calls: Calls,
        records: Records,
        strays: Strays,
        cleanups: Cleanups,
        cancellable: Collection[str],
    ) -> None:
        self._calls = calls
        self._records = records
        self._strays = strays
        self._cleanups = cleanups
        self._cancellable = cancellable
        self.waits: set[str] = set()
        self.of_sagas: set[str] = set()
        self.failed_earlier: set[str] = set()
        self.survey: Survey = Survey()
        self.timeouts: ShieldTimeouts = ShieldTimeouts(calls.lane.timers, strays)
        # The tasks that had a timeout around a shield when `Cancelled` was raised, and their
        # ancestors.
        self._timed_at_delivery: WeakSet[Task] = WeakSet()
        self._begun: set[object] = set()  # the tasks and anyio scopes in which a call has begun
        self._held: dict[Call, None] = {}  # the shielded calls that wait to be let through
        # The names of the shielded calls that had no result when the workflow was cancelled.
        self._since_request: set[str] = set()
        # The names of the shielded calls that may run after the workflow function has ended.
        self._after_end: set[str] = set()
        self._awaited_at_delivery: set[Task] = set()

    @property
    def holders(self) -> list[object]:
        """The containers in which this object keeps tasks, which may have ended.

        References from them do not count as a sign that a task's objects are shared outside the
        workflow.
        """
        return [self._begun, self._awaited_at_delivery, self.timeouts.below]

    # Which calls are protected

    def adopt(self, tasks: Collection[Task]) -> None:
        """Registers the tasks that exist when the pass notices the cancellation.

        Their shields count as having begun before the cancellation.
        """
        self._strays.adopt(tasks)
        for task in tasks:
            self._mark_begun(task)

    def add_wait(self, key: str) -> None:
        """Marks a call as a wait for a signal or a message."""
        self.waits.add(key)

    def protect_if_shielded(self, key: str) -> None:
        """Decides whether a shield protects a call that the running task makes."""
        self._cleanups.withdraw_admission(key)
        task = self._calls.current_task()
        if self._has_begun(key):
            self._mark_begun(task)
        if key in self._cleanups.protectable:
            self.timeouts.mark_step_in(task)
        if self._cleanups.precedes_request(key):
            self._add_earlier_failure(key, task)
            return
        if not self.is_shielded(task):
            return
        if self._is_in_finished_saga(task):
            self.of_sagas.add(key)
        self._since_request.add(self._calls.ordered_as(key))
        if key in self._cleanups.protectable or self._child_failure(key) == "Failed":
            self._cleanups.add_shielded(key)
        for shielded in filter(self._cleanups.is_created_in_cleanup, self._strays.lineage(task)):
            self._strays.keep_shield(shielded)
        self.timeouts.collect_above(task)

    def _add_earlier_failure(self, key: str, task: Task) -> None:
        has_failed = history.exhausted_key(self._records, key) or self._child_failure(key)
        if not has_failed or not self.is_shielded(task):
            return
        self.failed_earlier.add(key)
        if self._is_in_finished_saga(task):
            self.of_sagas.add(key)

    def is_shielded(self, task: Task) -> bool:
        """Returns whether a task is in a shield, or past the point of no return of a saga."""
        return self._strays.is_shielded(task) or self._is_in_finished_saga(task)

    def _is_in_finished_saga(self, task: Task) -> bool:
        return self._calls.sagas is not None and self._calls.sagas.shields(task)

    def _child_failure(self, key: str) -> str:
        end = history.child_end_key(self._records, key)
        return "" if end is None else history.child_failure_kind(self._records.get(end))

    @property
    def spared(self) -> set[str]:
        """The names of the calls whose children are not cancelled as the pass ends."""
        return self.survey.protected | self._cleanups.shielded

    @property
    def spared_by_failure(self) -> set[str]:
        """The names of the calls whose children are not cancelled if the pass fails.

        This includes more than `spared`, because the error may have ended a shield that the retry
        will enter again:

            await asyncio.shield(asyncio.gather(run.child("room", ...), run.step("mail", send)))

        Test: `test_a_step_that_is_retried_cancels_no_shielded_child`.
        """
        return self.spared | self._since_request

    def _has_begun(self, key: str) -> bool:
        records = self._records
        markers = (keys.SLEEP, keys.CHILD, keys.START, IN_SHIELD)
        if any(prefix + key in records for prefix in markers):
            return True
        return records.result_of(key) is not None or history.attempt_count(records, key) > 0

    def _mark_begun(self, task: Task) -> None:
        self._begun.update(self._strays.lineage(task))
        self._begun.update(scope for scope, _ in shielded_scopes(task))

    def protects(self, call: Call) -> bool:
        """Returns whether a shield keeps `Cancelled` from a call.

            for address in addresses:  # `cancel` comes during the first
                await asyncio.shield(run.step(address, send, address))

        The second shield begins after the cancellation, so the step inside raises `Cancelled`.
        Test: `test_a_shield_that_begins_after_the_cancellation_begins_nothing`.
        """
        if self.saga_protects(call):
            return True
        shields = self._strays.shields_around(call.task)
        if not shields or self._is_exempt(call.key):
            return False
        if call.key in self.waits or not self._begun.isdisjoint(shields):
            return True
        is_in_cleanup = self._cleanups.around_task(call.task) is not None
        return is_in_cleanup or self._may_have_begun_unrecorded()

    def saga_protects(self, call: Call) -> bool:
        """Returns whether a call is protected because its saga is past the point of no return."""
        return self._is_in_finished_saga(call.task) and not self._is_exempt(call.key)

    def _is_exempt(self, key: str) -> bool:
        if key in self._cancellable or self._cleanups.is_exempt(key):
            return True
        # An operator, or a worker with an older release, may have cancelled the child despite the
        # shield.
        return self._child_failure(key) == "Cancelled"

    def _may_have_begun_unrecorded(self) -> bool:
        """Returns whether the first step of a shield may have run, unrecorded, before `cancel`.

            await asyncio.shield(both_sides())  # the worker dies in "debit"; then `cancel` comes

        A stored history may lack the `IN_SHIELD` record that says so. A step leaves no record only
        if its pass was interrupted or has failed. This also returns true if a step has failed since
        the cancellation, because the shield may hold the refund for it. [RUN-CANCEL-SHIELD-BEGUN]
        Test: `test_a_shield_whose_first_step_met_a_crash_runs_to_its_end`.
        """
        records = self._records
        is_first_pass = records.claim.holder.token == 1
        if is_first_pass or keys.CANCELLED in records:
            return False
        progress = (keys.SLEEP, keys.ENDED)
        since = records.after(keys.CANCEL)
        if any(key.startswith(progress) or not keys.is_reserved(key) for key in since):
            return False
        may_be_refund = any(key.startswith((keys.FAILED, keys.AGAIN)) for key in since)
        return may_be_refund or self._follows_unfinished_step

    @cached_property
    def _follows_unfinished_step(self) -> bool:
        """Whether an earlier pass may have run a step that has no record."""
        records = self._records
        return records.follows_unfinished_pass or any(
            key.startswith(keys.BACKGROUND)
            or (key.startswith(keys.BEGAN) and read_interruptions(key, records[key]))
            for key in records
        )

    def protected_among(self, calls: Iterable[Call]) -> list[Call]:
        """Returns the given calls that a shield `protects`."""
        return list(filter(self.protects, calls))

    # Running shielded calls while other branches work

    def admit_beside_step(self, call: Call, *, may_go_on: bool = True) -> bool:
        """Lets a shielded call run if another branch is running a step. Returns whether it may.

            renewing = asyncio.shield(keep_lease())
            await run.step("train", train)  # takes hours, and `cancel` comes meanwhile

        If no other branch runs a step, or `may_go_on` is false, the call waits for the next
        `admit_held`.
        Test: `test_a_heartbeat_goes_on_while_others_work`.
        """
        if call.key not in self._cleanups.admitted and self.protects(call):
            if may_go_on and any(map(self._is_other_work, self._calls.executing)):
                self.admit([call])
            else:
                self._held[call] = None
        return call.key in self._cleanups.admitted

    def _is_other_work(self, call: Call) -> bool:
        return call.key in self._cleanups.protected or not self.is_shielded(call.task)

    def admit_held(self, call: Call) -> None:
        """Releases the waiting shielded calls, if `call` is a cleanup step or is unshielded."""
        if self._held and self._is_other_work(call):
            held, self._held = self._held, {}
            self.admit(one for one in held if one.wait is not None)

    def admit(self, calls: Iterable[Call]) -> None:
        """Lets shielded calls run despite the cancellation."""
        for call in calls:
            self._held.pop(call, None)
            self._cleanups.admit(call.key)
            self._mark_begun(call.task)
            call.go_on()

    def may_outlast_function(self, call: Call) -> bool:
        """Returns whether a shielded call may work after the workflow function has ended."""
        name = self._calls.ordered_as(call.key)
        if len(self._after_end) < _MOST_BESIDE:
            self._after_end.add(name)
        return name in self._after_end

    # When the workflow is idle, and no call is chosen to raise `Cancelled` yet

    def take_survey(self, cancelled: Cancelled) -> None:
        """Notes in `survey` which calls are shielded, and which must end before `Cancelled`."""
        waiting = self._calls.all_waits()
        protected = self.protected_among(waiting)
        self.survey = Survey({call.key for call in protected})
        if not protected:
            return
        foreground = tasks_awaited_by(self._calls.main_task)
        others = (call for call in waiting if call.key not in self.survey.protected)
        has_others = any(call.task in foreground for call in others)
        if len(self._since_request) > (_MOST_BESIDE if has_others else _MOST_CALLS):
            return
        outside = (task for task in foreground if not self._strays.is_shielded(task))
        frames = (frame for task in outside for frame in waiting_frames(task))
        used = {
            one for frame in frames if may_run_code(frame, cancelled) for one in used_later(frame)
        }
        for call in protected:
            is_short = call.key in self._cleanups.protectable
            goes_first = is_short or not has_others or self._is_in_reach_of_group(call)
            if goes_first and self._is_awaited(call, foreground, used):
                self.survey.awaited.add(call.key)

    def _is_in_reach_of_group(self, call: Call) -> bool:
        """Returns whether `Cancelled` in another task could cut off the rest of a saga's block.

            async with asyncio.TaskGroup() as group:  # passes it on as a task's cancellation
                group.create_task(gift(run))
                group.create_task(order(run))  # waits below its `finish`

        Test: flow's `test_a_task_group_does_not_cut_the_block_short`.
        """
        lineage = self._strays.lineage(call.task)
        return self.saga_protects(call) and any(map(members_of_groups, lineage))

    def _is_awaited(self, call: Call, foreground: Collection[Task], used: Collection[int]) -> bool:
        """Returns whether `Cancelled` is delayed until the shield around a call has ended.

            try:
                await asyncio.shield(polling)
            except Cancelled:
                polling.cancel()  # this would never run

        `used` has the ids of the objects that such handlers may use.
        Tests: `test_a_handler_that_uses_the_task_gets_it_at_the_shield`,
        `test_a_shielded_wait_does_not_hold_up_the_cancellation`.
        """
        # Always wait for a saga, even in a task that nothing awaits: its block may wait for that
        # task through an event.
        if self.saga_protects(call):
            return True
        shielded = self._strays.shielded_tasks(call.task)
        # The shield is an anyio scope. It has no separate `await` outside it that could raise
        # `Cancelled`.
        if not shielded:
            return call.task in foreground
        outermost = shielded[-1]
        if outermost not in foreground:
            return False
        if self._cleanups.around_task(outermost) is not None:
            return True
        is_only_sleep = keys.SLEEP + call.key in self._records and not waiting_frames(outermost)
        if call.key in self.waits or is_only_sleep:
            return False
        return id(outermost) not in used

    # Once `Cancelled` is raised

    def remember_awaited(self) -> None:
        """Remembers the shields that the workflow function waits for as `Cancelled` is raised."""
        self._awaited_at_delivery = set(filter(has_shield, tasks_awaited_by(self._calls.main_task)))
        self.timeouts.collect_pending()
        for timer, below in self.timeouts.below.items():
            if timer.is_pending and timer.task and any(map(has_shield, (timer.task, *below))):
                self._timed_at_delivery.update(self._strays.lineage(timer.task))

    def is_timeout_of_shield(self, branch: Task, error: BaseException) -> bool:
        """Returns whether a branch's error is only a timeout around a shield, not a failed cleanup.

            try:
                await asyncio.gather(asyncio.wait_for(asyncio.shield(shipping), 5), paid)
            except TimeoutError:  # `Cancelled` from `paid` has left this block by then

        Test: `test_a_function_that_has_ended_waits_no_longer_than_the_timeout`.
        """
        is_timeout = all(type(one) is TimeoutError and not step_of(one) for one in leaves(error))
        return is_timeout and branch in self._timed_at_delivery

    def is_still_awaited(self, call: Call) -> bool:
        """Returns whether the workflow waits for a shielded call after its function has ended.

        It does if the function was awaiting the shield when `Cancelled` was raised, or if the call
        is in a cleanup:

            await asyncio.gather(convert("a"), convert("b"))  # raises as soon as "a" has cleaned up

        Test: `test_each_branch_has_its_shielded_cleanup`.
        """
        shielded = self._strays.shielded_tasks(call.task)
        is_in_cleanup = self._cleanups.around_task(call.task) is not None
        return is_in_cleanup or not self._awaited_at_delivery.isdisjoint(shielded)

    def timeouts_before_choice(self) -> list[Timer]:
        """Returns the timers that limit the wait for the calls in `Survey.awaited`."""
        self.timeouts.collect_pending()
        limiting = self.timeouts.limiting(self.protected_among(self._calls.all_waits()))
        awaited = self.survey.awaited
        return [timer for timer in limiting if any(call.key in awaited for call in limiting[timer])]

    def timed_out(self, calls: Collection[Call], is_over: Callable[[Timer], bool]) -> set[Call]:
        """Returns the shielded calls whose timeouts are over, after the function has ended.

            finally:
                with suppress(TimeoutError):
                    await asyncio.wait_for(asyncio.shield(removal), 5)
                await asyncio.shield(removal)  # the first timeout says nothing about this

        Test: `test_twin_a_child_that_is_awaited_again_outlasts_its_first_timeout`.
        """
        self.timeouts.collect_pending()
        awaited = awaiters_among(self._calls.lane.branches()).keys()
        return {
            call
            for timer, inside in self.timeouts.limiting(calls).items()
            if is_over(timer)
            for call in inside
            if timer.is_pending or awaited.isdisjoint(self._strays.shielded_tasks(call.task))
        }

    def log_unfinished(self, calls: Iterable[Call]) -> None:
        """Logs a shielded branch that the end of a cancelled workflow cuts short."""
        for call in calls:
            shielded = self._strays.shielded_tasks(call.task)
            task = shielded[-1] if shielded else call.task
            is_only_wait = not waiting_frames(task) and keys.CHILD + call.key not in self._records
            if task in self._begun and not is_only_wait and call.key not in self._cancellable:
                line = first_line_of(waiting_frames(task))
                log.warning(
                    "%s: ends as cancelled, and leaves a shielded branch unfinished at %r%s. "
                    "In `except Cancelled`, await its task to finish it, or else cancel it",
                    self._records.workflow,
                    self._cleanups.name_of(call.key),
                    f" in {line}" if line else "",
                )
                return

    def forget(self) -> None:
        """Drops the references to the tasks, whose frames would keep the pass alive."""
        self._begun.clear()
        self._held.clear()
        self.timeouts.forget()
        self._awaited_at_delivery.clear()
