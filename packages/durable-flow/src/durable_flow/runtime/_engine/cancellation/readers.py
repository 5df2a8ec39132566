"""Knows whether the workflow can have seen the `Cancelled` that has ended a task.

    done, _ = await asyncio.wait([overdue, paid], return_when=asyncio.FIRST_COMPLETED)
    overdue.cancel()  # it has ended with `Cancelled`, which asyncio now takes for retrieved

Tests: `test_cancel_seen.py`.

[RUN-CANCEL-SEEN] The `Cancelled` of a task counts as caught only if code can have seen the
    exception: an `await` or a task group has raised it, a branch has asked for it, `gather` has
    returned it, or it has ended a `wait` for the first exception early. Cancelling the task does
    not count, nor does passing the exception to an unread `gather` or `shield`.
"""

import asyncio
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial

from durable_core.errors import Cancelled
from durable_flow.runtime._introspection.callers import is_called_for_awaiter
from durable_flow.runtime._introspection.cleanup_blocks import cleanup_that_awaited
from durable_flow.runtime._introspection.futures import error_in, has_unretrieved_error
from durable_flow.runtime._introspection.receivers import (
    Read,
    Receiver,
    first_frame_id,
    has_reached_awaiter,
    read_by_caller,
)

type Future = asyncio.Future[object]

_METHODS = ("result", "exception")


@dataclass(slots=True)
class _Reads:
    """Who has read the exception of a future, and how.

    `sources` are the entries of the futures that have passed their exception on to this one.
    """

    first_frame: int | None
    sources: list[_Reads] = field(default_factory=list["_Reads"])
    is_read: bool = False
    is_raised: bool = False
    is_read_by_callback: bool = False

    def add_receiver(self, receiver: Receiver, *, raises: bool) -> None:
        """Remembers who gets the exception, and whether it is raised there."""
        is_for_branch = receiver is Receiver.BRANCH
        self.is_read |= is_for_branch
        self.is_raised |= receiver is Receiver.GROUP or (is_for_branch and raises)
        self.is_read_by_callback |= receiver is Receiver.CALLBACK
        for source in self.sources:
            source.add_receiver(receiver, raises=raises)


class Readers:
    """Notes who calls `result` and `exception` of the tasks that `Cancelled` may end.

    Attributes:
        tasks: The watched tasks, and the futures that got their exceptions. The two methods of each
            are wrapped until `forget`.
    """

    def __init__(self) -> None:
        self.tasks: dict[Future, _Reads] = {}
        self._trusts_flag = False

    def trust_asyncio(self) -> None:
        """Switches to counting an exception as seen as soon as asyncio marks it as retrieved."""
        self._trusts_flag = True

    def watch(self, task: Future) -> _Reads:
        """Wraps `result` and `exception` of a task, to note who calls them."""
        if task not in self.tasks:
            first_frame = first_frame_id(task) if isinstance(task, asyncio.Task) else None
            self.tasks[task] = _Reads(first_frame)
            for name in _METHODS:
                setattr(task, name, partial(self._read, task, name, getattr(task, name)))
        return self.tasks[task]

    def _read(self, task: Future, name: str, method: Callable[[], object]) -> object:
        error = error_in(task)
        if error is None or task not in self.tasks:
            return method()
        is_branch = asyncio.current_task(task.get_loop()) is not None or is_called_for_awaiter()
        read = read_by_caller() if is_branch else Read(Receiver.CALLBACK)
        self.tasks[task].add_receiver(read.receiver, raises=name == "result")
        if read.passed_to is not None:
            self.watch(read.passed_to).sources.append(self.tasks[task])
        if is_branch:
            return method()
        # Raise the error directly. The real `result` would mark it as retrieved, and clear its
        # stored traceback.
        if name == "result":
            raise error
        return error

    def is_seen(self, task: Future) -> bool:
        """Returns whether the workflow can know how a task has ended.

        If the stored `cancelled:` record has `rules` 1, the workflow was allowed to continue in the
        example at the top of this module. Its replay has to continue too, so `trust_asyncio` is
        called for it.
        Test: `test_a_choice_that_an_older_worker_has_recorded_replays_as_it_did`.
        """
        if has_unretrieved_error(task):
            return False
        if self._trusts_flag or task not in self.tasks:
            return True
        if error_in(task) is None:
            return not task.cancelled()
        return self.tasks[task].is_read or self.was_raised(task)

    def was_raised(self, task: Future) -> bool:
        """Returns whether the exception of a task was raised in another task; `True` if unknown."""
        error = error_in(task)
        if error is None or task not in self.tasks:
            return True
        reads = self.tasks[task]
        return reads.is_raised or has_reached_awaiter(error, reads.first_frame)

    def was_read_by_callback(self, task: Future) -> bool:
        """Returns whether a done callback has read the exception of a task."""
        return task in self.tasks and self.tasks[task].is_read_by_callback

    def raised_in_cleanups(self) -> Iterator[tuple[Cancelled, str]]:
        """Returns each `Cancelled` that a cleanup got by awaiting a task, with the line.

            finally:
                await reminders  # a task that `Cancelled` has ended
                await run.step("release", release)  # never runs

        No call of this cleanup raises, so nothing else would warn.
        Test: `test_a_cleanup_that_gets_it_by_awaiting_a_task_is_reported`.
        """
        for task, reads in self.tasks.items():
            if isinstance(error := error_in(task), Cancelled):
                line = cleanup_that_awaited(error, reads.first_frame)
                if line is not None:
                    yield error, line

    def forget(self) -> None:
        """Unwraps the methods, and drops the tasks, whose frames would keep the pass alive."""
        for task, reads in self.tasks.items():
            for name in _METHODS:
                delattr(task, name)
            has_cancelled = reads.sources and isinstance(error_in(task), Cancelled)
            if reads.is_read_by_callback or has_cancelled:
                task.exception()  # otherwise asyncio logs the exception as never retrieved
        self.tasks.clear()
