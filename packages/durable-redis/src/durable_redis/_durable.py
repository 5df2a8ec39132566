"""Records and wakeups of workflows in one Redis, with one script for every transition."""

import math
import time
from collections.abc import Mapping, Sequence
from copy import copy
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Protocol, Self

from durable_core.backend.format1 import accepts_former_name
from durable_core.backend.loop_guard import Opened
from durable_core.backend.microseconds import micros, micros_at
from durable_core.backend.settings import check_expanded, check_switch
from durable_core.contract import (
    Catalog,
    Delivery,
    Description,
    Durable,
    Entry,
    Failed,
    Finished,
    KeptSlot,
    KeptSlots,
    Listed,
    Pass,
    Prioritizer,
    Recorded,
    Start,
    Starter,
    Turn,
    Wait,
)
from durable_core.errors import Fenced, ReservedKey, Unread
from durable_core.history.sealing import reveals
from durable_core.keys import (
    INBOX,
    INPUT,
    LIFE,
    OUTCOME,
    check_ahead,
    check_count,
    check_duration,
    check_limit,
    check_moment,
    check_once,
    check_open_key,
    check_wait,
    check_workflow,
    first_life,
    inbox_number,
    is_for_engine,
    storable,
)
from durable_redis import _codec_note, _crossings, _filing, _footing
from durable_redis._capacity import LargeValue
from durable_redis._catalog import RedisCatalog
from durable_redis._checkpointer import RedisCheckpointer, entry, message_id
from durable_redis._coding import RedisCodec, RedisCoding, decoded, moment, number, parts, text
from durable_redis._connection import Argument, Reply
from durable_redis._describe import check_layout, describe, prepare
from durable_redis._diagnosis import Finding, diagnose
from durable_redis._effect import LuaEffect
from durable_redis._footing import FENCED, LOST
from durable_redis._keeper import Keeper
from durable_redis._limit_cleaner import LimitCleaner
from durable_redis._listed import check_asked, encode_report, listed
from durable_redis._queues import RedisQueues
from durable_redis._risks import RiskCheck
from durable_redis._roster import RedisRoster
from durable_redis._scheduler import LEASE, RedisScheduler, receipt_of, seconds_of
from durable_redis._schema import Layout
from durable_redis._server import Client, Server, nonce, together
from durable_redis._starts import EncodedStart, batches, encoded_start
from durable_redis._tasks import close_all
from durable_redis._wait_lists import RedisWaitLists
from durable_redis._watchers import Watchers

# A worker reports at most so many free slots, because Lua counts with floats.
_MOST_ROOM = 1_000_000
_UNREAD = -2  # a refusal of `finish.lua`
_TAKEN = 0  # the reply of a script of `Filer` that has changed nothing
_MOST_TURNS = 100  # turns that one script takes at most
# How many turns the other partitions may give before a partition gives its first. This bounds how
# far workflows run out of order. [SCH-NEXT-OLDEST]
_MOST_LATE = 256
_FORGETTING = 30.0  # seconds between two purges of expired workflows, at most
_HEARTBEAT_INTERVAL = 30.0  # seconds between two heartbeats of a polling worker [CAT-WORKERS]


class Closable(Protocol):
    """A client that a store closes when it is closed itself."""

    async def aclose(self) -> None:
        """Closes the client."""
        ...


