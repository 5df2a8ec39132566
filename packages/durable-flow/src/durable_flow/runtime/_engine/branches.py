"""The branches of a workflow function: the tasks created by the function."""

import hashlib
from collections.abc import Collection, Iterator
from contextvars import ContextVar
from itertools import count
from weakref import ref

from durable_flow.runtime._introspection.cleanup_blocks import Site
from durable_flow.runtime._introspection.tasks import (
    Task,
    awaited_by,
    awaited_futures,
    blocked_at,
    is_in_task_group,
)

_LONGEST_PATH = 120
# The most entries in a `Lineage`. Deeper tasks share their ancestor's, so that it does not grow in
# a chain of tasks.
_LONGEST_LINEAGE = 8

ticks = count()
"""Rising numbers, which show whether a task was created before or after some event."""

type Lineage = tuple[int, ...]
"""The creation times, in `ticks`, of a task's ancestors from the outermost on, then its own."""


class Branch:
    """Identifies a task by its path in the tree of a workflow's tasks: `/watch#2/poll#1`.

    The path is the same on every pass, and steps that a deploy adds do not change it.

    Attributes:
        bug_at: When an exception that may be a bug has ended a task that this one has created, in
            `ticks`, until the next step or child. [RUN-RETRY-GATHERED]
        created_at: When the task was created, in `ticks`.
        creator: The branch of the task that has created this task. Use `living_creator`.
        first_call: The name of the first call that the task has made, if any. [RUN-STEP-NAME]
        follows_bug: Whether the handler of what may be a bug has created the task, or an ancestor.
            [RUN-RETRY-HANDLER]
        former: The same branch as a stored order may name it, after the wrappers of a monitoring
            tool, if that differs. [RUN-LOOP-WRAPPED]
        is_marked: Whether the history shows that the shield around the task has begun.
        lineage: Tells which round of a loop the task belongs to. [RUN-STEP-NAME]
        site: Where the application has created the task, or else the nearest ancestor.
        task: The task that was created for this branch.
    """

    __slots__ = (
        "_counts",
        "bug_at",
        "created_at",
        "creator",
        "first_call",
        "follows_bug",
        "former",
        "is_marked",
        "lineage",
        "parent",
        "path",
        "site",
        "task",
    )

    def __init__(self, path: str = "", parent: str | None = None, ancestry: Lineage = ()) -> None:
        self.parent = parent  # the path of the parent
        self.path = path
        self.bug_at: int | None = None
        self.creator: Branch | None = None
        self.created_at: int = next(ticks)
        self.first_call: str | None = None
        self.follows_bug: bool = False
        self.former: Branch | None = None
        self.is_marked: bool = False
        self.lineage: Lineage = (*ancestry, self.created_at)[:_LONGEST_LINEAGE]
        self.site: Site | None = None
        self.task: ref[Task] | None = None
        self._counts: dict[str, int] = {}

    @property
    def living_task(self) -> Task | None:
        """The `task`, unless it has ended."""
        task = None if self.task is None else self.task()
        return None if task is None or task.done() else task

    @property
    def is_starting(self) -> bool:
        """Whether the task runs eagerly, so that `create_task` has not yet returned it."""
        return self.creator is not None and self.task is None

    def living_creator(self) -> Branch | None:
        """Returns the nearest ancestor whose task has not ended, and forgets the nearer ones.

        Otherwise each task that creates its successor would keep all earlier branches in memory.
        Test: `test_a_chain_of_tasks_keeps_no_places_of_ended_ones`.
        """
        while self.creator and self.creator.task is not None and not self.creator.living_task:
            self.creator = self.creator.creator
        return self.creator

    def living_ancestors(self) -> Iterator[Task]:
        """Yields the tasks of the ancestors that have not ended, the nearest first."""
        place = self.living_creator()
        while place is not None:
            if (task := place.living_task) is not None:
                yield task
            place = place.living_creator()

    def take_bug(self) -> bool:
        """Returns whether this is the first step or child after a task ended with a possible bug.

        The call may also be in a new task of the branch that has `bug_at`. This clears `bug_at`.
        """
        for place in (self, self.creator):
            if place is None or place.bug_at is None:
                continue
            if place is self or place.bug_at < self.created_at:
                place.bug_at = None
                return True
        return False

    def keep_former(self) -> None:
        """Creates `former` as a copy of this branch, because their next names will differ.

            await asyncio.sleep(1)  # in a task whose coroutine a monitoring tool has wrapped

        A stored order may name this timer after the wrapper, and a replay has to find the timer by
        that name.
        Test: `test_timers_that_were_named_after_a_wrapper_fire_again`.
        """
        if self.former is None:
            self.former = Branch(self.path, self.parent)
            self.former._counts.update(self._counts)

    def child(self, function: str) -> Branch:
        """Returns the branch for the next task that this one creates to run `function`.

            async def poll():
                asyncio.create_task(poll())

        A long path is replaced by a hash, or the path would grow with each task.
        Test: `test_the_path_of_a_branch_stays_short_in_a_chain_of_tasks`.
        """
        path = self.path
        if len(path) > _LONGEST_PATH:
            path = "/" + hashlib.sha256(path.encode()).hexdigest()[:16]
        return Branch(f"{path}/{function}#{self._count(function)}", self.path, self.lineage)

    def name_timer(self, setter: str) -> str:
        """Returns the name of this task's next timer. `setter` names what sets the timer.

        In a loop only the last number changes, also if each round has a separate task.
        """
        number = self._count(setter)
        return f"{setter}{self.path}" if number == 1 else f"{setter}{self.path}#{number}"

    def _count(self, what: str) -> int:
        number = self._counts[what] = self._counts.get(what, 0) + 1
        return number


branch: ContextVar[Branch] = ContextVar("durable_branch")
"""The `Branch` of the current task, if that task belongs to a pass."""


def waits_outside(task: Task, branches: Collection[Task]) -> bool:
    """Returns whether a task waits for something other than a branch, a lock or the like.

    In general we cannot know what will wake a task. So this recognizes the usual ways to wait for a
    branch, and treats all others as outside. If the guess is wrong, the pass only waits longer than
    needed: no branch is stopped too early.
    """
    if awaited_by(task) is None:
        return True
    if blocked_at(task) is not None or is_in_task_group(task):
        return False
    return not all(future in branches for future in awaited_futures(task))
