"""The records of workflows in Postgres."""

import asyncio
import json
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta
from typing import cast

import psycopg
from psycopg.errors import LockNotAvailable

from durable_core.backend.footing import Footings
from durable_core.codec import Coding
from durable_core.contract import (
    CheckpointCodec,
    Checkpointer,
    Description,
    Entry,
    Excerpts,
    Footed,
    KeptSlot,
    Pass,
    Places,
    Published,
    Recorded,
    Streams,
    Written,
)
from durable_core.errors import Fenced, NotAsked
from durable_core.keys import (
    INBOX,
    INPUT,
    LIFE,
    OUTCOME,
    check_after,
    check_duration,
    check_excerpt,
    check_kept,
    check_key,
    check_limit,
    check_once,
    check_place,
    check_publish,
    check_skip,
    check_wait,
    check_workflow,
    storable,
)
from durable_postgres import _effect as effect
from durable_postgres import _sql
from durable_postgres._catalog import find_newest
from durable_postgres._codec_note import CodecNote
from durable_postgres._coding import by_key, instant, number, span, text
from durable_postgres._connection import READING, Connections
from durable_postgres._describe import describe
from durable_postgres._driver import Configure, Pool, Rows
from durable_postgres._effect import SqlEffect
from durable_postgres._marks import note_found, raise_if_fenced
from durable_postgres._notifications import Notifier, Probe, stream_of
from durable_postgres._risks import refuse_unopened
from durable_postgres._tasks import close_all
from durable_postgres._wakeups import Wakeups
from durable_postgres._writer import Writer

_CAPACITY = 1_000_000_000  # bytes of a value: a field and a message hold just under 1 GiB
_PART = 2_000  # records that are read in one statement
_LAST = 2**31 - 1  # the highest position of a record
_COMMITS = 2.0  # seconds that a claim waits for commits in flight, before it is refused


