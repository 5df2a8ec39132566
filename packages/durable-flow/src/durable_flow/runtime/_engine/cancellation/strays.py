"""Finds the branches of a cancelled workflow that have not received `Cancelled`: its *strays*.

    async def book(name):
        async with slots:
            await run.step(name, reserve)

    await asyncio.gather(book("a"), book("b"))  # "a" raises `Cancelled`, and "b" gets its slot

`Cancelled` is raised in one call. A `TaskGroup` then cancels the other branches, but `gather` and
`create_task` let the branches go on, beside the cleanup or afterwards.
Test: `test_queued_branches_begin_nothing`.

A branch that exists at that moment is a stray, and so is a branch that a stray creates. A branch
stops being a stray on getting `Cancelled`, from the engine or from a task that the branch has
created, or on being cancelled. While a stray is shielded, or in a cleanup, the stray's calls run. A
framework's shields do not count.

A done callback that reads a task's `Cancelled` exempts no branch by itself. If the callback wakes
the task's creator at a queue, an event or a future, the creator stops being a stray, since the
callback may have passed the exception on.
"""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, field
from weakref import WeakKeyDictionary, ref

from durable_core.engines.failures import leaves
from durable_core.errors import Cancelled
from durable_flow.runtime._engine.branches import branch
from durable_flow.runtime._engine.cancellation.readers import Readers
from durable_flow.runtime._introspection.cleanup_blocks import (
    first_line_of,
    is_only_framework,
    is_unwinding,
    running_frames,
    waiting_frames,
)
from durable_flow.runtime._introspection.futures import error_in, has_shield
from durable_flow.runtime._introspection.tasks import (
    Task,
    awaited_by,
    awaited_futures,
    handled_exceptions,
    is_in_task_group,
    shielded_scopes,
    waits_for_peer,
)


@dataclass(slots=True, eq=False)
class _Node:
    """A task in the tree of a workflow's tasks.

    Attributes:
        reporting: The tasks that this task has created, if `Cancelled` was raised in them or in
            their descendants.
        is_of_framework: A framework has created the task, so a shield around the task is the
            framework's.
        is_at_gate: The task has been held back in a call since before the first `Cancelled`.
        awaited: What the task waited for at the first `Cancelled`. See `has_run`.
        awaits_peer: `awaited` was a queue or the like, to which a callback can pass an exception.
        is_told: `Cancelled` was raised in this task itself.
        line: Where the task waited when `Cancelled` was first raised in one of its descendants.
    """

    creator: _Node | None
    is_stray: bool = False
    is_of_framework: bool = False
    is_shielded: bool = False
    is_at_gate: bool = False
    awaits_peer: bool = False
    is_told: bool = False
    line: str = ""
    # These references are weak. Otherwise the objects that an ended task refers to would seem to be
    # shared with code outside the workflow.
    reference: ref[Task] | None = None
    awaited: ref[asyncio.Future[object]] | None = None
    reporting: dict[_Node, None] = field(default_factory=dict["_Node", None])

    @property
    def task(self) -> Task | None:
        """The task, or `None` if it has been garbage collected."""
        return None if self.reference is None else self.reference()

    @property
    def has_run(self) -> bool:
        """Whether the task has resumed since `Cancelled` was first raised.

            approval = asyncio.create_task(approve(run))  # ends with `Cancelled`
            asyncio.create_task(follow(approval))  # reads that exception
            await run.step("ship", ship)  # is at the gate all the time

        A task that has not resumed cannot be the one that read the exception. So it still has to
        get `Cancelled`, or "ship" would begin.
        Test: `test_a_function_in_a_call_gets_it_although_another_task_has_read_it`.
        """
        awaited = None if self.awaited is None else self.awaited()
        return not self.is_at_gate and (awaited is None or awaited.done())


