"""The records of workflows in a SQLite file."""

import time
from collections.abc import Mapping, Sequence
from datetime import datetime, timedelta

from durable_core.backend.crossings import Senders
from durable_core.backend.microseconds import micros, micros_at, moment
from durable_core.contract import (
    Checkpointer,
    Description,
    Entry,
    Excerpts,
    KeptSlot,
    Pass,
    Places,
    Published,
    Recorded,
    Slot,
    Streams,
    Written,
)
from durable_core.errors import Fenced, Misconfigured
from durable_core.keys import (
    INBOX,
    INPUT,
    LIFE,
    check_after,
    check_duration,
    check_excerpt,
    check_kept,
    check_key,
    check_limit,
    check_once,
    check_place,
    check_publish,
    check_search,
    check_skip,
    check_wait,
    check_workflow,
    storable,
)
from durable_sqlite import _catalog, _claims, _records, _search, _slots, _streams
from durable_sqlite import _effect as effect
from durable_sqlite._coding import SqliteCodec, SqliteCoding, Stored
from durable_sqlite._connection import SqliteConnection
from durable_sqlite._effect import SqliteEffect
from durable_sqlite._transaction import Tx, duration


class SqliteCheckpointer:
    """A `Checkpointer[SqliteEffect]` that makes each write in one commit.

    The clauses of `durable_core.contract.Checkpointer` hold.

    A codec may return `str` or `bytes`. Its `encode` is also called in the store's thread, for the
    result of a transactional step. SQLite has one writer: while an open transaction of the
    application, or a transactional step, holds the file, every write waits, at most for the
    connection's `busy_timeout`. Every method may raise `sqlite3.Error` for a problem with the file,
    and `Misconfigured` once the store is closed.

    Attributes:
        connection: The connection that it was given.
        senders: Implements `Guarded.senders`. [RUN-CROSSING]
    """

    def __init__(self, connection: SqliteConnection, *, codec: SqliteCodec | None = None) -> None:
        if not isinstance(connection, SqliteConnection):  # pyright: ignore[reportUnnecessaryIsInstance]
            raise Misconfigured(
                f"SqliteCheckpointer takes a SqliteConnection, not {type(connection).__name__}"
            )
        self.connection: SqliteConnection = connection
        self.coding: SqliteCoding = SqliteCoding(codec)
        self.senders: Senders = Senders()

    def __repr__(self) -> str:
        return f"SqliteCheckpointer({self.connection!r})"

    def roundtrip(self, value: object, /) -> object:
        """Returns `decode(encode(value))`. Raises: `NotEncodable`."""
        return self.coding.roundtrip(value)

    async def load(self, workflow: str, /, *, skip: int = 0) -> dict[str, object]:
        """Returns every record but the first `skip`, which cost nothing.

        Raises: `NotParsed`. [CKP-LOAD-ORDER] [CKP-LOAD-SKIP]
        """
        check_workflow(workflow)
        check_skip(skip)
        return self.coding.decode_all(
            workflow, await self.connection.read(_records.load, workflow, skip, is_short=True)
        )

    async def having(self, key: str, workflows: Sequence[str], /) -> Sequence[str]:
        """Implements `RecordSearch.having`. [CKP-HAVING]"""
        return await self.connection.read(_records.having, key, workflows)

    async def outlines(
        self, workflows: Sequence[str], keys: Sequence[str], first: int, /
    ) -> dict[str, dict[str, object]]:
        """Returns each workflow's records under `keys`, and its `first` keys with `None`.

        `durable versions` reads many runs with this. Raises: `NotParsed`.
        """
        rows = await self.connection.read(_records.outlines, workflows, keys, first)
        outlines: dict[str, dict[str, object]] = {workflow: {} for workflow in workflows}
        for workflow, key, stored in rows:
            value = None if stored is None else self.coding.decode(workflow, key, stored)
            outlines[workflow][key] = value
        return outlines

    async def mentioning(self, key: str, text: str, workflows: Sequence[str], /) -> Sequence[str]:
        """Implements `ValueSearch.mentioning`. [CKP-MENTIONING]"""
        (spelling,) = self.coding.spellings([text])
        return await self.connection.read(_records.mentioning, key, spelling, workflows)

    async def newest(
        self,
        prefix: str,
        tags: Mapping[str, str],
        before: tuple[datetime, str] | None,
        limit: int,
        /,
    ) -> Sequence[tuple[datetime, str]]:
        """Implements `StartOrder.newest`. [CAT-NEWEST] [CAT-NEWEST-FILTER] [CAT-NEWEST-PAGE]"""
        check_search(tags, prefix)
        check_limit(limit)
        place = _catalog.LATEST if before is None else (micros_at(before[0]), before[1])
        rows = await self.connection.read(_search.newest, prefix, dict(tags), place, limit)
        return [(moment(at), workflow) for at, workflow in rows]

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
        texts = self.coding.spellings(mentioning)
        stored = await self.connection.read(_records.excerpt, workflow, keys, texts, last)
        return self.coding.decode_all(workflow, stored)

    async def record(
        self, holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        """Writes a record as the holder of the claim.

        Raises: `Fenced`, `NotEncodable`. [CKP-RECORD-ONCE] [CKP-RECORD-FENCED] [CKP-RECORD-DURABLE]
        """
        workflow = holder.workflow
        check_key(workflow, key)
        stored, loaded = self.coding.encode(workflow, key, value)
        spent = None if took is None else micros(took)
        other = await self.connection.write(_records.record, holder, key, stored, spent)
        return self.coding.recorded(workflow, key, loaded, other)

    async def transact(self, holder: Pass, key: str, effect_: SqliteEffect, /) -> object:
        """Runs a transactional step and records its result in one commit, or does neither.

        Clauses: [CKP-TRANSACT-ATOMIC] [CKP-TRANSACT-OWN]

        The step function runs in the store's thread, in a copy of the caller's context, and holds
        SQLite's only writer meanwhile: keep it well below a third of the lease duration. It must
        not call the store, nor wait for a task that does.

        Raises: `Fenced`, `NotEncodable`, `Misconfigured`, and whatever the function raises,
        unchanged.
        """
        workflow = holder.workflow
        check_key(workflow, key)
        effect.check(effect_)
        token = holder.token
        try:
            stored = await self.connection.alone(self._transact, workflow, token, key, effect_)
        # Unlike a cancellation, an error arrives only after the transaction has ended, so its
        # outcome is known.
        except Exception as error:
            vars(error)["durable_decided"] = True  # [CKP-TRANSACT-DECIDED]
            raise
        return self.coding.decode(workflow, key, stored)

    def _transact(
        self, tx: Tx, workflow: str, token: int, key: str, effect_: SqliteEffect
    ) -> Stored:
        claim = _claims.unless_fenced(tx, workflow, token)
        if claim is None:
            raise Fenced(workflow, token, key)
        recorded = _records.recorded(tx, workflow, key)
        if recorded is None:
            begun = time.monotonic_ns()
            recorded, _ = self.coding.encode(workflow, key, effect.apply(tx.connection, effect_))
            tx.tick()
            _records.supply(
                tx, workflow, key, recorded, claim, (time.monotonic_ns() - begun) // 1_000
            )
        _claims.count_as_heartbeat(tx, workflow, claim)
        return recorded

    async def supply(self, workflow: str, key: str, value: object, /) -> Recorded:
        """Records from outside any pass.

        Raises: `NotEncodable`. [CKP-SUPPLY-FREE] [CKP-SUPPLY-ONCE]
        """
        check_key(workflow, key)
        stored, loaded = self.coding.encode(workflow, key, value)
        return self.coding.recorded(
            workflow,
            key,
            loaded,
            await self.connection.write_for_client(_records.supply, workflow, key, stored),
        )

    async def append(
        self, workflow: str, value: object, /, *, once: str | None = None
    ) -> Entry[object]:
        """Adds a message to the inbox.

        Raises: `NotEncodable`, `ValueError` when full. [CKP-APPEND-ABOVE] [CKP-APPEND-ONCE]
        """
        check_workflow(workflow)
        check_once(once)
        stored, _ = self.coding.encode(workflow, INBOX, value)
        return self.coding.entry(
            workflow,
            await self.connection.write_for_client(_records.append, workflow, stored, once),
        )

    async def claim(
        self, workflow: str, budget: timedelta, alive: timedelta, /, *, worker: str = ""
    ) -> Pass | None:
        """Claims the workflow for one pass, or returns `None`.

        Clauses: [CKP-CLAIM-ONE] [CKP-CLAIM-RISING] [CKP-CLAIM-LAPSE]
        """
        check_workflow(workflow)
        check_duration(budget, "budget")
        check_duration(alive, "alive")

        def undo(tx: Tx, granted: tuple[int, int] | None) -> None:
            if granted is not None:
                _claims.release(tx, workflow, granted[0])

        worker = storable(worker)
        granted = await self.connection.write(
            _claims.claim, workflow, micros(budget), micros(alive), worker, take_back=undo
        )
        return None if granted is None else Pass(workflow, granted[0], moment(granted[1]), worker)

    async def extend(self, holder: Pass, budget: timedelta, alive: timedelta, /) -> bool:
        """Grants `budget` from now. [CKP-EXTEND-GRANT] [CKP-EXTEND-LAPSED] [CKP-HOLD-LOST]"""
        check_workflow(holder.workflow)
        check_duration(budget, "budget")
        check_duration(alive, "alive")
        return await self.connection.write(
            _claims.extend, holder.workflow, holder.token, micros(budget), micros(alive)
        )

    async def renew(self, holder: Pass, alive: timedelta, /) -> bool:
        """Sends a heartbeat. [CKP-RENEW-LIVE] [CKP-RENEW-BUDGET] [CKP-HOLD-LOST]"""
        check_workflow(holder.workflow)
        check_duration(alive, "alive")
        return await self.connection.write(
            _claims.renew, holder.workflow, holder.token, micros(alive)
        )

    async def release(self, holder: Pass, /) -> None:
        """Releases the claim. [CKP-RELEASE-FREE] [CKP-RELEASE-FINAL]"""
        check_workflow(holder.workflow)
        await self.connection.write(_claims.release, holder.workflow, holder.token)

    async def restart(self, holder: Pass, value: object, /, *, after: str | None = None) -> None:
        """Continues as new with another input, and releases the claim.

        Raises: `Fenced`, `NotEncodable`. [CKP-RESTART]
        """
        check_workflow(holder.workflow)
        last = check_after(after)
        stored, _ = self.coding.encode(holder.workflow, INPUT, value)
        life, _ = self.coding.encode(holder.workflow, LIFE, holder.token)
        await self.connection.write(
            _records.restart, holder.workflow, holder.token, stored, life, last
        )

    async def history(self, workflow: str, /) -> dict[str, Written]:
        """Returns every record, with its time and its writer.

        Raises: `NotParsed`. [CKP-HISTORY-SAME] [CKP-HISTORY-MAKER]
        """
        check_workflow(workflow)
        rows = await self.connection.read(_records.history, workflow)
        decode = self.coding.decode
        return {
            key: Written(
                decode(workflow, key, stored), moment(at), duration(took), token, worker or ""
            )
            for key, stored, at, took, token, worker in rows
        }

    async def discard(self, workflow: str, /) -> int:
        """Deletes every record, and returns how many there were.

        Clauses: [CKP-DISCARD-ALL] [CKP-DISCARD-FENCE] [CKP-DISCARD-FREE]
        """
        check_workflow(workflow)
        return await self.connection.write_unfenced(_records.discard, workflow)

    # ---------------------------------------------------------------------------- streams and slots

    async def publish(
        self, holder: Pass, step: str, values: Sequence[object], /, *, keep: int = 10_000
    ) -> int:
        """Adds entries to the stream, and returns the last one's number.

        Clauses: [STR-PUBLISH-FENCED] [STR-PUBLISH-RISING]

        Raises: `Fenced`, `NotEncodable`.
        """
        check_publish(holder.workflow, step, values, keep)
        stored = [self.coding.encode(holder.workflow, step, value)[0] for value in values]
        return await self.connection.write(
            _streams.publish, holder.workflow, holder.token, step, stored, keep
        )

    async def last_number(self, workflow: str, /) -> int:
        """Returns the number of the last entry of the stream, or zero. [STR-END]"""
        check_workflow(workflow)
        return await self.connection.read(_streams.last_number, workflow, is_short=True)

    async def published(
        self,
        workflow: str,
        /,
        *,
        after: int = 0,
        wait: timedelta = timedelta(0),
        limit: int = 1_000,
    ) -> Sequence[Published[object]]:
        """Returns the entries after a number, and waits for the first.

        Raises: `NotParsed`. [STR-READ]
        """
        check_workflow(workflow)
        check_limit(limit)
        wait = check_wait(wait)

        async def read() -> list[_streams.Row]:
            return await self.connection.read(
                _streams.published, workflow, after, limit, is_short=True
            )

        found = await read()
        if not found and wait:
            await self.connection.watchers().entry(workflow, after, wait.total_seconds())
            found = await read()
        return [
            Published(number, moment(at), step, token, self.coding.decode(workflow, step, value))
            for number, at, step, token, value in found
        ]

    async def enter(
        self, holder: Pass, name: str, step: str, /, *, most: int, keep: timedelta | None = None
    ) -> timedelta | None:
        """Takes a slot, or returns how long until one expires.

        Raises: `Fenced`. [PLC-MOST] [PLC-END] [PLC-FULL]
        """
        check_place(holder.workflow, name, step)
        check_limit(most, "most")
        if keep is not None:
            check_duration(keep, "keep")
        left = await self.connection.write(_slots.enter, holder, Slot(name, step, most, keep))
        return None if left is None else timedelta(microseconds=left)

    async def leave(self, holder: Pass, name: str, step: str, /) -> None:
        """Releases the slot, unless it was taken with `keep`. [PLC-END]"""
        check_place(holder.workflow, name, step)
        await self.connection.write(_slots.leave, holder.workflow, holder.token, name, step)

    async def kept(self, name: str, workflow: str = "", /) -> Sequence[KeptSlot]:
        """Returns the slots that were taken with `keep`. [PLC-KEPT]"""
        check_kept(name, workflow)
        return await self.connection.read(_slots.kept, name, workflow, is_short=bool(workflow))

    async def drop(self, name: str, slot: KeptSlot, /) -> None:
        """Ends a slot that was taken with `keep`. [PLC-DROP]"""
        check_place(slot.workflow, name, slot.step)
        await self.connection.write(_slots.drop, name, slot)

    async def describe(self, /) -> Description:
        """Returns the store's current guarantees. [DUR-DESCRIBE]"""
        return await self.connection.describe()


_: type[Checkpointer[SqliteEffect]] = SqliteCheckpointer
_streams_too: type[Streams] = SqliteCheckpointer
_places_too: type[Places] = SqliteCheckpointer
_excerpts_too: type[Excerpts] = SqliteCheckpointer
