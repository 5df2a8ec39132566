"""Finds the branches of a workflow that something outside can still wake.

Clauses: [RUN-SUSPEND-OUTSIDE] [RUN-SUSPEND-SHARED]
"""

import asyncio
import time
from collections.abc import Collection, Iterator, Mapping
from contextvars import Context
from dataclasses import dataclass
from functools import cached_property
from weakref import WeakSet

from durable_core.engines.failures import log
from durable_flow.runtime._engine.branches import waits_outside
from durable_flow.runtime._engine.lane.lane import Lane
from durable_flow.runtime._functions.scope import running
from durable_flow.runtime._introspection.completions import awaited_completion, pending_tasks_of
from durable_flow.runtime._introspection.futures import is_shared_with_thread
from durable_flow.runtime._introspection.heap import HEAP, TASK_WALKS
from durable_flow.runtime._introspection.sharing import shared_among
from durable_flow.runtime._introspection.tasks import (
    Primitive,
    Task,
    awaited_by,
    awaited_futures,
    bare_futures,
    blocked_at,
    coroutines_of,
    entered_by,
    is_in_function,
    line_of,
)

# Seconds to wait for a slot of a shared semaphore of which the pass itself holds another:
#
#     async with slots:  # in more branches than there are slots
#         await run.awaiting(name, bool)
#
# The holders may all be branches of this pass, or replays that wait in the same way. Without this
# bound the pass would wait for a whole lease duration in vain.
# Test: `test_a_pass_that_holds_a_slot_does_not_wait_a_lease_for_another`.
_SLOT = 1.0
_WITH_SLOTS = ("Lock", "Semaphore")


@dataclass(frozen=True, slots=True)
class Outside:
    """The branches of an idle pass that something outside the run may still wake.

    Attributes:
        tasks: The branches that the pass waits for.
        at_shared: The branches at a primitive that other workflows may release.
        is_contended: Whether the replay may need a lock or semaphore that somebody else holds.
    """

    tasks: Collection[Task] = ()
    at_shared: Collection[Task] = ()
    is_contended: bool = False

    def log_skipped(self, workflow: str) -> None:
        """Warns of the branches that a replay has stopped waiting for."""
        message = (
            "workflow %r: its replay continues without a branch that awaits something outside "
            "the run, and may diverge: %s"
        )
        _log_lines({*self.tasks, *self.at_shared}, message, workflow)

    def log_left_behind(self, workflow: str) -> None:
        """Warns of the branches still at a shared lock or queue when the workflow has returned."""
        message = (
            "workflow %r returned, and leaves a branch behind that waits at a shared lock "
            "or queue: %s"
        )
        _log_lines(self.at_shared, message, workflow)

    def log_cut_off(self, workflow: str) -> None:
        """Logs the branches that the pass has waited for in vain."""
        message = (
            "workflow %r: a branch awaited something outside the run for too long, and is "
            "cancelled: %s"
        )
        _log_lines(self.tasks, message, workflow)

    def log_suspension(self, workflow: str, retry_in: float) -> None:
        """Logs the branches of a suspending pass for which no wakeup will come."""
        message = (
            "workflow %r: a branch waits at a lock or queue that other workflows share, and "
            "retries in %.0f s: %s"
        )
        _log_lines(self.at_shared, message, workflow, retry_in)


def _log_lines(tasks: Collection[Task], message: str, *arguments: object) -> None:
    """Logs a message that ends with the lines at which some tasks wait, if there are any."""
    if tasks:
        log.warning(message, *arguments, ", ".join(sorted(set(map(line_of, tasks)))[:5]))