@reveals
class RedisDurable(Opened, RedisCatalog, RedisQueues, RedisRoster, RedisWaitLists):
    """A `Durable[LuaEffect]` that makes each transition in one script.

    It is also a `Catalog`, `Starter`, `Tags`, `Queues`, `WaitList` and `Withdrawals`. The clauses
    of `durable_core.contract` hold. `async with` prepares it. The client belongs to the application
    and stays open, unless `open` created it.

    The store also opens its own connections, with the client's settings. On each node, allow for
    two, one more with `replicas` or `flushed`, and up to three for each partition. The first
    hundred stream subscribers need one each. To find the primary, one more goes to each cluster
    node, and two go to each sentinel.

    Keys begin with `{durable}`, or with partitions `{durable:0}`, `{durable:1}` and so on. The
    server must let a script use undeclared keys in the slot of its declared ones, as Redis and
    Valkey do.

    Args:
        partitions: Over how many hash tags the workflows are spread, each with its own queue. With
            one, everything is in one hash slot, and the `LuaEffect` steps of all workflows can use
            the same keys. On a cluster, more partitions use more nodes. The number is stored when
            the store is first prepared, and another number is refused.
        retention: How long a finished workflow is kept: indefinitely by default.
        replicas: A write returns when this many replicas have it, or raises redis-py's
            `TimeoutError` after at most a second. A failover then loses less, but can still lose
            writes. Give each primary one replica more, because a failover promotes one.
        flushed: A write waits until it is on the disks of the server and of those replicas
            (`WAITAOF`, Redis 7.2 or later). With `appendfsync everysec` that takes a second.
            Valkey, and Redis 7.4 before 7.4.7, may not wait: give them `appendfsync always`.
        evictions: Set the environment variable `DURABLE_ACCEPT=evictions` instead.

    Raises:
        Misconfigured: The client is a cluster's, and `partitions` is missing.
    """

    def __init__(
        self,
        client: Client,
        *,
        namespace: str = "durable",
        partitions: int | None = None,
        queue: str = "default",
        lease: timedelta = LEASE,
        codec: RedisCodec | None = None,
        retention: timedelta | None = None,
        scheduler: type[RedisScheduler] = RedisScheduler,
        replicas: int = 0,
        flushed: bool = False,
        evictions: bool = False,
    ) -> None:
        if retention is not None:
            check_duration(retention, "retention")
        check_duration(lease, "lease")
        check_switch("evictions", evictions)
        check_expanded("namespace", namespace)
        check_expanded("queue", queue)
        # A write that waits for longer than a part of the lease could cost the pass its claim.
        self._server = Server(
            client, replicas, flushed=flushed, longest_wait=min(1.0, lease.total_seconds() / 4)
        )
        has_stream = scheduler._has_stream  # pyright: ignore[reportPrivateUsage]
        self._layout = Layout(client, namespace, partitions, queue, stream=has_stream)
        super().__init__(self._server, self._layout, retention)
        self._coding = RedisCoding(codec)
        risks = RiskCheck(
            self._server,
            self._layout,
            has_retention=retention is not None,
            accepts_evictions=evictions,
        )
        self._checkpointer = RedisCheckpointer.within(
            self._server, self._layout, self._coding, risks
        )
        self._crossings = _crossings.Crossings(self._server, self._checkpointer.footings)
        self._scheduler = scheduler.within(self._server, self._layout, lease)
        self._keeper = Keeper(self._server, self._layout, self._scheduler.bell.name)
        self._limit_cleaner = LimitCleaner(self._server, self._layout)
        self._owned = list[Closable]()
        self._watchers = [
            Watchers(self._server, self._layout, partition, self._read_result)
            for partition in range(self._layout.partitions)
        ]
        self._next_forgetting = 0.0  # when the next purge is due, in monotonic time
        self._last_heartbeat = "", 0.0  # the worker's name, and the monotonic time
        self._views: dict[str, Self] = {}  # by queue; a store and its views have the same dict
        self._is_queue_unchecked = False

    def in_queue(self, queue: str, /) -> Self:
        """Returns a view for a queue, which shares the store's connections. [QUE-VIEW]"""
        self._views.setdefault(self._layout.queue, self)
        if queue not in self._views:
            self._views[queue] = self._new_view(queue)
        return self._views[queue]

    def _new_view(self, queue: str) -> Self:
        server, own = self._server, self._layout
        layout = Layout(server.client, own.namespace, own.partitions, queue, stream=own.stream)
        view = copy(self)
        RedisCatalog.__init__(view, server, layout, self._retention)
        view._checkpointer = self._checkpointer._with_layout(layout)  # pyright: ignore[reportPrivateUsage]
        view._scheduler = self._scheduler.within(server, layout, self._scheduler.lease)
        view._scheduler.bell.share(self._scheduler.bell)
        view._keeper = Keeper(server, layout, view._scheduler.bell.name)
        view._next_forgetting = 0.0
        view._last_heartbeat = "", 0.0
        view._is_queue_unchecked = True
        return view

    def __repr__(self) -> str:
        return f"RedisDurable({self._layout!r})"

    async def prepare(self) -> None:
        """Connects, and migrates data of format 1.

        It refuses a server that cannot keep the contract, and a namespace with another layout.

        Raises: `Misconfigured`, `SchemaMismatch`.
        """
        await prepare(self._server, self._layout)
        if not self._coding.is_json:
            await _codec_note.write(self._server, self._layout)

    async def has_seen_custom_codec(self) -> bool:
        """Returns whether any program has opened the store with a custom codec."""
        return await _codec_note.exists(self._server, self._layout)

    async def aclose(self) -> None:
        """Stops listening, and ends the calls in flight."""
        self._keeper.cancel_timer()
        for view in self._views.values():
            view._keeper.cancel_timer()
        of_clients = [client.aclose for client in self._owned]
        await close_all(self._close_views, self._scheduler.aclose, *of_clients)

    async def _close_views(self) -> None:
        await together([view._scheduler.bell.aclose() for view in self._views.values()])

    def owns(self, *clients: Closable) -> None:
        """Makes the store close these clients with itself, because `open` created them."""
        self._owned += clients

    @property
    def checkpointer(self) -> RedisCheckpointer:
        """The half that stores records and claims."""
        return self._checkpointer

    @property
    def scheduler(self) -> RedisScheduler:
        """The half that stores wakeups: the task queue."""
        return self._scheduler

    def hash_key(self, name: str, workflow: str | None = None) -> str:
        """Returns a key for application data that the workflow's `LuaEffect` steps can use.

        All workflows of a partition share the key. For a key that belongs to one workflow alone,
        use `f"{store.checkpointer.hash_key(workflow)}:ledger"`.

        Raises: `Misconfigured` with several partitions, when no workflow is named.
        """
        return self._layout.hash_key(name, workflow)

    # --------------------------------------------------------------------------------------- client

    async def arrive(
        self,
        workflow: str,
        key: str,
        value: object,
        /,
        *,
        asked: bool = False,
        ahead: timedelta = timedelta(0),
    ) -> Recorded:
        """Records a value and lets the workflow run.

        Clauses: [DUR-ARRIVE] [DUR-ARRIVE-ASKED] [DUR-ARRIVE-ENGINE] [DUR-ARRIVE-AHEAD]

        Raises: `ReservedKey`, `NotEncodable`, `EffectTorn`, `NotAsked`.
        """
        try:
            check_open_key(workflow, key, allow_input=True)
        except ReservedKey:
            if not await accepts_former_name(self, workflow, key):
                raise
        check_ahead(ahead)
        mine = self._coding.encode(workflow, key, value)
        needs = "" if not asked else "known" if is_for_engine(key) else "waited for"
        reply = await self._run("arrive", workflow, key, mine.marked, micros(ahead), needs)
        check_asked(workflow, key, reply)
        return self._coding.recorded(workflow, key, mine, reply)

    async def deliver(
        self, workflow: str, value: object, /, *, once: str | None = None, asked: bool = False
    ) -> Entry[object]:
        """Adds a message and lets the workflow run.

        Raises: `NotEncodable`, `NotAsked`. [DUR-DELIVER] [DUR-DELIVER-ASKED]
        """
        check_workflow(workflow)
        check_once(once)
        mine = self._coding.encode(workflow, INBOX, value).marked
        reply = await self._run("deliver", workflow, mine, message_id(once), "1" if asked else "")
        check_asked(workflow, None, reply)
        return entry(self._coding, workflow, reply)

    async def start_many(self, starts: Sequence[Start], /) -> Sequence[Recorded]:
        """Starts workflows, and returns the stored input of each.

        Clauses: [STA-ATOMIC] [STA-ONCE] [STA-QUEUE] [STA-DELAY] [STA-AHEAD]

        Raises: `NotEncodable`.
        """
        self._server.check_home()
        encoded = [encoded_start(self._coding, start) for start in starts]
        if len(encoded) == 1:
            return [await self._start(encoded[0])]
        for start in encoded:
            if any(isinstance(argument, LargeValue) for argument in start.arguments):
                await self._server.check_size(self._layout.of(start.workflow)[0], start.arguments)
        # A pass is the caller, which other tasks would not know. So start the workflows one by one,
        # in this task.
        if self._crossings.sender():
            return [await self._start(start) for start in encoded]
        inputs = list[Recorded]()
        for batch in batches(encoded):
            inputs += await together([self._start(start) for start in batch])
        return inputs

    async def _start(self, start: EncodedStart) -> Recorded:
        reply = await self._run("start", start.workflow, *start.arguments)
        return self._coding.recorded(start.workflow, INPUT, start.input, reply)

    async def start_if_new(self, start: Start, /) -> bool:
        """Starts a workflow unless it has an input, and returns whether it had none."""
        self._server.check_home()
        encoded = encoded_start(self._coding, start)
        return await self._run("start", start.workflow, *encoded.arguments) == 0

    async def deliver_or_start(
        self, start: Start, message: object, /, *, once: str | None = None
    ) -> Entry[object]:
        """Adds a message, and starts the workflow unless it is running.

        Raises: `NotEncodable`, `NotAsked`. [STA-DELIVER] [STA-AGAIN] [STA-REPEAT]
        """
        workflow, _, options = encoded_start(self._coding, start)
        check_once(once)
        sent = self._coding.encode(workflow, INBOX, message).marked, message_id(once)
        life = self._coding.encode(workflow, LIFE, first_life(once)).marked
        next_life: tuple[Argument, ...] = ()
        while True:
            reply = await self._run("deliver_or_start", workflow, *options, *sent, life, *next_life)
            if reply is None or parts(reply)[0] != -2:
                check_asked(workflow, None, reply)
                return entry(self._coding, workflow, reply)
            _, last, clock = parts(reply)
            token = max(number(last or 0) + 1, number(clock))
            next_life = text(last), str(token), self._coding.encode(workflow, LIFE, token).marked

    async def delete(self, workflow: str, /) -> int:
        """Deletes the workflow in any state, and returns how many records it had.

        Clauses: [DUR-DELETE]
        """
        count = number(await self._run("delete", workflow, nonce()))
        await self._withdraw_everywhere(workflow)
        return count

    async def revive(self, workflow: str, /) -> bool:
        """Makes a failed workflow due in its own queue, and returns whether it had failed.

        Clauses: [DUR-REVIVE]
        """
        return await self._run("revive", workflow, nonce()) == 1

    async def prioritize(self, workflow: str, ahead: timedelta, /) -> None:
        """Replaces the priority of a workflow. [STA-PRIORITIZE]"""
        check_ahead(ahead)
        await self._run("prioritize", workflow, micros(ahead))

    async def locate(self, workflow: str, /) -> Listed | None:
        """Returns one workflow as its own queue shows it, or `None`. [CAT-QUEUE]"""
        now, one, queue = parts(await self._run("locate", workflow))
        found = listed(moment(now), parts(one))
        return None if found is None else replace(found, other_queue=text(queue))

    # --------------------------------------------------------------------------------------- worker

    async def begin(
        self, wait: timedelta, budget: timedelta, /, *, limit: int = 1, worker: str = ""
    ) -> Sequence[Turn]:
        """Takes up to `limit` deliveries, claims their workflows and loads them.

        Clauses: [DUR-BEGIN] [DUR-BEGIN-FRESH] [DUR-BEGIN-REPEAT]

        With several partitions one call takes from one of them, the next from the one after it.
        """
        seconds = check_wait(wait).total_seconds()
        check_duration(budget, "budget")
        check_limit(limit)
        if self._is_queue_unchecked:
            await check_layout(self._server, self._layout)
            self._is_queue_unchecked = False
        share = max(_MOST_LATE // self._layout.partitions, 1)
        arguments = micros(self._scheduler.lease), micros(budget), min(limit, _MOST_TURNS, share)

        async def poll(partition: int) -> tuple[list[Turn] | None, float | None]:
            self._forget_expired()
            self._limit_cleaner.start_if_due(partition)
            taking = self._begin(
                partition, storable(worker), *arguments, room=limit, waits=bool(seconds)
            )
            return await self._server.granted(taking, self._requeue)

        self._scheduler.partitions.forget(self._keeper.outdated(limit))
        search = self._scheduler.partitions.first(poll, seconds, list[Turn]())
        return await (self._keeper.wait_for(search, limit) if seconds else search)

    async def _begin(
        self, partition: int, worker: str, *arguments: Argument, room: int, waits: bool
    ) -> tuple[list[Turn] | None, float | None]:
        keys, now, is_heartbeat = self._layout.of_partition(partition), time.monotonic(), ""
        if worker and (
            self._last_heartbeat[0] != worker or now - self._last_heartbeat[1] > _HEARTBEAT_INTERVAL
        ):
            self._last_heartbeat, is_heartbeat = (worker, now), "1"
        taker = self._keeper.name if waits else ""
        full_at = min(room, _MOST_ROOM) if waits and partition in self._keeper.partitions else ""
        if full_at:
            self._keeper.note_room(partition, room)
        arguments = *arguments, worker, is_heartbeat, taker, full_at
        while True:
            again, more, *turns = parts(await self._server.run("begin", keys, nonce(), *arguments))
            self._keeper.note_next_poll(partition, seconds_of(again))
            if turns:
                return [self._turn(parts(turn), worker) for turn in turns], seconds_of(again)
            # With `more`, the first wakeups could not run and were moved away, so poll again.
            # [DUR-BEGIN-ALL]
            if more == 0:
                return None, seconds_of(again)

    def _turn(self, turn: Sequence[Reply], worker: str) -> Turn:
        workflow, receipt, attempt, lapses, due, token, at, records, *is_repeat = turn
        name = text(workflow)
        holder = Pass(name, number(token), moment(at), worker)
        self._checkpointer.footings.begin(holder)
        # This reply is for a retried call, and may have records that were written after the claim.
        # Those must be checked for loss separately.
        if is_repeat:
            _footing.note_loaded(self._checkpointer.footings.of(holder), records)
        return Turn(
            holder,
            Delivery(name, text(receipt), number(attempt), number(lapses), moment(due)),
            None if records is None else decoded(self._coding, name, records),
        )

    async def _requeue(self, begun: tuple[list[Turn] | None, float | None]) -> None:
        """Requeues the turns of a caller that was cancelled meanwhile."""
        for turn in begun[0] or ():
            await self.hand_back(turn, timedelta(0))

    async def renew(self, turn: Turn, /, *, waiting: Sequence[Wait] | None = None) -> Turn | None:
        """Sends a heartbeat for the turn, and returns `None` if its claim is lost.

        Clauses: [DUR-KEEP] [DUR-KEEP-SAID]
        """
        waits = "" if waiting is None else encode_report(None, waiting) or "-"
        try:
            reply = await self._run_checked(
                "renew_turn", turn, micros(self._scheduler.lease), waits
            )
        except Fenced:
            return None
        return turn if reply == 1 else None

    async def finish(self, turn: Turn, value: object, /, *, seen: str | None = None) -> Recorded:
        """Ends the workflow with its outcome.

        Raises: `Fenced`, `NotEncodable`, `Unread`. [DUR-FINISH] [DUR-FINISH-UNREAD]
        """
        workflow = turn.holder.workflow
        check_workflow(workflow)
        mine = self._coding.encode(workflow, OUTCOME, value)
        last_seen = "" if seen is None else inbox_number(seen) if seen else 0
        reply = await self._run_checked("finish", turn, mine.marked, last_seen, self._time_to_live)
        if reply == _UNREAD:  # the turn has not ended
            raise Unread(workflow)
        self._checkpointer.footings.end(turn.holder)
        if reply == FENCED:
            raise Fenced(workflow, turn.holder.token, OUTCOME)
        self._watchers_of(workflow).notify(workflow, has_finished=True)
        return self._coding.recorded(workflow, OUTCOME, mine, reply)

    async def finish_with(
        self, turn: Turn, key: str, value: object, outcome: object, /, *, took: timedelta
    ) -> bool:
        """Records a step's result and the outcome in one commit, or does neither.

        Raises: `NotEncodable`. [DUR-WITH] [DUR-WITH-DECLINED] [DUR-WITH-REPEAT]
        """
        workflow = turn.holder.workflow
        check_open_key(workflow, key)
        step = key, self._coding.encode(workflow, key, value).marked, micros(took)
        marked = self._coding.encode(workflow, OUTCOME, outcome).marked
        marks = _footing.encoded(self._checkpointer.footings.of(turn.holder).marks)
        if not await self._run_for("finish_with", turn, *step, marked, self._time_to_live, marks):
            return False
        self._checkpointer.footings.end(turn.holder)
        self._watchers_of(workflow).notify(workflow, has_finished=True)
        return True

    async def restart(self, turn: Turn, value: object, /, *, after: str | None = None) -> None:
        """Ends the pass, and continues the workflow as new.

        Raises: `Fenced`, `NotEncodable`. [DUR-RESTART] [DUR-RESTART-ONCE]
        """
        _check_turn(turn)
        await self._checkpointer.begin_anew(turn.holder, value, after, receipt_of(turn.delivery))

    def can_file(self, /) -> bool:
        """Returns whether the store has one partition, so that a script reaches all. [FIL-ABLE]"""
        return self._layout.partitions == 1

    async def file(
        self,
        holder: Pass,
        records: Mapping[str, object],
        finished: Mapping[str, Mapping[str, object]],
        /,
    ) -> bool:
        """Adds records, and other workflows that have finished.

        Raises: `Fenced`, `NotEncodable`. [FIL-ATOMIC]
        """
        batch = _filing.of_file(self._coding, holder, records, finished)
        if not self.can_file():
            return False
        footing = self._checkpointer.footings.of(holder)
        named = tuple(footing.marks)
        arguments = str(holder.token), self._time_to_live, *batch, _footing.encoded(named)
        reply = await self._run("file", holder.workflow, *arguments)
        if reply == LOST:
            raise footing.lost()
        if is_filed := self._note_filed(holder, finished, reply):
            footing.wrote(list(records)[-1], named, text(reply))
        return is_filed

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
        batch = _filing.of_restart(self._coding, turn.holder, value, records, finished)
        read = inbox_number(after) if after else 0
        at = "" if due is None else micros_at(check_moment(due, "due"))
        if not self.can_file():
            return False
        end = read, at, encode_report(None, waiting), self._time_to_live
        script = "file_and_restart" if finished else "restart_and_pause"
        reply = await self._run_checked(script, turn, *end, *batch)
        if is_filed := self._note_filed(turn.holder, finished, reply):
            self._checkpointer.footings.end(turn.holder)
        return is_filed

    def _note_filed(self, holder: Pass, finished: Mapping[str, object], reply: Reply) -> bool:
        """Returns whether a script of `Filer` has written. If so, it wakes those who await results.

        Raises: `Fenced`.
        """
        if reply == FENCED:
            raise Fenced(holder.workflow, holder.token)
        if reply == _TAKEN:
            return False
        for workflow in finished:
            self._watchers_of(workflow).notify(workflow, has_finished=True)
        return True

    def prefer(self, turn: Turn, period: timedelta, /) -> None:
        """Asks for the next wakeup of a cached workflow. [AFF-FIRST]"""
        check_duration(period, "period")
        self._keeper.prefer(turn.holder, period)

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
        at = "" if due is None else micros_at(check_moment(due, "due"))
        hint = self._keeper.hint(turn.holder)
        report = encode_report(reason, waiting)
        await self._run_checked("pause", turn, at, report, storable(trace), *hint)
        self._checkpointer.footings.end(turn.holder)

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
        if again_in is not None:
            check_duration(again_in, "again_in")
        delay = "" if again_in is None else micros(again_in)
        next_attempt = turn.delivery.attempt + 1 if attempt is None else attempt
        check_count(next_attempt, 0)
        await self._run_checked(
            "fail", turn, delay, next_attempt, storable(reason), storable(trace)
        )
        self._checkpointer.footings.end(turn.holder)
        if again_in is None:
            self._watchers_of(turn.holder.workflow).notify(turn.holder.workflow)

    async def hand_back(self, turn: Turn, again_in: timedelta, /) -> None:
        """Requeues the workflow after `again_in`, without counting an attempt.

        Clauses: [DUR-HAND-BACK] [DUR-TURN-FENCED]
        """
        delay, delivery = micros(check_wait(again_in, "again_in")), turn.delivery
        await self._run_for("hand_back", turn, delay, delivery.attempt, delivery.lapses)
        self._checkpointer.footings.end(turn.holder)

    async def put_back(self, turn: Turn, /) -> None:
        """Requeues a turn that has not run, at its position. [QUE-PUT-BACK]"""
        delivery = turn.delivery
        await self._run_for(
            "put_back", turn, micros_at(delivery.due), delivery.attempt, delivery.lapses
        )
        self._checkpointer.footings.end(turn.holder)

    @property
    def _time_to_live(self) -> Argument:
        """The milliseconds for which a finished workflow is kept, or an empty text."""
        return "" if self._retention is None else max(micros(self._retention) // 1000, 1)

    async def _run_checked(self, name: str, turn: Turn, *arguments: Argument) -> Reply:
        """Runs a turn's script, with the check for lost records. Raises: `Fenced`. [CKP-FOOTING]"""
        footing = self._checkpointer.footings.of(turn.holder)
        reply = await self._run_for(name, turn, *arguments, _footing.encoded(footing.marks))
        if reply == LOST:
            raise footing.lost()
        return reply

    async def _run_for(self, name: str, turn: Turn, *arguments: Argument) -> Reply:
        _check_turn(turn)
        holder, receipt = turn.holder, receipt_of(turn.delivery)
        return await self._run(name, holder.workflow, str(holder.token), receipt, *arguments)

    async def _run(self, name: str, workflow: str, *arguments: Argument) -> Reply:
        check_workflow(workflow)
        if name in _crossings.SCRIPTS and (sender := self._crossings.sender()):
            return await self._crossings.run(sender, self._layout, name, workflow, *arguments)
        return await self._server.run(name, self._layout.of(workflow), workflow, *arguments)

    # -------------------------------------------------------------------------------------- results

    async def result(self, workflow: str, /) -> Finished[object] | Failed | None:
        """Returns how the workflow ended, or `None`.

        Raises: `NotParsed`, `EffectTorn`. [DUR-RESULT]
        """
        return await self._watchers_of(workflow).read(workflow)

    async def _read_result(self, workflow: str) -> Finished[object] | Failed | None:
        outcome, reason = parts(await self._run("result", workflow))
        if isinstance(outcome, bytes):
            return Finished(self._coding.whole(workflow, OUTCOME, outcome))
        return None if reason is None else Failed(text(reason))

    async def watch(self, workflow: str, wait: timedelta, /) -> None:
        """Returns when the workflow has a result, or after `wait`. [DUR-RESULT]

        All watchers of a partition share one blocking read, and one poll a second.
        """
        await self._watchers_of(workflow).watch(workflow, check_wait(wait).total_seconds())

    def _watchers_of(self, workflow: str) -> Watchers:
        check_workflow(workflow)
        return self._watchers[self._layout.partition_of(workflow)]

    async def kept(self, name: str, workflow: str = "", /) -> Sequence[KeptSlot]:
        """Returns the slots that were taken with `keep`. [PLC-KEPT]"""
        return await self._checkpointer.kept(name, workflow)

    async def drop(self, name: str, slot: KeptSlot, /) -> None:
        """Ends a slot that was taken with `keep`. [PLC-DROP]"""
        await self._checkpointer.drop(name, slot)

    async def describe(self, /) -> Description:
        """Returns the store's product and current guarantees. [DUR-DESCRIBE]"""
        poll = timedelta(seconds=self._scheduler.bell.block)
        described = await describe(self._server, lists=True, co_commits=True, poll=poll)
        return replace(described, keeps_position=True)

    async def diagnose(self) -> Sequence[Finding]:
        """Checks the servers for eviction, their role, their replicas, their memory and their disk.

        Returns:
            For each finding a verdict ("good", "warning", "bad" or "unknown"), and a message with
            the remedy. `durable doctor` prints them.
        """
        return await diagnose(self._server, self._layout, retention=self._retention is not None)

    def _forget_expired(self) -> None:
        """Applies the retention period in the background, if it is time to. [DUR-RETENTION]"""
        if self._retention is not None and time.monotonic() >= self._next_forgetting:
            self._next_forgetting = math.inf
            self._server.clean_up(self._forget_and_schedule(self._retention))

    async def _forget_and_schedule(self, retention: timedelta) -> None:
        try:
            await self._forget(retention)
        finally:
            pause = min(retention.total_seconds() / 2, _FORGETTING)
            self._next_forgetting = time.monotonic() + pause


def _check_turn(turn: Turn) -> None:
    workflow, other = turn.holder.workflow, turn.delivery.workflow
    if other != workflow:
        raise ValueError(
            f"the turn's pass belongs to workflow {workflow!r}, but its delivery to {other!r}"
        )


_: type[Durable[LuaEffect]] = RedisDurable
_starter_too: type[Starter] = RedisDurable
_catalog_too: type[Catalog] = RedisDurable

_prioritizer_too: type[Prioritizer] = RedisDurable
_kept_slots_too: type[KeptSlots] = RedisDurable