class Strays:
    """Tracks the tasks of a cancelled workflow, to know which have yet to get `Cancelled`."""

    def __init__(self, readers: Readers) -> None:
        self._readers = readers
        self._nodes: WeakKeyDictionary[Task, _Node] = WeakKeyDictionary()
        # The nodes of the tasks that are being created. An eager task starts to run before
        # `create_task` can add it to `_nodes`.
        self._starting: list[_Node] = []

    def create_task(self, create: Callable[[], Task]) -> Task:
        """Creates a task for the calling branch."""
        caller = asyncio.current_task()
        creator = None if caller is None else self._node_of(caller)
        node = _Node(creator, is_stray=caller is not None and self.is_caller_stray())
        node.is_of_framework = is_only_framework(running_frames(caller)[:1])
        self._starting.append(node)
        try:
            task = create()
        finally:
            self._starting.pop()
        node.reference = ref(task)
        self._nodes[task] = node
        return task

    def _node_of(self, task: Task) -> _Node:
        if task not in self._nodes:
            node = self._nodes[task] = self._starting[-1] if self._starting else self._unseen(task)
            node.reference = ref(task)
        return self._nodes[task]

    def _unseen(self, task: Task) -> _Node:
        """Returns a node for a task that was not created through `create_task`.

            asyncio.Task(work(), eager_start=True)  # as LangGraph does

        Such a task bypasses the loop's `create_task`, and so inherits the `Branch` of its creator.
        That is how the creator is found, whose shield the task shares.
        Test: `test_a_task_that_bypasses_the_loop_is_in_the_shield_of_its_creator`.
        """
        # Skip tasks without application code: the engine's own tasks also inherit a `Branch`.
        if waiting_frames(task):
            place = task.get_context().get(branch)
            for known, creator in self._nodes.items():
                if known.get_context().get(branch) is place and waiting_frames(known):
                    return _Node(creator, is_stray=creator.is_stray)
        return _Node(None)

    def adopt(self, tasks: Collection[Task]) -> None:
        """Puts the tasks into the tree that were created before the pass noticed a cancellation.

        The code that created these tasks was not observed. So a task counts as a framework's if its
        creator awaits it in the framework's code. If its creator does not await it, it counts if it
        runs only the framework's code.
        Test: `test_a_shield_of_a_framework_does_not_run_beside_a_step`.
        """
        places = {task: task.get_context().get(branch) for task in tasks}
        by_path = {place.path: task for task, place in reversed(places.items()) if place}
        # Caches what each creator awaits, since one creator may have thousands of tasks.
        awaited: dict[Task, set[object]] = {}
        for task, place in places.items():
            # The task shares the `Branch` of an older task, so `_unseen` has found its creator.
            if self._node_of(task).creator is not None:
                continue
            above = None if place is None else place.parent
            while above and above not in by_path:  # skip the ancestors that have ended
                above = above.rpartition("/")[0]
            if above is None or above not in by_path:
                continue
            creator = by_path[above]
            node = self._node_of(task)
            node.creator = self._node_of(creator)
            if creator not in awaited:
                awaited[creator] = set(awaited_futures(creator))
            is_awaited = task in awaited[creator]
            frames = waiting_frames(creator)[:1] if is_awaited else waiting_frames(task)
            node.is_of_framework = is_only_framework(frames)

    def lineage(self, task: Task) -> Iterator[Task]:
        """Returns a task, and the ancestors that still exist."""
        return filter(None, (node.task for node in _upwards_from(self._node_of(task))))

    def shielded_tasks(self, task: Task) -> list[Task]:
        """Returns the tasks of the `lineage` that the application has shielded, innermost first."""
        return [
            shielded
            for node in _upwards_from(self._node_of(task))
            if _has_own_shield(node) and (shielded := node.task) is not None
        ]

    def keep_shield(self, task: Task) -> None:
        """Keeps treating a shielded task as shielded, even after its awaiter is cancelled."""
        self._node_of(task).is_shielded |= has_shield(task)

    def shields_around(self, task: Task) -> list[object]:
        """Returns the `shielded_tasks`, and the shielded scopes of anyio that a task is in."""
        return [*self.shielded_tasks(task), *own_shielded_scopes(task)]

    def is_shielded(self, task: Task) -> bool:
        """Returns whether a task is inside any shield of the application."""
        return bool(self.shields_around(task))

    def waiting_for(self, shielded: Collection[Task]) -> dict[Task, asyncio.Future[object]]:
        """Returns the branches that await a shield around a task in `shielded`, with their futures.

        Only branches that have yet to get `Cancelled` are included.
        """
        waiting: dict[Task, asyncio.Future[object]] = {}
        for task in filter(self.is_stray, self.living()):
            awaited = awaited_by(task)
            if awaited is None or isinstance(awaited, asyncio.Task) or is_in_task_group(task):
                continue
            if any(future in shielded for future in awaited_futures(task)):
                waiting[task] = awaited
        return waiting

    def begin(self, branches: Iterable[Task]) -> None:
        """Notes the branches that exist as the first `Cancelled` is raised."""
        for task in branches:
            node = self._node_of(task)
            node.is_stray = True
            # Remember the shield, since it disappears when the task that awaits it is cancelled.
            node.is_shielded = has_shield(task)
            if (awaited := awaited_by(task)) is not None:
                node.awaited = ref(awaited)
                node.awaits_peer = _awaits_peer(task)

    def set_at_gate(self, task: Task, is_at_gate: bool) -> None:
        """Sets whether a task still waits in the call it was in when `Cancelled` was raised."""
        self._node_of(task).is_at_gate = is_at_gate

    def mark_reached(self, task: Task) -> None:
        """Notes that `Cancelled` is raised in a task, also in the nodes of the task's ancestors."""
        node = self._node_of(task)
        node.is_stray = False
        node.is_told = True
        while node.creator is not None and node not in node.creator.reporting:
            if not node.creator.reporting and (creator := node.creator.task) is not None:
                node.creator.line = first_line_of(waiting_frames(creator))
            node.creator.reporting[node] = None
            if (reporting := node.task) is not None:
                self._readers.watch(reporting)
            node = node.creator

    def is_stray(self, task: Task) -> bool:
        """Returns whether a task has yet to learn of the cancellation, and is not shielded."""
        node = self._node_of(task)
        return not (self._has_heard(node) or _is_in_shield(node) or own_shielded_scopes(task))

    def _has_heard(self, node: _Node) -> bool:
        if node.is_stray and (task := node.task) is not None:
            has_report = node.has_run and any(self._knows(node, one.task) for one in node.reporting)
            node.is_stray = not (task.cancelling() or has_report)
        return not node.is_stray

    def _knows(self, creator: _Node, task: Task | None) -> bool:
        """Returns whether a task has ended, and its creator may know how.

            approval.add_done_callback(lambda task: errors.put_nowait(task.exception()))
            await errors.get()

        A callback's read counts for a creator that waits like this.
        Test: `test_a_callback_may_pass_it_on_to_the_function`.
        """
        if task is None:
            return True
        if creator.awaits_peer and self._readers.was_read_by_callback(task):
            return True
        return task.done() and self._readers.is_seen(task)

    def gone_on_from(self, task: Task) -> tuple[Task | None, str] | None:
        """Returns the task, or its ancestor, that got `Cancelled` as a value and did not raise it.

        The result also has the line at which that task waited for the value. [RUN-CANCEL-WENT-ON]
        """
        node: _Node | None = self._node_of(task)
        while node is not None and not self._was_raised_in(node):
            has_report = any(self._knows(node, one.task) for one in node.reporting)
            if has_report and self._has_heard(node):
                return node.task, node.line
            node = node.creator
        return None

    def _was_raised_in(self, node: _Node) -> bool:
        """Returns whether `Cancelled` was raised in a task, or caught in one that it created."""
        return node.is_told or any(map(self._has_passed_on, node.reporting))

    def _has_passed_on(self, node: _Node) -> bool:
        task = node.task
        if task is None:
            return True
        if not task.done() or task.cancelled():
            return False
        if is_cancellation(error_in(task)):
            return self._readers.was_raised(task)
        return self._was_raised_in(node)

    def is_caller_stray(self) -> bool:
        """Returns whether the running task has yet to get `Cancelled`, and is not unwinding.

            finally:  # of a stray, and another exception is passing through
                await run.sleep("grace", HOUR)
                await run.step("commit", commit)

        If the sleep raised `Cancelled`, "commit" would not run.
        Test: `test_what_is_shielded_or_unwinding_runs_to_its_end`.
        """
        task = asyncio.current_task()
        if task is None or not self.is_stray(task):
            return False
        if handles_cancellation(task):
            self.mark_reached(task)
            return False
        return not is_unwinding(running_frames(task))

    def living(self) -> list[Task]:
        """Returns the tasks that have not ended."""
        return [task for task in self._nodes if not task.done()]

    def forget(self) -> None:
        """Breaks the reference cycles of the tree."""
        for node in self._nodes.values():
            node.reporting.clear()
        self._nodes.clear()