class Waiters:
    """Finds out what a pass's branches wait for, and whether that is shared with other code.

    `patience` is how many seconds the pass waits for a branch, and `inherited` is the context in
    which the pass began.
    """

    def __init__(self, lane: Lane, patience: float, inherited: Context) -> None:
        self._lane = lane
        self._patience = patience
        self._inherited = inherited
        self._is_thorough = False
        self._shared: set[int] = set()
        # The ids of the futures found to be shared since the pass became idle.
        self._shared_futures: set[int] = set()
        # When a primitive was last found to be shared, although perhaps only garbage refers to it.
        self._doubted_since: float | None = None
        self._since: float | None = None
        self._deadlines: dict[Task, float] = {}
        # The result of `_find_acquired_outside`, if it has run since the pass became idle.
        self._acquired_outside: dict[int, bool] | None = None

    @cached_property
    def _own_completions(self) -> WeakSet[object]:
        """The `as_completed` iterators that are known to wait only for this pass's tasks."""
        return WeakSet()

    def outside(
        self, branches: Collection[Task], known: Collection[Task], since: float, *, is_blocked: bool
    ) -> Outside:
        """Returns the branches that something outside the pass may still wake.

        `known` are all tasks of the pass, and `since` is when the pass became idle.
        `is_blocked` says that the replay waits for a call that the workflow has not made yet.
        """
        if since != self._since:
            self._since = since
            self._deadlines = self._wait_deadlines(branches)
            self._acquired_outside = None
        waited = self._lane.true_time() - since
        tasks = [task for task in branches if waits_outside(task, known)]
        for task, deadline in self._deadlines.items():
            is_pending = any(
                timer.time == deadline for timer in self._lane.timers.timeouts_in(task)
            )
            if is_pending and deadline <= since + self._patience / 2:
                tasks.append(task)
        at_shared = self._at_shared(branches, known, waited)
        is_worth_waiting = waited < _SLOT or self._doubted_since is not None
        tasks += [task for task, has_slot in at_shared.items() if not has_slot or is_worth_waiting]
        contended = self._contended(at_shared, known, waited) if is_blocked else {}
        tasks += [task for task, will_be_free in contended.items() if will_be_free]
        return Outside(tasks, at_shared, bool(contended))

    def able_to_rest(self, branches: Collection[Task], known: Collection[Task]) -> list[Task]:
        """Returns the branches that only other branches can wake, whatever those do later.

            await run.step("subscribe", subscribe, event)  # another branch waits for the event

        An event, a queue or a future may become shared later, as here, so a branch that waits at
        one is left out. A branch at a lock that the pass holds is included: it is ahead of any
        later waiter.
        Test: `test_an_event_that_becomes_shared_is_waited_for`.
        """
        able: list[Task] = []
        queued: dict[Task, int] = {}
        for task in branches:
            primitive = blocked_at(task)
            if primitive is None and not waits_outside(task, known):
                able.append(task)
            elif primitive is not None and primitive.kind in _WITH_SLOTS:
                queued[task] = primitive.id
        if queued:
            own = _acquired_among(known) - self._shared
            able += [task for task, lock in queued.items() if lock in own]
        return able

    def find_shared(
        self, candidates: Collection[int], known: Collection[Task], *, thorough: bool = False
    ) -> set[int]:
        """Returns which of some objects, by their ids, anybody outside the pass refers to."""
        roots = _roots(known, self._lane)
        return shared_among(candidates, known, roots, self._inherited, thorough=thorough)

    def not_at_own_futures(
        self, branches: Collection[Task], known: Collection[Task], since: float
    ) -> Collection[Task]:
        """Leaves out the branches at futures that only the workflow can resolve.

            decision = asyncio.Future()  # another branch resolves it with an answer
            await decision

        The pass would wait for a lease duration, and `Cancelled` would never reach this branch.
        Test: `test_a_future_of_the_workflow_is_like_its_events`.
        """
        if since != self._since:
            self._shared_futures.clear()
        awaited = {task: bare_futures(task) for task in branches if waits_outside(task, known)}
        futures = {one for some in awaited.values() for one in some}
        # A future that is marked as shared with a thread needs no search for references.
        # Test: `test_the_wait_for_an_unwinding_thread_walks_no_objects`.
        self._shared_futures |= {
            id(one) for one in map(awaited_by, awaited) if is_shared_with_thread(one)
        }
        if unknown := futures - self._shared_futures:
            self._shared_futures |= self.find_shared(unknown, known)
        own = futures - self._shared_futures
        inside = {
            task
            for task, some in awaited.items()
            if some and all(one in known or id(one) in own for one in awaited_futures(task))
            if not self._times_out_soon(task, since)
        }
        return [task for task in branches if task not in inside]

    def _times_out_soon(self, task: Task, since: float) -> bool:
        """Returns whether a task is in a timeout that the pass can wait for, and has not recorded.

        Test: `test_a_timeout_at_an_own_future_fires_without_holding_the_worker`.
        """
        unrecorded = (
            timer for timer in self._lane.timers.timeouts_in(task) if timer.deadline is None
        )
        return any(timer.time <= since + self._patience for timer in unrecorded)

    def _contended(
        self, at_shared: Mapping[Task, bool], known: Collection[Task], waited: float
    ) -> dict[Task, bool]:
        """Maps each branch at a lock or semaphore that others hold to whether they will free it.

        Without this, a replay might skip a step: `IdleCheck._suspend_replay` shows an example.
        Test: `test_a_replay_that_gets_no_slot_suspends_and_keeps_the_order`.

        Only a walk of all tasks shows who holds the slot. Until a walk is due, the pass expects
        that somebody will free the slot, which costs nothing but time. [RUN-SUSPEND-WALK]
        Test: `test_a_replay_waits_for_a_slot_before_it_looks_for_the_holder`.

            await lock.acquire()  # in another task, and without `async with`

        No walk finds this holder. But a pass that holds no slot itself needs one from outside.
        Test: `test_a_step_is_not_skipped_if_no_task_shows_who_holds_its_lock`.
        """
        needed: dict[Task, int] = {}
        for task in at_shared:
            primitive = blocked_at(task)
            if primitive is not None and primitive.kind in _WITH_SLOTS:
                needed[task] = primitive.id
        is_last_chance = self._acquired_outside is None and waited >= self._patience / 2
        is_walk_due = bool(needed) and (is_last_chance or TASK_WALKS.is_due(waited))
        if is_walk_due:
            with TASK_WALKS.walking():
                self._acquired_outside = _find_acquired_outside(known)
        acquired = self._acquired_outside
        if acquired is None:
            return dict.fromkeys(needed, True)
        return {
            task: acquired.get(primitive, False)
            for task, primitive in needed.items()
            if primitive in acquired or not at_shared[task]
        }

    def _wait_deadlines(self, branches: Collection[Task]) -> dict[Task, float]:
        """Returns the timeouts of `asyncio.wait` that are set as the pass becomes idle.

            await asyncio.wait([paid], timeout=0.1)  # the pass does not suspend before that

        Later deadlines do not count: a loop that polls has no last deadline.
        Test: `test_a_short_timeout_of_wait_around_an_answer_fires`.
        """
        return {
            task: timer.time
            for task in branches
            for timer in self._lane.timers.timeouts_in(task)
            if timer.kind == "wait" and timer.deadline is None
        }

    def forget(self) -> None:
        """Lets go of the tasks, whose frames refer to the pass."""
        self._deadlines = {}

    def _at_shared(
        self, branches: Collection[Task], known: Collection[Task], waited: float
    ) -> dict[Task, bool]:
        """Returns the branches at a shared primitive, and whether the pass holds a slot of it.

            async def mail():
                async with slots:  # a semaphore of the module, which another workflow will release
                    await run.step("mail", send)

            await asyncio.gather(mail(), run.awaiting("paid", bool))

        Nothing would wake a suspended workflow when the slot is free, so the pass waits for the
        slot. The pass does not wait for a lock that one of its own branches has.
        Tests: `test_a_branch_at_a_shared_primitive_is_waited_for`,
        `test_a_shared_lock_that_another_branch_holds_is_not_waited_for`.
        """
        blocked: dict[Task, Primitive] = {}
        for task in branches:
            primitive = blocked_at(task)
            if primitive is not None and not self._is_in_own_completion(task, known):
                blocked[task] = primitive
        if not blocked:
            return {}
        self._update_shared({primitive.id for primitive in blocked.values()}, known, waited)
        acquired = _acquired_among(known) if self._shared else set[int]()
        at_shared: dict[Task, bool] = {}
        for task, primitive in blocked.items():
            has_slot = primitive.id in acquired
            is_own_lock = primitive.kind == "Lock" and has_slot
            if primitive.id in self._shared and not is_own_lock:
                at_shared[task] = has_slot
        return at_shared

    def _is_in_own_completion(self, task: Task, known: Collection[Task]) -> bool:
        """Returns whether a task waits in an `as_completed` of branches.

        Only those branches can fill its queue, and none is added later, so no search for references
        is needed.
        Test: `test_a_wakeup_costs_the_same_among_more_calls`.
        """
        completion = awaited_completion(task)
        if completion is None:
            return False
        if completion not in self._own_completions:
            pending = pending_tasks_of(completion)
            if not pending or not all(one in known for one in pending):
                return False
            self._own_completions.add(completion)
        return True

    def _update_shared(self, primitives: set[int], known: Collection[Task], waited: float) -> None:
        """Finds out which locks, queues and events are used outside the pass. [RUN-SUSPEND-HEAP]

            queue = asyncio.Queue()  # a reference cycle that is garbage refers to it too
            await asyncio.gather(queue.get(), run.awaiting("approved", bool))

        At first this queue looks shared, and the pass would wait for the queue instead of
        suspending. So the longer the pass waits, the more the pass spends on being sure: the pass
        searches the heap, and then collects garbage.
        Test: `test_a_pass_collects_the_garbage_that_makes_its_queue_look_shared`.
        """
        is_last_chance = waited >= self._patience / 2
        is_search_due = waited >= HEAP.search_after or is_last_chance
        if is_search_due and not self._is_thorough:
            self._is_thorough = bool(self._shared) or is_last_chance
            self._shared.clear()
            self._doubted_since = None
        self._add_shared(primitives, known)
        is_worthwhile = self._is_thorough and (waited >= HEAP.collect_after or is_last_chance)
        if is_worthwhile and self._has_collected():
            doubted = self._shared & primitives
            self._doubted_since = None
            self._shared = self.find_shared(primitives, known, thorough=True)
            HEAP.confirm_after_collection(doubted, self._shared)

    def _add_shared(self, primitives: set[int], known: Collection[Task]) -> None:
        if unknown := primitives - self._shared:
            shared = self.find_shared(unknown, known, thorough=self._is_thorough)
            self._shared |= shared
            if not all(map(HEAP.is_settled, shared)):
                self._doubted_since = time.monotonic()

    def _has_collected(self) -> bool:
        return self._doubted_since is not None and HEAP.collect(self._doubted_since)


