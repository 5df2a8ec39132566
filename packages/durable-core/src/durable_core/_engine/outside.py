"""Which branches of a body something outside it can still wake.

Clauses: [RUN-SUSPEND-OUTSIDE] [RUN-SUSPEND-SHARED]
"""

import asyncio
import time
from collections.abc import Collection, Mapping
from contextvars import copy_context
from dataclasses import dataclass

from durable_core._engine.branches import Task, blocked_at, entered_by, is_parked, waits_outside
from durable_core._engine.sharing import collect_garbage, shared_among
from durable_core._engine.timers import timers_in

# Seconds to wait at a primitive that seems shared, before it is worth a search of the heap, and a
# garbage collection.
_SEARCH = 0.02
_COLLECT = 0.5
# seconds to wait for a slot of a shared semaphore of which the pass itself holds another
_SLOT = 1.0


@dataclass(frozen=True, slots=True)
class Outside:
    """`tasks` are the branches to wait for.

    `at_shared` are branches at a primitive that other workflows may release. `timed` are those in
    an `asyncio.wait` whose timeout is too long to wait for. `is_contended` says that the replay may
    need a slot of a lock or semaphore that somebody else holds.
    """

    tasks: Collection[Task] = ()
    at_shared: Collection[Task] = ()
    timed: Collection[Task] = ()
    is_contended: bool = False


class Waiters:
    """Looks at the branches of one pass, and remembers which primitives it has found to be shared.

    `patience` is how many seconds the pass waits for a branch.
    """

    def __init__(self, patience: float) -> None:
        self._patience = patience
        self._inherited = copy_context()
        self._is_thorough = False
        self._shared: set[int] = set()
        # when one was found to be shared, perhaps only with garbage
        self._doubted_since: float | None = None
        self._since: float | None = None
        self._deadlines: dict[Task, float] = {}

    def outside(
        self, branches: Collection[Task], known: Collection[Task], since: float, *, is_blocked: bool
    ) -> Outside:
        """Returns the branches that wait outside.

        `known` are all tasks of the pass, which has been idle `since` then.

        `is_blocked` says that its replay waits for a call that the body has not made yet.
        """
        if since != self._since:
            self._since = since
            self._deadlines = {
                task: timer.when
                for task in branches
                for timer in timers_in(task)
                if not timer.cancels
            }
        now = asyncio.get_running_loop().time()
        tasks = [task for task in branches if waits_outside(task, known)]
        timed: list[Task] = []
        # only the first of each: a loop that polls has no last one
        for task, deadline in self._deadlines.items():
            if deadline > since + self._patience / 2:
                timed.append(task)
            elif any(timer.when == deadline for timer in timers_in(task)):
                tasks.append(task)
        at_shared = self._at_shared(branches, known, now - since)
        tasks += [
            task
            for task, holds_a_slot in at_shared.items()
            if not holds_a_slot or now - since < _SLOT
        ]
        contended = _contended(at_shared, known) if is_blocked and at_shared else {}
        tasks += [task for task, will_be_free in contended.items() if will_be_free]
        return Outside(tasks, at_shared, timed, bool(contended))

    def forget(self) -> None:
        """Lets go of the tasks, whose frames refer to the pass."""
        self._deadlines = {}

    def _at_shared(
        self, branches: Collection[Task], known: Collection[Task], waited: float
    ) -> dict[Task, bool]:
        """Returns the branches that wait at a shared primitive, and whether another branch holds a
        slot of it.
        """
        blocked = {
            task: primitive for task in branches if (primitive := blocked_at(task)) is not None
        }
        if not blocked:
            return {}
        self._judge({primitive.id for primitive in blocked.values()}, known, waited)
        held = {
            one
            for task in known
            for one in entered_by(task)
            if task not in blocked or blocked[task].id != one
        }
        return {
            task: primitive.id in held
            for task, primitive in blocked.items()
            if primitive.id in self._shared
            and not (primitive.kind == "Lock" and primitive.id in held)
        }

    def _judge(self, primitives: set[int], known: Collection[Task], waited: float) -> None:
        """Finds out which primitives are shared.

        The longer the pass waits for them, the more it spends on being sure.
        """
        if waited >= _SEARCH and not self._is_thorough and self._shared:
            self._is_thorough = True
            self._shared.clear()
        elif (
            waited >= _COLLECT
            and self._doubted_since is not None
            and collect_garbage(self._doubted_since)
        ):
            self._doubted_since = None
            self._shared = shared_among(primitives, known, self._inherited, thorough=True)
        unknown = primitives - self._shared
        if unknown and (
            shared := shared_among(unknown, known, self._inherited, thorough=self._is_thorough)
        ):
            self._shared |= shared
            self._doubted_since = time.monotonic()


def _contended(at_shared: Mapping[Task, bool], known: Collection[Task]) -> dict[Task, bool]:
    """Returns the branches that wait for a slot which is held outside the pass, and whether it is
    worth waiting for.

    It is not if all other holders are parked: they may be replays that wait for the slot of this
    one.
    """
    holders: dict[int, list[Task]] = {}
    for task in asyncio.all_tasks().difference(known):
        wanted = blocked_at(task)
        for entered in entered_by(task):
            if wanted is None or wanted.id != entered:
                holders.setdefault(entered, []).append(task)
    contended: dict[Task, bool] = {}
    for task, holds_a_slot in at_shared.items():
        primitive = blocked_at(task)
        if (
            primitive is not None
            and primitive.kind in ("Lock", "Semaphore")
            and (primitive.id in holders or not holds_a_slot)
        ):
            contended[task] = not all(map(is_parked, holders.get(primitive.id, ())))
    return contended
