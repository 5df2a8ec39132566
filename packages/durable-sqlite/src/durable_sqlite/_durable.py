"""Records and wakeups of workflows in one SQLite file, with one commit for every transition."""

import asyncio
import json
import os
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from copy import copy
from datetime import datetime, timedelta
from typing import Literal, Self

from durable_core.backend import filing
from durable_core.backend.loop_guard import Opened
from durable_core.backend.microseconds import micros, micros_at
from durable_core.backend.names import NameFilter, checked_queue, storable_names
from durable_core.backend.settings import check_expanded
from durable_core.contract import (
    Catalog,
    Client,
    Description,
    Durable,
    Failed,
    Failure,
    Finished,
    KeptSlot,
    KeptSlots,
    LimitSeen,
    Listed,
    Minute,
    NameCatalog,
    NameSeen,
    Pass,
    Prioritizer,
    QueueCatalog,
    Queues,
    QueueSeen,
    Recorded,
    Roster,
    Slot,
    Standing,
    Starter,
    State,
    Tags,
    Turn,
    Wait,
    WorkerProfile,
    WorkerSeen,
)
from durable_core.errors import Misconfigured
from durable_core.history.sealing import reveals
from durable_core.keys import (
    INPUT,
    LIFE,
    OUTCOME,
    check_after,
    check_ahead,
    check_count,
    check_duration,
    check_limit,
    check_moment,
    check_open_key,
    check_search,
    check_slots,
    check_tags,
    check_wait,
    check_withdrawal,
    check_workflow,
    inbox_number,
    receipt_number,
    storable,
)
from durable_sqlite import (
    _catalog,
    _codec_note,
    _crossings,
    _diagnosis,
    _filing,
    _keepers,
    _names,
    _roster,
    _search,
    _slots,
    _starts,
    _tags,
    _turns,
    _wait_lists,
    _wakeups,
    _write_lock,
)
from durable_sqlite._checkpointer import SqliteCheckpointer
from durable_sqlite._claims import PassReport
from durable_sqlite._client import ClientHalf
from durable_sqlite._coding import SqliteCodec, Stored
from durable_sqlite._connection import BUSY_TIMEOUT, SqliteConnection, Synchronous
from durable_sqlite._effect import SqliteEffect
from durable_sqlite._guest import SqliteGuest
from durable_sqlite._retention import Retention
from durable_sqlite._scheduler import LEASE, SqliteScheduler
from durable_sqlite._transaction import Tx

_MINUTE = 60.0