def _acquired_by(task: Task) -> set[int]:
    """Returns the ids of the context managers that a task has entered, and is not waiting for."""
    wanted = blocked_at(task)
    return entered_by(task) - (set[int]() if wanted is None else {wanted.id})


def _acquired_among(tasks: Collection[Task]) -> set[int]:
    return {manager for task in tasks for manager in _acquired_by(task)}


def _is_parked(task: Task) -> bool:
    """Returns whether a task's call waits for `Order` to release it."""
    return is_in_function(task, "Calls.park")


def _find_acquired_outside(known: Collection[Task]) -> dict[int, bool]:
    """Maps each context manager that a task outside the pass is in to whether it will be left.

    If all tasks inside one are parked, it may never be: they may be replays that wait for this one.
    """
    acquired: dict[int, bool] = {}
    for task in asyncio.all_tasks().difference(known):
        for manager in _acquired_by(task):
            acquired[manager] = acquired.get(manager, False) or not _is_parked(task)
    return acquired


def _roots(branches: Collection[Task], lane: Lane) -> Iterator[object]:
    """Returns the objects that belong to the pass for certain.

        await run.step("fill", fill, queue)
        await asyncio.gather(queue.get(), run.awaiting("approved", bool))

    The run keeps the arguments of steps. Unless the run counts as part of the pass, this queue
    looks shared, and the pass waits for the queue instead of suspending.
    Test: `test_a_queue_that_a_step_was_given_is_still_the_bodys_own`.

    The timer of an `as_completed` refers to its queue in the same way.
    Test: `test_the_timeout_of_as_completed_fires_at_its_deadline`.
    """
    yield from (timer for timer in lane.timers.pending.values() if timer.is_of_as_completed)
    for task in branches:
        yield task
        yield from coroutines_of(task)
        reference = task.get_context().get(running)
        if (run := None if reference is None else reference()) is not None:
            yield vars(run)
            yield from vars(run)["_pass"].argument_holders()