def _awaits_peer(task: Task) -> bool:
    """Returns whether a task waits on a queue or the like, even via `wait`, `gather` or `shield`.

        approval.add_done_callback(lambda task: error.set_result(task.exception()))
        await asyncio.gather(error)

    This branch gets `Cancelled` through the future, and the branch's next call must not raise
    `Cancelled` again.
    Test: `test_a_callback_may_pass_it_on_to_a_gathered_future`.
    """
    futures = awaited_futures(task)
    if awaited_by(task) in futures:
        return waits_for_peer(task)
    return not all(isinstance(future, asyncio.Task) for future in futures)


def _is_in_shield(node: _Node | None) -> bool:
    """Returns whether a task is shielded, or an ancestor that `Cancelled` has not reached.

        await asyncio.shield(run.step("commit", commit))

    Test: `test_what_is_shielded_or_unwinding_runs_to_its_end`.
    """
    while node is not None and node.is_stray:
        if _has_own_shield(node):
            return True
        node = node.creator
    return False


def _has_own_shield(node: _Node) -> bool:
    return not node.is_of_framework and (node.is_shielded or has_shield(node.task))


def _upwards_from(node: _Node | None) -> Iterator[_Node]:
    while node is not None:
        yield node
        node = node.creator


def own_shielded_scopes(task: Task) -> list[object]:
    """Returns the shielded scopes of anyio around a task that may be the application's."""
    own: list[object] = []
    for scope, host in shielded_scopes(task):
        frames = running_frames(host) if host is asyncio.current_task() else waiting_frames(host)
        if not is_only_framework(frames):
            own.append(scope)
    return own


def handles_cancellation(task: Task) -> bool:
    """Returns whether the running task handles `Cancelled`, or an exception that followed it."""
    return any(map(is_cancellation, handled_exceptions(task)))


def is_cancellation(handled: BaseException | None) -> bool:
    """Returns whether an exception is `Cancelled`, holds it, or was raised while it was handled."""
    while handled is not None:
        if any(isinstance(leaf, Cancelled) for leaf in leaves(handled)):
            return True
        handled = handled.__context__
    return False
