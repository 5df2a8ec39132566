"""Group commit: every write goes through here, and concurrent writes share a transaction."""

import asyncio
import contextvars
import time
from collections.abc import Callable, Sequence
from functools import partial
from operator import attrgetter
from typing import Generic, TypeVar, cast

from durable_core.errors import DurableError, Interruption
from durable_sqlite import _claims
from durable_sqlite._channel import Channel
from durable_sqlite._database import Database
from durable_sqlite._idle_workers import IdleWorkers
from durable_sqlite._notifications import LogWatcher
from durable_sqlite._thread import FileThread, Handover, copy_error
from durable_sqlite._transaction import Changes, Tx

_ASKED = attrgetter("asked")
_GROUP = 256  # calls in one transaction at most
# after so many transactions of one call each, the next call does not wait for others to join it
_CHAIN = 3
# Seconds for which the event loop blocks to wait for a lone call, if commits do not wait for the
# disk.
_MOMENT = 0.0003
_IN_A_ROW = 5  # one in so many lone calls does not block, so that other tasks can run
_LATE = 0.1  # seconds after which a cancelled client call is dropped
# Iterations of the event loop between a step's result and the workflow's call of the next step.
_TURNS = 3

T_co = TypeVar("T_co", covariant=True)


class Job(Generic[T_co]):  # noqa: UP046 - declares variance
    """A call that writes, and its result.

    `work` refuses before it writes, so other calls in the transaction are not affected.

    With a `context` it has a transaction of its own, which is rolled back if it raises. `undo`
    undoes the call if its caller was cancelled before it got the result.
    """

    value: T_co | None = None
    error: BaseException | None = None
    done: bool = False

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        work: Callable[[Tx], T_co | None],
        undo: Callable[[Tx, T_co], object] | None = None,
        context: contextvars.Context | None = None,
    ) -> None:
        self.work, self.undo, self.context = work, undo, context
        self.future: asyncio.Future[None] = loop.create_future()  # set when there is a result
        self.asked = time.monotonic()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.work}>"

    def make(self, tx: Tx) -> None:
        """Runs the call. A refusal counts as its result. A `Wait` may have no result yet."""
        tx.tick()
        try:
            self.value = self.work(tx)
            self.done = self.value is not None or not isinstance(self, Wait)
        except (Interruption, DurableError) as refused:
            self.fail(refused)

    def fail(self, error: BaseException) -> None:
        """Sets an error as the result."""
        self.error, self.done = error, True

    def again(self) -> None:
        """Discards the result, because its transaction was rolled back."""
        self.value, self.error, self.done = None, None, False

    def answer(self) -> T_co:
        """Returns the result, or raises the error."""
        if self.error is not None:
            try:
                raise self.error
            finally:
                self.error = None  # breaks the cycle of error, frame and job
        return cast("T_co", self.value)  # None only where the call returned it


class ClientJob(Job[T_co]):
    """A client's write, which is dropped if its caller was cancelled while it waited for the lock.

    Another process may have started a new workflow with the id meanwhile, which a late `delete`
    would remove.
    """

    def make(self, tx: Tx) -> None:
        """Runs the call, unless it is dropped."""
        if self.future.cancelled() and time.monotonic() - self.asked > _LATE:
            self.done = True
        else:
            super().make(tx)