class PostgresCheckpointer:
    """A `Checkpointer[SqlEffect]` that makes each write in one commit.

    The clauses of `durable_core.contract.Checkpointer` hold.

    `pool` is the application's own, and is used in autocommit; `schema` is where the tables are, by
    default where the search path finds them first. `configure` is the function of that name that
    the pool has, if any: the store calls it for the connection that it opens for itself. Every
    method may raise `psycopg.Error`.

    Members that the reference does not show are private.

    Attributes:
        pool: The pool that it was given.
        schema: The schema that it was given.
    """

    def __init__(
        self,
        pool: Pool,
        *,
        schema: str | None = None,
        codec: CheckpointCodec[str] | None = None,
        configure: Configure | None = None,
    ) -> None:
        self.pool: Pool = pool
        self.schema: str | None = schema
        self.connections: Connections = Connections(pool, schema, configure, refuse_unopened)
        self.coding: Coding[str] = Coding(codec, str)
        self.coding.capacity = _CAPACITY
        self.codec_note: CodecNote = CodecNote(self.connections, is_json=self.coding.is_json)
        self.bell: Notifier = Notifier(self.connections)
        self.wakeups: Wakeups = Wakeups(self.connections, self.bell)
        self.footings: Footings = self.connections.footings
        self._writer = Writer(self.connections)
        self._loads = 0  # the number of loads in flight

    def __repr__(self) -> str:
        return f"PostgresCheckpointer({self.connections!r})"

    def roundtrip(self, value: object, /) -> object:
        """Returns `decode(encode(value))`. Raises: `NotEncodable`."""
        return self.coding.roundtrip(value)

    async def load(self, workflow: str, /, *, skip: int = 0) -> dict[str, object]:
        """Returns every record but the first `skip`.

        Raises: `NotParsed`. [CKP-LOAD-ORDER] [CKP-LOAD-PREFIX] [CKP-LOAD-SKIP]
        """
        check_workflow(workflow)
        check_skip(skip)
        self._loads += 1
        try:
            return self.coding.decode_all(
                workflow, await self._load(workflow, min(int(skip), _LAST))
            )
        finally:
            self._loads -= 1

    async def _load(self, workflow: str, skip: int) -> dict[str, str]:
        """Lets short concurrent loads share a statement, and so a connection."""
        # Looked up before the read, so that a claim which is made during the read is not given its
        # result.
        footing = self.footings.open.get(workflow)
        if self._loads > 1:
            statement = _sql.LOAD_SHORT if footing is None else _sql.LOAD_SHORT_STAMPED
            ((keys, values, *stamp),) = await self.connections.call(statement, (workflow, skip))
            if keys is not None:
                found = by_key(keys, values)
                if footing is not None and found:
                    footing.loaded(next(reversed(found)), text(*stamp))
                return found
        # The cast names the column types of `_sql.LOAD`.
        rows = cast("list[tuple[str, str, str, int]]", await self._read(_sql.LOAD, workflow, skip))
        if footing is not None and rows:
            last_key, _, last_stamp, _ = rows[-1]
            footing.loaded(last_key, last_stamp)
        return {key: stored for key, stored, _, _ in rows}

    async def _read(self, statement: str, workflow: str, skip: int) -> Rows:
        """Reads in parts, because each reply has a timeout.

        Each part begins with the last record of the previous part. If that record has changed, the
        workflow was deleted or restarted meanwhile, and the reading starts again.
        """
        rows: Rows = []
        while True:
            last = rows[-1:]
            after = number(last[0][-1]) - 1 if last else skip  # the last column is the position
            part = await self.connections.call(statement, (workflow, after, _PART), answer=READING)
            if part[: len(last)] != last:
                rows = []
                continue
            rows += part[len(last) :]
            if len(part) < _PART:
                return rows

    async def having(self, key: str, workflows: Sequence[str], /) -> Sequence[str]:
        """Implements `RecordSearch.having`. [CKP-HAVING]"""
        rows = await self.connections.call(_sql.HAVING, (list(workflows), key))
        return [text(workflow) for (workflow,) in rows]

    async def outlines(
        self, workflows: Sequence[str], keys: Sequence[str], first: int, /
    ) -> dict[str, dict[str, object]]:
        """Returns each workflow's records under `keys`, and its `first` keys with `None`.

        `durable versions` reads many runs with this. Raises: `NotParsed`.
        """
        arguments = {"workflows": list(workflows), "keys": list(keys), "first": first}
        rows = await self.connections.call(_sql.OUTLINES, arguments, answer=READING)
        outlines: dict[str, dict[str, object]] = {workflow: {} for workflow in workflows}
        for row in rows:
            workflow, key, stored = text(row[0]), text(row[1]), row[2]
            value = None if stored is None else self.coding.decode(workflow, key, text(stored))
            outlines[workflow][key] = value
        return outlines

    async def mentioning(self, key: str, wanted: str, workflows: Sequence[str], /) -> Sequence[str]:
        """Implements `ValueSearch.mentioning`. [CKP-MENTIONING]"""
        (spelling,) = self.coding.spellings([wanted])
        arguments = list(workflows), key, spelling
        rows = await self.connections.call(_sql.MENTIONING, arguments, answer=READING)
        return [text(workflow) for (workflow,) in rows]

    async def newest(
        self,
        prefix: str,
        tags: Mapping[str, str],
        before: tuple[datetime, str] | None,
        limit: int,
        /,
    ) -> Sequence[tuple[datetime, str]]:
        """Implements `StartOrder.newest`. [CAT-NEWEST] [CAT-NEWEST-FILTER] [CAT-NEWEST-PAGE]"""
        return await find_newest(self.connections, prefix, tags, before, limit)

    async def excerpt(
        self,
        workflow: str,
        keys: Sequence[str],
        /,
        *,
        mentioning: Sequence[str] = (),
        last: int = 0,
    ) -> dict[str, object]:
        """Returns some records. Raises: `NotParsed`. [CKP-EXCERPT] [CKP-EXCERPT-COST]"""
        check_excerpt(workflow, keys, last)
        if not mentioning and not last:
            return self.coding.decode_all(workflow, await self._read_keys(workflow, list(keys)))
        arguments = {
            "workflow": workflow,
            "keys": list(keys),
            "texts": self.coding.spellings(mentioning),
            "last": min(int(last), _LAST),
        }
        rows = await self.connections.call(_sql.EXCERPT, arguments, answer=READING)
        return self.coding.decode_all(workflow, {text(key): text(value) for key, value in rows})

    async def _read_keys(self, workflow: str, keys: list[str]) -> dict[str, str]:
        """Lets concurrent reads of short records share a statement, and so a connection."""
        # `EXCERPT_SHORT` divides by the number of keys, so there must be at least one.
        if keys and self.connections.is_plain:
            params = workflow, json.dumps(keys)
            ((found, values),) = await self.connections.call(_sql.EXCERPT_SHORT, params)
            if None not in cast("list[str | None]", values or []):
                return by_key(found or [], values)
        rows = await self.connections.call(_sql.EXCERPT_OF_KEYS, (keys, workflow), answer=READING)
        return {text(key): text(value) for key, value in rows}

    async def record(
        self, holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        """Writes a record as the holder of the claim.

        Raises: `Fenced`, `NotEncodable`. [CKP-RECORD-ONCE] [CKP-RECORD-FENCED] [CKP-RECORD-DURABLE]
        """
        workflow, footing = holder.workflow, self.footings.of(holder)
        check_key(workflow, key)
        stored, value = self.coding.encode(workflow, key, value)
        try:
            reply = await self._writer.write(workflow, footing, key, stored, took)
        except psycopg.Error as error:
            raise_if_fenced(error.sqlstate, footing, key)
            raise
        if reply == "!":
            raise Fenced(workflow, holder.token, key)
        if reply is not None:  # the key had a record already; `Writer` notes a new one itself
            note_found(footing, key, stored if reply == "=" else reply[1:])
        return self._written(workflow, key, value, reply)

    async def transact(self, holder: Pass, key: str, effect_: SqlEffect, /) -> object:
        """Runs a transactional step and records its result in one commit, or does neither.

        Clauses: [CKP-TRANSACT-ATOMIC] [CKP-TRANSACT-OWN]

        No lock of the store is held while the step function runs. A long step holds a connection,
        and keeps VACUUM from removing dead rows in the whole database: limit it with
        `statement_timeout`.

        Raises: `Fenced`, `NotEncodable`, and whatever the function raises, unchanged;
        `Misconfigured` for a function that ended its transaction, or continued after a database
        error.
        """
        check_key(holder.workflow, key)
        footing = self.footings.of(holder)
        return await effect.transact(self.connections, self.coding, holder, key, effect_, footing)

    async def supply(self, workflow: str, key: str, value: object, /) -> Recorded:
        """Records from outside any pass.

        Raises: `NotEncodable`. [CKP-SUPPLY-FREE] [CKP-SUPPLY-ONCE]
        """
        check_key(workflow, key)
        stored, value = self.coding.encode(workflow, key, value)
        await self.codec_note.write_for_half()
        reply = await self._writer.write(workflow, None, key, stored, None)
        return self._written(workflow, key, value, reply)

    def _written(self, workflow: str, key: str, value: object, reply: str | None) -> Recorded:
        if key == OUTCOME:
            self.bell.ended(workflow)
        other = None if reply is None or reply == "=" else reply[1:]
        return self.coding.recorded(workflow, key, value, other)

    async def append(
        self, workflow: str, value: object, /, *, once: str | None = None
    ) -> Entry[object]:
        """Adds a message to the inbox.

        Raises: `NotEncodable`, `ValueError` when full. [CKP-APPEND-ABOVE] [CKP-APPEND-ONCE]
        """
        check_workflow(workflow)
        check_once(once)
        stored, value = self.coding.encode(workflow, INBOX, value)
        await self.codec_note.write_for_half()
        params = workflow, None, None, stored, once, False, None, True
        return self.entry(workflow, value, await self.connections.call(_sql.ADD, params))

    async def claim(
        self, workflow: str, budget: timedelta, alive: timedelta, /, *, worker: str = ""
    ) -> Pass | None:
        """Claims the workflow for one pass, or returns `None`.

        Clauses: [CKP-CLAIM-ONE] [CKP-CLAIM-RISING] [CKP-CLAIM-LAPSE]
        """
        check_workflow(workflow)
        check_duration(budget, "budget")
        check_duration(alive, "alive")
        worker = storable(worker)
        if budget == timedelta.resolution:
            # A claim with this budget has expired before its commit. But a listing compares the
            # expiry with the start of its own transaction, and could show the workflow as running.
            # So the expiry is put far into the past.
            budget = -timedelta(days=1)
        await self.codec_note.write_for_half()
        params = workflow, span(budget), span(alive), worker
        try:
            ((token, at),) = await self.connections.call(_sql.CLAIM, params, patience=_COMMITS)
        except LockNotAvailable:
            return None
        if token is None:
            return None
        holder = Pass(workflow, number(token), instant(at), worker)
        if self.connections.takes_marks:
            self.footings.begin(holder)
        return holder

    async def extend(self, holder: Pass, budget: timedelta, alive: timedelta, /) -> bool:
        """Grants `budget` from now. [CKP-EXTEND-GRANT] [CKP-EXTEND-LAPSED] [CKP-HOLD-LOST]"""
        check_duration(budget, "budget")
        return await self._renewed(holder, alive, span(budget))

    async def renew(self, holder: Pass, alive: timedelta, /) -> bool:
        """Sends a heartbeat. [CKP-RENEW-LIVE] [CKP-RENEW-BUDGET] [CKP-HOLD-LOST]"""
        return await self._renewed(holder, alive, None)

    async def _renewed(self, holder: Pass, alive: timedelta, budget: str | None) -> bool:
        check_workflow(holder.workflow)
        check_duration(alive, "alive")
        params = holder.workflow, holder.token, budget, span(alive)
        footing = self.footings.of(holder)
        try:
            ((holds,),) = await self.connections.call_on(
                footing, None, _sql.RENEW, params, own=True
            )
        except Fenced:
            return False
        return bool(holds)

    async def release(self, holder: Pass, /) -> None:
        """Releases the claim. [CKP-RELEASE-FREE] [CKP-RELEASE-FINAL]"""
        check_workflow(holder.workflow)
        await self.wakeups.answer(holder.workflow, holder.token)
        self.footings.end(holder)

    async def restart(self, holder: Pass, value: object, /, *, after: str | None = None) -> None:
        """Continues as new with another input, and releases the claim.

        Raises: `Fenced`, `NotEncodable`. [CKP-RESTART]
        """
        await self.begin_anew(holder, None, None, value, after)

    async def begin_anew(
        self, holder: Pass, queue: str | None, receipt: int | None, value: object, after: str | None
    ) -> None:
        """Does what `restart` does, and with a queue acknowledges the delivery in the same commit.

        Clauses: [DUR-RESTART]
        """
        check_workflow(holder.workflow)
        last = check_after(after)
        stored, _ = self.coding.encode(holder.workflow, INPUT, value)
        life, _ = self.coding.encode(holder.workflow, LIFE, holder.token)
        params = holder.workflow, holder.token, queue, receipt, stored, life, last
        await self.connections.call_on(self.footings.of(holder), INPUT, _sql.RESTART, params)
        self.footings.end(holder)
        self.bell.woken((holder.workflow,))

    async def history(self, workflow: str, /) -> dict[str, Written]:
        """Returns every record with its time and its writer.

        Raises: `NotParsed`. [CKP-HISTORY-SAME] [CKP-HISTORY-MAKER]
        """
        check_workflow(workflow)
        rows = await self._read(_sql.HISTORY, workflow, 0)
        return {
            text(key): Written(
                self.coding.decode(workflow, text(key), text(stored)),
                instant(at),
                cast("timedelta | None", took),  # the column is an interval
                cast("int | None", token),  # the column is a bigint
                text(worker),
            )
            for key, stored, at, took, token, worker, _ in rows
        }

    async def discard(self, workflow: str, /) -> int:
        """Deletes every record, and returns how many there were.

        Clauses: [CKP-DISCARD-ALL] [CKP-DISCARD-FENCE] [CKP-DISCARD-FREE]
        """
        check_workflow(workflow)
        gone = number((await self.connections.call(_sql.DISCARD, (workflow, None, True)))[0][0])
        self.bell.woken((workflow,))
        return gone

    async def publish(
        self, holder: Pass, step: str, values: Sequence[object], /, *, keep: int = 10_000
    ) -> int:
        """Adds to the stream.

        Raises: `Fenced`,
        `NotEncodable`. [STR-PUBLISH-FENCED] [STR-PUBLISH-RISING] [STR-PUBLISH-KEEP]
        """
        workflow = holder.workflow
        check_publish(workflow, step, values, keep)
        stored = [self.coding.encode(workflow, step, value)[0] for value in values]
        ((last,),) = await self.connections.call(
            _sql.PUBLISH, (workflow, holder.token, step, stored, keep)
        )
        if last is None:
            raise Fenced(workflow, holder.token, step)
        self.bell.published(workflow)
        return number(last)

    async def last_number(self, workflow: str, /) -> int:
        """Returns the number of the last entry of the stream, or zero. [STR-END]"""
        check_workflow(workflow)
        ((last,),) = await self.connections.call(_sql.LAST_NUMBER, (workflow,))
        return number(last)

    async def published(
        self,
        workflow: str,
        /,
        *,
        after: int = 0,
        wait: timedelta = timedelta(0),
        limit: int = 1_000,
    ) -> Sequence[Published[object]]:
        """Returns entries of the stream, waiting for the first. Raises: `NotParsed`. [STR-READ]"""
        check_workflow(workflow)
        check_limit(limit)
        # Time is measured by the event loop, whose clock freezegun can leave running.
        loop = asyncio.get_running_loop()
        deadline = loop.time() + check_wait(wait).total_seconds()
        with self.bell.topic(stream_of(workflow)) as topic:
            while True:
                mark = topic.notifications
                params = workflow, after, limit
                rows = await self.connections.call(_sql.PUBLISHED, params, answer=READING)
                left = deadline - loop.time()
                if rows or left <= 0:
                    break
                await self.bell.wait(topic, mark, left, Probe(workflow, after))
        return [
            Published(
                number(place),
                instant(at),
                text(step),
                number(token),
                self.coding.decode(workflow, text(step), text(stored)),
            )
            for place, at, step, token, stored in rows
        ]

    async def enter(
        self, holder: Pass, name: str, step: str, /, *, most: int, keep: timedelta | None = None
    ) -> timedelta | None:
        """Takes a slot, or returns how long until one expires.

        Raises: `Fenced`. [PLC-MOST] [PLC-END] [PLC-REPEAT] [PLC-FULL]
        """
        check_place(holder.workflow, name, step)
        check_limit(most, "most")
        if keep is not None:
            check_duration(keep, "keep")
        params = (
            name,
            holder.workflow,
            holder.token,
            step,
            most,
            None if keep is None else span(keep),
        )
        ((fenced, again),) = await self.connections.call(_sql.ENTER, params)
        if fenced:
            raise Fenced(holder.workflow, holder.token, step)
        return cast("timedelta | None", again)  # the column is an interval

    async def leave(self, holder: Pass, name: str, step: str, /) -> None:
        """Releases a slot, unless it was taken with `keep`. [PLC-END]"""
        check_place(holder.workflow, name, step)
        await self.connections.call(_sql.LEAVE, (name, holder.workflow, holder.token, step))

    async def kept(self, name: str, workflow: str = "", /) -> Sequence[KeptSlot]:
        """Returns the slots that were taken with `keep`. [PLC-KEPT]"""
        check_kept(name, workflow)
        if workflow:
            rows = await self.connections.call(_sql.KEPT_BY, (name, workflow))
        else:
            rows = await self.connections.call(_sql.KEPT, (name,))
        return [KeptSlot(text(holder), text(step), number(token)) for holder, step, token in rows]

    async def drop(self, name: str, slot: KeptSlot, /) -> None:
        """Ends a slot that was taken with `keep`. [PLC-DROP]"""
        check_place(slot.workflow, name, slot.step)
        await self.connections.call(_sql.DROP, (name, slot.workflow, slot.token, slot.step))

    async def describe(self, /) -> Description:
        """Returns the store's current guarantees. [DUR-DESCRIBE]"""
        await self.codec_note.write_for_half()
        return await describe(self.connections, self.bell)

    async def aclose(self) -> None:
        """Closes the store's own connections; the pool stays open.

        A `PostgresDurable` does it for its halves.
        """
        await close_all(self.bell.aclose, self.connections.aclose)

    def recorded(self, workflow: str, key: str, value: object, other: object) -> Recorded:
        """Returns the result of a write: `other` is what was there instead, if anything was."""
        return self.coding.recorded(workflow, key, value, None if other is None else text(other))

    def added(self, workflow: str, key: str | None, rows: Rows) -> tuple[str, object]:
        """Returns the key that `_sql.ADD` wrote, and the value that was there instead, if any.

        Raises: `NotAsked`, `ValueError` for a full inbox.
        """
        ((added, other, state, waits),) = rows
        if added is not None:
            return text(added), other
        if state == "full":
            raise ValueError(
                f"the inbox of workflow {workflow!r} is full: it cannot hold more than 2^53 "
                "messages"
            )
        waiting = [
            name
            for kind, name, *_ in cast("list[tuple[str, str, object, str]]", waits or [])
            if kind == "value"
        ]
        raise NotAsked(workflow, key, cast("str | None", state), tuple(waiting))

    def entry(self, workflow: str, value: object, rows: Rows) -> Entry[object]:
        """Returns the result of an append."""
        key, other = self.added(workflow, None, rows)
        return Entry(
            key, value if other is None else self.coding.decode(workflow, key, text(other))
        )


_: type[Checkpointer[SqlEffect]] = PostgresCheckpointer
_streams: type[Streams] = PostgresCheckpointer
_places: type[Places] = PostgresCheckpointer
_excerpts: type[Excerpts] = PostgresCheckpointer
_footed: type[Footed] = PostgresCheckpointer