@reveals
class SqliteDurable(ClientHalf, Opened):
    """A `Durable[SqliteEffect]` and a `Catalog` that makes each transition in one commit.

    The clauses of `durable_core.contract` hold, with those of `Starter`, `Tags`, `Queues`,
    `WaitList`, `Withdrawals`, `KeptSlots`, `Filer` and `Finisher`.

    `retention` is how long a finished workflow is kept: indefinitely by default. Workers on this
    store delete the older ones, in every queue of the file. [DUR-RETENTION]

    You need only read access to the file for `result`, `status` and the CLI's reading commands.

    On Linux, a commit wakes an idle worker immediately. On other systems, and across containers,
    workers poll the file every 20 to 200 ms.

    `async with` prepares the file and closes it. Both halves must share one
    `SqliteConnection`, since two on one file would be two transactions. Every method may raise
    `sqlite3.Error` for a problem with the file, and `Misconfigured` once it is closed.

    Raises: `Misconfigured` for halves that do not share their connection. [DUR-CO-COMMIT]
    """

    def __init__(
        self,
        checkpointer: SqliteCheckpointer,
        scheduler: SqliteScheduler,
        *,
        retention: timedelta | None = None,
    ) -> None:
        if checkpointer.connection is not scheduler.connection:
            raise Misconfigured(
                f"{checkpointer!r} and {scheduler!r} do not share one SqliteConnection, so no "
                "commit can hold both: pass the same object to both, or compose them with "
                "durable_split.SplitDurable"
            )
        super().__init__(scheduler.queue, checkpointer.coding)
        self._checkpointer, self._scheduler, self._connection = (
            checkpointer,
            scheduler,
            checkpointer.connection,
        )
        self._next_heartbeat: dict[str, float] = {}
        self._has_announced = False
        self._keeper = _keepers.Keeper()
        self._retention = None if retention is None else Retention(self._connection, retention)

    @classmethod
    def at(
        cls,
        path: str | os.PathLike[str],
        *,
        queue: str = "default",
        lease: timedelta = LEASE,
        codec: SqliteCodec | None = None,
        synchronous: Synchronous = "FULL",
        busy_timeout: timedelta = BUSY_TIMEOUT,
        create: bool = True,
        retention: timedelta | None = None,
        foreign_keys: bool = False,
    ) -> Self:
        """Returns a store on the file at a path.

        It takes the options of the connection, the checkpointer, the scheduler and the store.
        """
        check_expanded("queue", queue)
        connection = SqliteConnection(
            path,
            synchronous=synchronous,
            busy_timeout=busy_timeout,
            create=create,
            foreign_keys=foreign_keys,
        )
        return cls(
            SqliteCheckpointer(connection, codec=codec),
            SqliteScheduler(connection, queue=queue, lease=lease),
            retention=retention,
        )

    def in_queue(self, queue: str, /) -> Self:
        """Returns a view for a queue, which shares the store's connection. [QUE-VIEW]"""
        if queue == self._queue:
            return self
        view = copy(self)
        view._scheduler = SqliteScheduler(
            self._connection, queue=queue, lease=self._scheduler.lease
        )
        view._queue = view._scheduler.queue
        view._next_heartbeat = {}
        view._keeper = _keepers.Keeper()
        return view

    def __repr__(self) -> str:
        return f"SqliteDurable({self._connection.path!r}, queue={self._queue!r})"

    async def prepare(self) -> None:
        """Opens the file and creates or verifies the schema: see `SqliteConnection.prepare`."""
        await self._connection.prepare()
        if not self._coding.is_json and not await self.has_seen_custom_codec():
            # Not awaited: the caller may hold the write lock, or may only read the file.
            self._connection.write_later(_codec_note.write)

    async def has_seen_custom_codec(self) -> bool:
        """Returns whether any program has opened the store with a custom codec."""
        return await self._connection.read(_codec_note.exists)

    async def aclose(self) -> None:
        """Finishes pending calls, then closes the file: see `SqliteConnection.aclose`."""
        await self._connection.aclose()

    @property
    def checkpointer(self) -> SqliteCheckpointer:
        """The half that stores records and claims."""
        return self._checkpointer

    @property
    def scheduler(self) -> SqliteScheduler:
        """The half that stores wakeups: the task queue."""
        return self._scheduler

    # --------------------------------------------------------------------------------------- client

    async def _write[*Ts, T](self, work: Callable[[Tx, *Ts], T], *args: *Ts) -> T:
        guarded = _crossings.guarded(self._checkpointer.senders, work)
        return await self._connection.write_for_client(guarded, *args)

    def joined(self, connection: object) -> Client:
        """Returns a client that writes in the application's own open transaction. [DUR-JOINED]

        `connection` is of sqlite3 or aiosqlite, or of Django or SQLAlchemy on one of these, on the
        same file. From the first call to its commit it holds SQLite's only writer, as its own
        writes do: put these calls last. A transaction that reads first has to begin with `BEGIN
        IMMEDIATE`. Workers detect the commit without a notification.

        Raises: `Misconfigured` for a connection to another file, without the schema, or without an
        open transaction. The client's methods raise it too.
        """
        return self._new_guest().joined(connection)

    async def guest(self, /) -> SqliteGuest:
        """Returns the part of the store that runs on the application's connections.

        Clauses: [GST-ANYWHERE]
        """
        self._connection.check()
        return self._new_guest()

    def _new_guest(self) -> SqliteGuest:
        return SqliteGuest(self._connection, self._queue, self._coding)

    async def wait_for_guests(self, workflow: str, /) -> None:
        """Waits for the file's write lock. [GST-DECIDED]"""
        check_workflow(workflow)
        await self._connection.flush()

    def step_turn(self, /) -> AbstractAsyncContextManager[None]:
        """Waits until no other step of an ORM on this store needs the write lock."""
        return self._connection.step_turns().take()

    async def is_locked_by_caller(self, /) -> bool:
        """Returns whether an ORM's transaction in the calling thread or task has the write lock."""
        return await _write_lock.is_locked_by_caller(self._connection.path)

    def nudge(self) -> None:
        """Wakes the calls that wait: in this store and, on Linux, in the others on its file.

        Call it after the commit of a `joined` transaction.
        """
        self._connection.nudge()

    # --------------------------------------------------------------------------------------- worker

    async def begin(
        self, wait: timedelta, budget: timedelta, /, *, limit: int = 1, worker: str = ""
    ) -> Sequence[Turn]:
        """Takes up to `limit` deliveries, claims their workflows and loads them.

        Clauses: [DUR-BEGIN] [DUR-BEGIN-FRESH]
        """
        wait = check_wait(wait)
        check_duration(budget, "budget")
        check_limit(limit)
        worker = storable(worker)
        lease = micros(self._scheduler.lease)
        keeper = self._keeper if wait else None
        request = _turns.BeginRequest(
            self._queue, lease, micros(budget), limit, worker, self._coding, keeper
        )
        try:
            return await self._begin(request, wait)
        except asyncio.CancelledError:
            if keeper is not None and keeper.has_asked:
                keeper.hints.clear()
                self._connection.write_later(_keepers.stop, self._queue, keeper.name)
            raise

    async def _begin(self, request: _turns.BeginRequest, wait: timedelta) -> list[Turn]:
        await self._record_heartbeat(request.worker)
        if self._retention is None:
            return await self._take(request, wait)
        was_open = not self._connection.is_closed
        try:
            return await self._take_between_expiries(self._retention, request, wait)
        except Misconfigured:
            if was_open and self._connection.is_closed:  # closing ends a wait without an error
                return []
            raise

    async def _take_between_expiries(
        self, retention: Retention, request: _turns.BeginRequest, wait: timedelta
    ) -> list[Turn]:
        deadline = time.monotonic() + wait.total_seconds()
        while True:
            until = min(deadline, await retention.expire())
            turns = await self._take(request, timedelta(seconds=max(until - time.monotonic(), 0)))
            if turns or time.monotonic() >= deadline:
                return turns

    async def _take(self, request: _turns.BeginRequest, wait: timedelta) -> list[Turn]:
        least_room = request.limit

        def work(tx: Tx) -> list[Turn] | None:
            nonlocal least_room
            # After the first poll, the file's count of this worker's free slots may be anything
            # from 1 to `limit`. Otherwise two callers with different limits would keep
            # overwriting that count.
            least_room = 1
            return _turns.begin(tx, request)

        def next_due(tx: Tx) -> int | None:
            return _wakeups.next_due(tx, self._queue, request.taker, (least_room, request.limit))

        return await self._connection.wait(
            work, next_due, list[Turn](), wait, self._requeue, queue=self._queue
        )

    async def _record_heartbeat(self, worker: str) -> None:
        """Records the worker's heartbeat, once a minute. [CAT-WORKERS]"""
        now = time.monotonic()
        if worker and now >= self._next_heartbeat.get(worker, 0.0):
            self._next_heartbeat[worker] = now + _MINUTE
            await self._connection.write(_catalog.asked, worker, self._queue)

    def _requeue(self, tx: Tx, turns: list[Turn]) -> None:
        """Requeues the turns of a caller that was cancelled meanwhile."""
        for turn in turns:
            delivery = turn.delivery
            _turns.again(tx, *self._answer(turn), 0, delivery.attempt, delivery.lapses)

    async def renew(self, turn: Turn, /, *, waiting: Sequence[Wait] | None = None) -> Turn | None:
        """Sends a heartbeat for the turn, and returns `None` if its claim is lost.

        Clauses: [DUR-KEEP] [DUR-KEEP-SAID]
        """
        waits = None if waiting is None else _waits(waiting)
        kept = await self._connection.write(
            _turns.renew, *self._answer(turn), micros(self._scheduler.lease), waits
        )
        return turn if kept else None

    async def finish(self, turn: Turn, value: object, /, *, seen: str | None = None) -> Recorded:
        """Ends the workflow with its outcome.

        Raises: `Fenced`, `NotEncodable`, `Unread`. [DUR-FINISH] [DUR-FINISH-UNREAD]
        """
        if seen:
            inbox_number(seen)  # raises if this is not an inbox key
        workflow = turn.holder.workflow
        answer = self._answer(turn)
        stored, loaded = self._coding.encode(workflow, OUTCOME, value)
        other = await self._connection.write(_turns.finish, *answer, stored, seen)
        return self._coding.recorded(workflow, OUTCOME, loaded, other)

    async def finish_with(
        self, turn: Turn, key: str, value: object, outcome: object, /, *, took: timedelta
    ) -> bool:
        """Records a step's result and the outcome in one commit, or does neither.

        Raises: `NotEncodable`. [DUR-WITH] [DUR-WITH-DECLINED] [DUR-WITH-REPEAT]
        """
        workflow = turn.holder.workflow
        check_open_key(workflow, key)
        answer = self._answer(turn)
        step = _turns.LastStep(key, self._encoded(workflow, key, value), micros(took))
        stored = self._encoded(workflow, OUTCOME, outcome)
        return await self._connection.write(_turns.finish_with, *answer, step, stored)

    async def restart(self, turn: Turn, value: object, /, *, after: str | None = None) -> None:
        """Continues the workflow as new, with another input.

        Raises: `Fenced`, `NotEncodable`. [DUR-RESTART] [DUR-RESTART-ONCE]
        """
        last, answer = check_after(after), self._answer(turn)
        stored, _ = self._coding.encode(turn.holder.workflow, INPUT, value)
        life, _ = self._coding.encode(turn.holder.workflow, LIFE, turn.holder.token)
        await self._connection.write(_turns.restart, *answer, stored, life, last)

    def can_file(self, /) -> bool:
        """Returns true, since all workflows are in one file. [FIL-ABLE]"""
        return True

    async def file(
        self,
        holder: Pass,
        records: Mapping[str, object],
        finished: Mapping[str, Mapping[str, object]],
        /,
    ) -> bool:
        """Adds records, and other workflows that have finished.

        Raises: `Fenced`, `NotEncodable`. [FIL-ATOMIC] [FIL-VALID]
        """
        own = filing.encode_records(holder.workflow, records, self._encoded)
        others = filing.encode_finished(holder.workflow, finished, self._encoded)
        return await self._connection.write(_filing.file, holder, own, others)

    async def file_and_restart(
        self,
        turn: Turn,
        value: object,
        records: Mapping[str, object],
        finished: Mapping[str, Mapping[str, object]],
        due: datetime | None,
        /,
        *,
        after: str | None = None,
        waiting: Sequence[Wait] = (),
    ) -> bool:
        """Restarts the workflow, adds records as `file` does, and suspends the new iteration.

        Raises: `Fenced`, `NotEncodable`. [FIL-RESTART]
        """
        workflow, answer = turn.holder.workflow, self._answer(turn)
        first = {
            INPUT: self._encoded(workflow, INPUT, value),
            LIFE: self._encoded(workflow, LIFE, turn.holder.token),
            **filing.encode_records(workflow, records, self._encoded, allow_empty=True),
        }
        others = filing.encode_finished(workflow, finished, self._encoded)
        at = None if due is None else micros_at(check_moment(due, "due"))
        restart = _filing.Restart(first, check_after(after), at, _pass_report(None, "", waiting))
        return await self._connection.write(_filing.file_and_restart, *answer, restart, others)

    def _encoded(self, workflow: str, key: str, value: object) -> Stored:
        return self._coding.encode(workflow, key, value)[0]

    def prefer(self, turn: Turn, period: timedelta, /) -> None:
        """Asks for the next wakeup of a cached workflow. [AFF-FIRST]"""
        check_duration(period, "period")
        self._keeper.prefer(turn.holder, micros(period))

    async def pause(
        self,
        turn: Turn,
        due: datetime | None,
        /,
        *,
        waiting: Sequence[Wait] = (),
        reason: str | None = None,
        trace: str = "",
    ) -> None:
        """Ends the pass while the workflow waits. [DUR-PAUSE] [DUR-PAUSE-SAID] [DUR-TURN-FENCED]"""
        at = None if due is None else micros_at(check_moment(due, "due"))
        hint = self._keeper.hints.pop(turn.holder, None) if self._keeper.hints else None
        await self._connection.write(
            _turns.pause, *self._answer(turn), at, _pass_report(reason, trace, waiting), hint
        )

    async def fail(
        self,
        turn: Turn,
        reason: str,
        again_in: timedelta | None,
        /,
        *,
        trace: str = "",
        attempt: int | None = None,
    ) -> None:
        """Ends the pass as a failed attempt, to be retried or to fail permanently.

        Clauses: [DUR-FAIL] [DUR-FAIL-SAID] [DUR-TURN-FENCED]
        """
        answer, report = self._answer(turn), _pass_report(reason, trace)._replace(waiting=None)
        if again_in is None:
            await self._connection.write(_turns.give_up, *answer, storable(reason), report)
        else:
            check_duration(again_in, "again_in")
            attempt = turn.delivery.attempt + 1 if attempt is None else attempt
            check_count(attempt, 0)
            await self._connection.write(
                _turns.again, *answer, micros(again_in), attempt, 0, report
            )

    async def hand_back(self, turn: Turn, again_in: timedelta, /) -> None:
        """Requeues the workflow after `again_in`, without counting an attempt.

        Clauses: [DUR-HAND-BACK] [DUR-TURN-FENCED]
        """
        delay, delivery = micros(check_wait(again_in, "again_in")), turn.delivery
        await self._connection.write(
            _turns.again, *self._answer(turn), delay, delivery.attempt, delivery.lapses
        )

    async def put_back(self, turn: Turn, /) -> None:
        """Requeues a turn that has not run, at its position. [QUE-PUT-BACK]"""
        await self._connection.write(_turns.put_back, *self._answer(turn), turn.delivery)

    def _answer(self, turn: Turn) -> tuple[str, Pass, str, int]:
        check_workflow(turn.holder.workflow)
        check_workflow(turn.delivery.workflow)
        return self._queue, turn.holder, turn.delivery.workflow, receipt_number(turn.delivery)

    # -------------------------------------------------------------------------------------- results

    async def result(self, workflow: str, /) -> Finished[object] | Failed | None:
        """Returns how the workflow ended, or `None`. Raises: `NotParsed`. [DUR-RESULT]"""
        check_workflow(workflow)
        watchers = self._connection.watchers()
        events = watchers.events
        ended = await self._connection.look_up(_turns.results, workflow)
        if ended is None:
            watchers.saw_no_result(workflow, events)
            return None
        outcome, reason = ended
        if outcome is None:
            return Failed(reason or "")
        return Finished(self._coding.decode(workflow, OUTCOME, outcome))

    async def watch(self, workflow: str, wait: timedelta, /) -> None:
        """Returns when the workflow has a result, or after `wait`. [DUR-RESULT]"""
        check_workflow(workflow)
        await self._connection.watchers().result(workflow, check_wait(wait).total_seconds())

    async def describe(self, /) -> Description:
        """Returns the store's product and current guarantees. [DUR-DESCRIBE]"""
        return await self._connection.describe()

    async def diagnose(self) -> Sequence[tuple[Literal["good", "warning", "bad", "unknown"], str]]:
        """Checks the version of SQLite, the file and its disk, for `durable doctor`.

        Returns:
            A verdict and a message for each check. The message of a fault includes the remedy.
        """
        return await self._connection.read(_diagnosis.diagnose, self._connection.path)

    # -------------------------------------------------------------------------------------- catalog

    async def workflows(
        self,
        /,
        *,
        prefix: str = "",
        state: State | None = None,
        after: str | None = None,
        limit: int = 100,
        tags: Mapping[str, str] | None = None,
        contains: str = "",
    ) -> Sequence[Listed]:
        """Returns a page of workflows in the order of their ids, by code point; of every queue.

        Clauses: [CAT-LIST] [TAG-FIND] [TAG-CONTAINS]
        """
        check_search(tags, contains)
        check_limit(limit)
        if state is not None and state not in _catalog.STATES:
            raise ValueError(f"state must be one of {', '.join(_catalog.STATES)}, not {state!r}")
        filters = _search.Filters(prefix, state, dict(tags or {}), contains)
        # This is the form of the query that `status` makes.
        is_short = limit == 1 and state is None and not (tags or contains)
        return await self._connection.read(
            _search.workflows, self._queue, filters, after, limit, is_short=is_short
        )

    async def newest(
        self,
        prefix: str,
        tags: Mapping[str, str],
        before: tuple[datetime, str] | None,
        limit: int,
        /,
    ) -> Sequence[tuple[datetime, str]]:
        """Implements `StartOrder.newest`. [CAT-NEWEST] [CAT-NEWEST-FILTER] [CAT-NEWEST-PAGE]"""
        return await self.checkpointer.newest(prefix, tags, before, limit)

    async def queue_workflows(
        self, /, *, prefix: str = "", after: str | None = None, limit: int = 100
    ) -> Sequence[Listed]:
        """Returns a page of the unfinished workflows of the store's queue. [QUE-WORKFLOWS]"""
        check_limit(limit)
        return await self._connection.read(_search.of_queue, self._queue, prefix, after, limit)

    async def workflows_by_name(
        self,
        /,
        *,
        name: str | None = None,
        queue: str | None = None,
        state: State | None = None,
        after: str | None = None,
        limit: int = 100,
    ) -> Sequence[Listed]:
        """Returns a page of the workflows of a name, queue and state. [CAT-NAMED]"""
        wanted = NameFilter(name, queue, state, limit)
        return await self._connection.read(_search.by_name, self._queue, wanted, after, limit)

    async def counts_by_name(self, /) -> Sequence[NameSeen]:
        """Counts the workflows that have a wakeup, by name, queue and state. [CAT-NAMES]"""
        return await self._connection.read(_names.counts, self._queue)

    async def announce(
        self, worker: str, concurrency: int, names: Sequence[str] | None, keep: timedelta, /
    ) -> None:
        """Stores the profile of a worker of the store's queue. [CAT-ANNOUNCE]"""
        check_limit(concurrency, "concurrency")
        profile = storable(worker), self._queue, concurrency, storable_names(names)
        announce = _roster.announce if self._has_announced else _roster.announce_first
        await self._connection.write(announce, *profile, micros(check_wait(keep, "keep")))
        self._has_announced = True

    async def roster(self, /) -> Sequence[WorkerProfile]:
        """Returns the profiles that workers have announced lately. [CAT-ROSTER]"""
        return await self._connection.read(_roster.profiles)

    async def counts(self, /) -> Mapping[State, int]:
        """Returns how many workflows are in each state, in every queue. [CAT-COUNTS]"""
        return await self._connection.read(_catalog.counts)

    async def recent(
        self, /, *, before: tuple[datetime, str] | None = None, limit: int = 100
    ) -> Sequence[Listed]:
        """Returns the workflows whose last pass began or ended latest, newest first.

        Clauses: [CAT-RECENT]
        """
        check_limit(limit)
        place = (
            _catalog.LATEST
            if before is None
            else (micros_at(check_moment(before[0], "before")), before[1])
        )
        return await self._connection.read(_catalog.recent, self._queue, place, limit)

    async def due(self, before: datetime, /, *, limit: int = 100) -> Sequence[Listed]:
        """Returns the workflows that have been due since an instant or longer, in every queue.

        Clauses: [CAT-DUE]
        """
        check_limit(limit)
        return await self._connection.read(
            _catalog.due, self._queue, micros_at(check_moment(before, "before")), limit
        )

    async def ended(self, since: datetime, /) -> Sequence[Minute]:
        """Returns how many workflows ended, per minute. [CAT-ENDED]"""
        return await self._connection.read(_catalog.ended, micros_at(check_moment(since, "since")))

    async def workers(self, /) -> Sequence[WorkerSeen]:
        """Returns the workers that hold a workflow or polled recently, in every queue.

        Clauses: [CAT-WORKERS]
        """
        return await self._connection.read(_catalog.workers)

    async def failure(self, workflow: str, /) -> Failure | None:
        """Returns the last failure of a workflow that is retrying or failed, or `None`.

        Clauses: [DUR-PAUSE-SAID] [DUR-FAIL-SAID]
        """
        check_workflow(workflow)
        return await self._connection.read(_catalog.failure, workflow)

    async def sweep(self, finished_before: datetime, /) -> int:
        """Purges workflows that finished before an instant of the store's clock.

        One commit deletes a few hundred.

        Clauses: [CAT-SWEEP]
        """
        before = micros_at(check_moment(finished_before, "finished_before"))
        count, place = 0, _catalog.START
        while place is not None:
            swept, place = await self._connection.write_for_client(_catalog.sweep, before, place)
            count += swept
        after: _slots.Cursor | None = _slots.BEFORE_ALL
        while after is not None:
            after = await self._connection.write_for_client(_slots.sweep, after)
        return count

    # ------------------------------------------------------------------------------ tags and queues

    async def tag(self, holder: Pass, tags: Mapping[str, str | None], /) -> None:
        """Sets tags, and removes those whose value is `None`. Raises: `Fenced`. [TAG-SET]"""
        check_workflow(holder.workflow)
        check_tags(holder.workflow, tags, removing=True)
        await self._connection.write(_tags.tag, holder, dict(tags))

    async def prioritize(self, workflow: str, ahead: timedelta, /) -> None:
        """Replaces the priority of a workflow. [STA-PRIORITIZE]"""
        check_workflow(workflow)
        check_ahead(ahead)
        await self._connection.write_unfenced(_starts.prioritize, workflow, micros(ahead))

    async def tags_of(self, workflow: str, /) -> Mapping[str, str]:
        """Returns the tags of a workflow. [TAG-KEPT]"""
        check_workflow(workflow)
        return await self._connection.read(_tags.tags_of, workflow, is_short=True)

    async def acquire(
        self, holder: Pass, slots: Sequence[Slot], patience: timedelta, /
    ) -> Standing | None:
        """Takes the slots, or joins the wait list. Raises: `Fenced`. [LIM-SLOTS] [LIM-ORDER]"""
        check_slots(holder.workflow, slots, patience)
        queue = self._scheduler.queue
        return await self._connection.write(
            _wait_lists.acquire, holder, queue, slots, micros(patience)
        )

    async def vacate(self, holder: Pass, slots: Sequence[Slot], patience: timedelta, /) -> None:
        """Releases the slots, and wakes the next waiters. [LIM-WAKE]"""
        check_slots(holder.workflow, slots, patience)
        await self._connection.write(_wait_lists.vacate, holder, slots, micros(patience))

    async def withdraw(self, workflow: str, name: str, /) -> None:
        """Removes a workflow from a wait list. [LIM-WITHDRAW]"""
        check_withdrawal(workflow, name)
        await self._connection.write_unfenced(_wait_lists.withdraw, workflow, name)

    async def kept(self, name: str, workflow: str = "", /) -> Sequence[KeptSlot]:
        """Returns the slots that were taken with `keep`. [PLC-KEPT]"""
        return await self._checkpointer.kept(name, workflow)

    async def drop(self, name: str, slot: KeptSlot, /) -> None:
        """Ends a slot that was taken with `keep`. [PLC-DROP]"""
        await self._checkpointer.drop(name, slot)

    async def limits(self, /, *, limit: int = 100) -> Sequence[LimitSeen]:
        """Returns who holds slots and who waits, by name. [LIM-LIST]"""
        check_limit(limit)
        return await self._connection.read(_wait_lists.limits, limit)

    async def queues(self, /) -> Sequence[QueueSeen]:
        """Returns the queues of the file in the order of their names. [QUE-LIST]"""
        return await self._connection.read(_catalog.queues)

    async def pause_queue(self, queue: str, /) -> None:
        """Stops delivering the workflows of a queue. [QUE-PAUSE]"""
        queue = checked_queue(queue)
        await self._connection.write_for_client(_catalog.pause_queue, queue)

    async def resume_queue(self, queue: str, /) -> None:
        """Resumes delivering the workflows of a queue. [QUE-RESUME]"""
        queue = checked_queue(queue)
        await self._connection.write_for_client(_catalog.resume_queue, queue)


_: type[Durable[SqliteEffect]] = SqliteDurable
_catalog_too: type[Catalog] = SqliteDurable
_starter_too: type[Starter] = SqliteDurable
_kept_slots_too: type[KeptSlots] = SqliteDurable
_tags_too: type[Tags] = SqliteDurable
_queues_too: type[Queues] = SqliteDurable
_name_catalog_too: type[NameCatalog] = SqliteDurable
_roster_too: type[Roster] = SqliteDurable
_queue_catalog_too: type[QueueCatalog] = SqliteDurable


def _pass_report(reason: str | None, trace: str, waiting: Sequence[Wait] = ()) -> PassReport:
    """Returns what a pass reports when it ends, as the file stores it."""
    return PassReport(
        _waits(waiting), None if reason is None else storable(reason), storable(trace) or None
    )


def _waits(waiting: Sequence[Wait]) -> str:
    waits = [
        (wait.kind, wait.key, None if wait.due is None else wait.due.isoformat(), wait.type)
        for wait in waiting
    ]
    return json.dumps(waits) if waits else ""


_prioritizer_too: type[Prioritizer] = SqliteDurable