class Wait(Job[T_co]):
    """A call that waits while `work` returns `None`, until the monotonic time `deadline`.

    `next_due` is a read that returns when there may be something: an instant of the store's clock,
    or `None` if only a change can tell. `nothing` is the result at the deadline.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        work: Callable[[Tx], T_co | None],
        undo: Callable[[Tx, T_co], object] | None,
        next_due: Callable[[Tx], int | None],
        nothing: T_co,
        deadline: float,
        queue: str,
    ) -> None:
        super().__init__(loop, work, undo)
        self.next_due, self.nothing, self.deadline = next_due, nothing, deadline
        self.queue = queue
        self.due: int | None = 0  # when there may be work; zero polls immediately


class Writer:
    """Hands calls to the file's thread, one transaction at a time.

    Calls that arrive meanwhile gather for the next one.

    No call returns before its commit. When a call fails in the database its transaction is rolled
    back, and each of its calls is retried alone. All state belongs to the event loop; only what is
    handed over runs in the thread.

    Clauses: [CKP-RECORD-CONCURRENT]
    """

    def __init__(
        self,
        database: Database,
        thread: FileThread,
        watched: Channel,
        *,
        is_quick: bool,
    ) -> None:
        self._is_quick = is_quick  # whether a commit does not wait for the disk
        self._database, self._thread = database, thread
        self._loop: asyncio.AbstractEventLoop  # set by `moved`, before the first call
        self._tell_watchers: Callable[[Changes], None]
        self._watched = watched
        self.idle_workers = IdleWorkers(database.path, self._is_waiting, self._notified)
        self._committed = Changes()  # what the thread's current work has committed
        self._jobs: list[Job[object]] = []
        self._waits: list[Wait[object]] = []
        self._working = self._gathering = False
        self._should_poll: set[str] = set()  # the queues whose waiting calls have to poll
        self._lone = 0  # how many transactions in a row had one call
        self._watcher = LogWatcher(database.path)
        self._timer: asyncio.TimerHandle | None = None
        self._sent = 0  # how often work was handed to the thread

    def __repr__(self) -> str:
        return f"<Writer {self._database.path!r}: {len(self._jobs)} calls, {len(self._waits)} wait>"

    # ---------------------------------------------------------------------------- in the event loop

    def submit(self, job: Job[object]) -> None:
        """Queues a call. Its future is set after the commit."""
        if isinstance(job, Wait):
            if not self._waits:
                self._watcher.begin()
            self._waits.append(job)
            self._should_poll.add(job.queue)
        else:
            self._jobs.append(job)
        if not self._working and not self._gathering:
            # Wait one iteration of the event loop, because other tasks may be about to write too,
            # unless the recent calls all came alone.
            self._send_after(int(self._lone < _CHAIN))

    def poll(self) -> None:
        """Makes the waiting calls poll again."""
        self._should_poll.update(wait.queue for wait in self._waits)
        self._send()

    def _notified(self, queue: str | None) -> None:
        if queue is not None:
            self._should_poll.add(queue)
            self._send()
        elif self._waits:
            self.poll()

    def _is_waiting(self, queue: str) -> bool:
        waits = (wait for wait in self._waits if wait.queue == queue)
        return any(not wait.done and not wait.future.cancelled() for wait in waits)

    async def end(self) -> None:
        """Finishes pending calls. Calls that wait end as if they had timed out."""
        for wait in self._waits:
            wait.deadline = 0.0
        while True:
            self._gathering = False
            self.poll()
            if not self._working:
                return
            # Wait for the thread itself, and not for `_answer`, whose call may be lost when a
            # signal handler raises.
            sent = self._sent
            await self._thread.caught_up()
            if self._sent == sent:
                self._working = False

    def moved(
        self, loop: asyncio.AbstractEventLoop, tell_watchers: Callable[[Changes], None]
    ) -> None:
        """Moves to a new event loop, and forgets the callers of the old, closed one."""
        self._loop, self._tell_watchers = loop, tell_watchers
        self._jobs, self._waits, self._timer, self._working, self._gathering = (
            [],
            [],
            None,
            False,
            False,
        )

    def _send(self) -> None:
        if (
            self._working
            or self._gathering
            or not (self._jobs or (self._should_poll and self._waits))
        ):
            return
        count = 1
        # Take the jobs before the first one that needs its own transaction, or that one alone if it
        # comes first.
        if len(self._jobs) > 1:
            count = (
                next(
                    (
                        number
                        for number, job in enumerate(self._jobs[:_GROUP])
                        if job.context is not None
                    ),
                    _GROUP,
                )
                or 1
            )
        jobs, self._jobs = self._jobs[:count], self._jobs[count:]
        should_poll, self._should_poll, self._working = self._should_poll, set(), True
        self._sent += 1
        # For a lone, quick write, the event loop blocks briefly instead of being woken later. That
        # starves other tasks, so one in `_IN_A_ROW` calls does not block.
        is_awaited = (
            self._is_quick
            and self._lone >= _CHAIN
            and len(jobs) == 1
            and self._lone % _IN_A_ROW > 0
        )
        handover = Handover(self._loop, is_awaited=is_awaited)
        self._thread.call(partial(self._work, handover, jobs, tuple(self._waits), should_poll))
        handover.wait(_MOMENT)

    def _answer(
        self, jobs: Sequence[Job[object]], has_polled: bool, changes: Changes | None = None
    ) -> None:
        """Wakes the callers, and continues with the calls that arrived meanwhile."""
        self._working = False
        # A wait that has ended may have taken many workflows, whose writes will come together. So
        # it resets the count of lone calls.
        over = self._over() if self._waits else ()
        self._lone = 0 if over or len(jobs) > 1 else self._lone + len(jobs)
        for job in (*jobs, *over):
            if job.future.cancelled():
                self.undo_abandoned(job)
            else:
                job.future.set_result(None)
        if changes is not None:
            self._tell_watchers(changes)
        self._send_after(_TURNS if len(jobs) > 1 else 0)
        if self._waits and (has_polled or self._timer is None):
            self._wake_later()

    def _send_after(self, turns: int) -> None:
        """Sends the pending calls after `turns` iterations of the event loop.

        So callers that were answered together also share their next transaction. Otherwise they
        would soon split into two groups, and the thread and the event loop would keep slowing each
        other down.
        """
        self._gathering = turns > 0
        if self._gathering:
            self._loop.call_soon(self._send_after, turns - 1)
        else:
            self._send()

    def _over(self) -> list[Wait[object]]:
        """Removes and returns the waits that are over.

        A wait continues past its deadline while something is due for it.
        """
        now = time.monotonic()
        over: list[Wait[object]] = []
        left: list[Wait[object]] = []
        for wait in self._waits:
            if (
                not wait.done
                and wait.deadline <= now
                and (wait.due is None or self._database.until(wait.due) > 0)
            ):
                wait.value, wait.done = wait.nothing, True
            (over if wait.done or wait.future.cancelled() else left).append(wait)
        self._waits = left
        return over

    def _wake_later(self) -> None:
        """Polls again when something is due, a wait ends, or another process may have written."""
        if self._timer is not None:
            self._timer.cancel()
        pause = min(wait.deadline for wait in self._waits) - time.monotonic()
        for wait in self._waits:
            if wait.due is not None:
                pause = min(pause, self._database.until(wait.due))
        if pause <= 0:
            self.poll()
        else:
            self._timer = self._loop.call_later(min(pause, self.idle_workers.poll), self._wake)

    def _wake(self) -> None:
        self._timer = None
        if not self._waits:
            return
        if self._watcher.should_query():
            self.poll()
        elif not self._working:
            self._answer((), has_polled=False)

    def undo_abandoned(self, job: Job[object]) -> None:
        """Undoes a call whose caller was cancelled, before any other pending call runs."""
        undo, value = job.undo, job.value
        if undo is not None and value is not None:
            self._jobs.insert(0, Job(self._loop, lambda tx: undo(tx, value)))
            self._send()

    # -------------------------------------------------------------------------------- in the thread

    def _work(
        self,
        handover: Handover,
        jobs: Sequence[Job[object]],
        waits: Sequence[Wait[object]],
        should_poll: set[str],
    ) -> None:
        changed = False
        changes = self._committed = Changes()
        try:
            due = (
                self._due([wait for wait in waits if wait.queue in should_poll])
                if should_poll
                else []
            )
            if jobs and jobs[0].context is not None:
                changed = self._alone(jobs[0], jobs[0].context)
            else:
                changed = bool(jobs or due) and self._together((*jobs, *due), waits)
            if changed or due:
                touched = changes.due | should_poll
                self._due([wait for wait in waits if not wait.done and wait.queue in touched])
        # Catch everything, because the callers would otherwise wait forever.
        except BaseException as error:
            self._database.close_if_broken(error)
            for job in (*jobs, *waits):
                if not job.done:
                    job.fail(copy_error(error, self._database.path))
        is_watched = bool(changes.ended or changes.published)
        has_polled = bool(should_poll) or changed
        handover.give(partial(self._answer, jobs, has_polled, changes if is_watched else None))
        if changes.due:
            self.idle_workers.notify(changes.due)
        for queue in changes.left_to_keepers:
            self.idle_workers.notify_each(queue)
        if is_watched:
            self._watched.notify()

    def _due(self, waits: Sequence[Wait[object]]) -> list[Wait[object]]:
        """Notes when each wait is due, and returns those that are due now."""
        if not waits:
            return []
        if self._watcher.should_check_processes() and self._database.read(_claims.dead):
            with self._database as tx:
                tx.tick()
                _claims.end_of_dead(tx)
        self._database.read(_read_due_times, waits)
        return [
            wait for wait in waits if wait.due is not None and self._database.until(wait.due) <= 0
        ]

    def _together(self, jobs: Sequence[Job[object]], waits: Sequence[Wait[object]]) -> bool:
        """Runs calls in one transaction, with the waits that they may satisfy.

        Returns whether other waits should poll again.
        """
        begun = False
        # The busy timeout counts from the newest call, so no call waits longer than twice that
        # timeout. [ANY-ENDS]
        self._database.asked = max(map(_ASKED, jobs))
        try:
            with self._database as tx:
                begun = True
                for job in jobs:
                    job.make(tx)
                if tx.changes.due:
                    for wait in waits:
                        if not wait.done and wait.queue in tx.changes.due:
                            wait.make(tx)
            self._committed.add(tx.changes)
            return bool(tx.changes.due)
        except Exception as error:
            self._database.close_if_broken(error)
            for job in (*jobs, *waits):
                job.again()
            again = begun and bool(waits or len(jobs) > 1)
            for job in jobs:
                if again:  # repeat each call alone: perhaps only one caused the error
                    self._together((job,), ())
                else:
                    job.fail(copy_error(error, self._database.path))
            return again

    def _alone(self, job: Job[object], context: contextvars.Context) -> bool:
        """Runs a call in its own transaction; an exception rolls that back and is its result."""
        self._database.asked = job.asked
        try:
            with self._database as tx:
                context.run(job.make, tx)
                if job.error is not None:
                    raise job.error
            self._committed.add(tx.changes)
            return bool(tx.changes.due)
        except BaseException as error:
            job.fail(error)
            self._database.close_if_broken(error)
            return False


def _read_due_times(tx: Tx, waits: Sequence[Wait[object]]) -> None:
    for wait in waits:
        wait.due, wait.asked = wait.next_due(tx), time.monotonic()
