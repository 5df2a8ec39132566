"""The records of workflows in Redis."""

import time
from asyncio.tasks import sleep
from collections.abc import Mapping, Sequence
from copy import copy
from datetime import datetime, timedelta
from functools import partial
from itertools import batched

from redis.exceptions import ResponseError

from durable_core.backend.footing import Footings
from durable_core.backend.microseconds import micros
from durable_core.codec import Coding
from durable_core.contract import (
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
    Slot,
    Streams,
    Written,
)
from durable_core.errors import Fenced, NotEncodable, NotParsed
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
    check_skip,
    check_wait,
    check_workflow,
    inbox_key,
    inbox_number,
    storable,
)
from durable_redis import _effect as effect
from durable_redis import _footing, _slots
from durable_redis._capacity import named
from durable_redis._coding import RedisCodec, RedisCoding, entry_number, moment, number, parts, text
from durable_redis._connection import Argument, Reply, as_bytes
from durable_redis._describe import describe, prepare
from durable_redis._effect import LuaEffect
from durable_redis._footing import FENCED, LOST
from durable_redis._format import with_readable_format
from durable_redis._newest import find_newest
from durable_redis._readers import Readers
from durable_redis._risks import RiskCheck
from durable_redis._schema import OF_WORKFLOW, Layout
from durable_redis._server import LISTENING, Client, Server, nonce
from durable_redis._upgrade import FormatCheck

_SEARCHED_AT_ONCE = 50  # records that one script searches; each may be large
_DECODED_AT_ONCE = 10_000  # records that are decoded before other tasks get to run
_EFFECT_FAILED, _RESULT_REFUSED = -3, -4  # refusals of `transact.lua`


class RedisCheckpointer:
    """A `Checkpointer[LuaEffect]`, `Streams` and `Places` that makes each write in one script.

    The clauses of `durable_core.contract` hold.

    On its own it is a half of a `SplitDurable`. It puts records where a `RedisDurable` with the
    same `namespace` and `partitions` has them. A codec may return `str` or `bytes`.

    Every method may raise what redis-py raises when the server cannot be reached. A call whose
    reply was lost is retried for ten seconds, and returns the same result. [ANY-REPEAT] [ANY-ENDS]

    Attributes:
        footings: Implements `Footed.footings`. [CKP-FOOTING] [CKP-FOOTING-KEPT]
    """

    def __init__(
        self,
        client: Client,
        *,
        namespace: str = "durable",
        partitions: int | None = None,
        codec: RedisCodec | None = None,
    ) -> None:
        layout = Layout(client, namespace, partitions)
        server = Server(client)
        self._set_up(server, layout, RedisCoding(codec), RiskCheck(server, layout), has_queue=False)

    @classmethod
    def within(
        cls, server: Server, layout: Layout, coding: RedisCoding, risks: RiskCheck
    ) -> RedisCheckpointer:
        """Returns the checkpointer of a `RedisDurable`, which shares its connections."""
        made = cls.__new__(cls)
        made._set_up(server, layout, coding, risks, has_queue=True)
        return made

    def _with_layout(self, layout: Layout) -> RedisCheckpointer:
        """Returns the checkpointer of a view for another queue."""
        made = copy(self)
        made._layout = layout
        return made

    def _set_up(
        self,
        server: Server,
        layout: Layout,
        coding: RedisCoding,
        risks: RiskCheck,
        *,
        has_queue: bool,
    ) -> None:
        self._server, self._layout, self._coding = server, layout, coding
        # How many keys a script gets that may touch the queue: all, unless this checkpointer has no
        # queue.
        self._count = None if has_queue else OF_WORKFLOW
        self._format = FormatCheck(server, layout, coding, is_split=not has_queue)
        self.footings: Footings = Footings()
        self._readers = Readers(server, layout.partitions)
        risks.put_before(self._format.run)

    def __repr__(self) -> str:
        return f"RedisCheckpointer({self._layout!r})"

    async def prepare(self) -> None:
        """Connects, and refuses a server that cannot keep the contract, or another layout.

        Raises: `Misconfigured`.
        """
        await prepare(self._server, self._layout)

    async def aclose(self) -> None:
        """Ends the calls in flight. The client stays open: it is the application's."""
        await self._server.aclose()

    def hash_key(self, name: str, workflow: str | None = None) -> str:
        """Returns a key for application data that a workflow's `LuaEffect` steps can use.

        With one partition, all workflows can.

        Args:
            name: The name of the key. Given alone, it is also the id of the workflow, so that
                `hash_key(workflow)` is a prefix for that workflow's own keys.
            workflow: The workflow in whose partition the key lives. All workflows of a partition
                share the key of one name.

        Example:
            ```python
            LuaEffect(source, keys=(f"{checkpointer.hash_key(workflow)}:ledger",))
            ```
        """
        if workflow is None and self._layout.partitions > 1:
            workflow = name
        return self._layout.hash_key(name, workflow)

    @property
    def coding(self) -> Coding[str | bytes]:
        """Implements `Coded.coding`."""
        return self._coding.unmarked

    def roundtrip(self, value: object, /) -> object:
        """Returns `decode(encode(value))`. Raises: `NotEncodable`."""
        return self._coding.roundtrip(value)

    async def load(self, workflow: str, /, *, skip: int = 0) -> dict[str, object]:
        """Returns every record but the first `skip`.

        Raises: `NotParsed`. [CKP-LOAD-ORDER] [CKP-LOAD-PREFIX] [CKP-LOAD-SKIP]
        """
        records = parts(await self._list(workflow, skip))
        values = self._coding.values(workflow, records[:_DECODED_AT_ONCE])
        for first in range(_DECODED_AT_ONCE, len(records), _DECODED_AT_ONCE):
            await sleep(0)
            values |= self._coding.values(workflow, records[first : first + _DECODED_AT_ONCE])
        return values

    async def history(self, workflow: str, /) -> dict[str, Written]:
        """Returns every record with its time and its writer.

        Raises: `NotParsed`. [CKP-HISTORY-SAME] [CKP-HISTORY-MAKER]
        """
        return self._coding.history(workflow, await self._list(workflow))

    async def _list(self, workflow: str, skip: int = 0) -> Reply:
        check_workflow(workflow)
        check_skip(skip)
        if self._format.may_hide_workflows:
            await self._format.check_workflow(workflow)
        # Looked up before the read, so that a claim which is made during the read is not given its
        # result.
        footing = self.footings.open.get(workflow)
        listed = await self._server.read("LRANGE", self._layout.names(workflow)[1], skip, -1)
        if footing is not None:
            _footing.note_loaded(footing, listed)
        return (
            listed if self._coding.is_json else with_readable_format(self._coding, workflow, listed)
        )

    async def having(self, key: str, workflows: Sequence[str], /) -> Sequence[str]:
        """Implements `RecordSearch.having`. [CKP-HAVING]"""
        found: list[str] = []
        for partition, asked in self._by_partition(workflows).items():
            keys = self._layout.of_partition(partition)[:1]
            reply = parts(await self._server.run("having", keys, key, *asked))
            found += [one for one, has_key in zip(asked, reply, strict=True) if has_key == 1]
        return found

    async def outlines(
        self, workflows: Sequence[str], keys: Sequence[str], first: int, /
    ) -> dict[str, dict[str, object]]:
        """Returns each workflow's records under `keys`, and its `first` keys with `None`.

        `durable versions` reads many runs with this. Raises: `NotParsed`.
        """
        outlines: dict[str, dict[str, object]] = {}
        for partition, asked in self._by_partition(workflows).items():
            names = self._layout.of_partition(partition)
            for some in batched(asked, _SEARCHED_AT_ONCE, strict=False):
                reply = await self._server.run("outlines", names, first, len(keys), *keys, *some)
                for workflow, outline in zip(some, parts(reply), strict=True):
                    first_keys, records = parts(outline)
                    values = self._coding.values(workflow, records)
                    outlines[workflow] = dict.fromkeys(map(text, parts(first_keys))) | values
        return outlines

    async def mentioning(self, key: str, wanted: str, workflows: Sequence[str], /) -> Sequence[str]:
        """Implements `ValueSearch.mentioning`. [CKP-MENTIONING]"""
        (spelling,) = self._coding.spellings([wanted])
        found: list[str] = []
        for partition, asked in self._by_partition(workflows).items():
            keys = self._layout.of_partition(partition)
            for first in range(0, len(asked), _SEARCHED_AT_ONCE):
                some = asked[first : first + _SEARCHED_AT_ONCE]
                reply = parts(await self._server.run("mentioning", keys, key, spelling, *some))
                found += [one for one, has_text in zip(some, reply, strict=True) if has_text == 1]
        return found

    def _by_partition(self, workflows: Sequence[str]) -> dict[int, list[str]]:
        by_partition: dict[int, list[str]] = {}
        for workflow in workflows:
            by_partition.setdefault(self._layout.partition_of(workflow), []).append(workflow)
        return by_partition

    async def newest(
        self,
        prefix: str,
        tags: Mapping[str, str],
        before: tuple[datetime, str] | None,
        limit: int,
        /,
    ) -> Sequence[tuple[datetime, str]]:
        """Implements `StartOrder.newest`. [CAT-NEWEST] [CAT-NEWEST-FILTER] [CAT-NEWEST-PAGE]"""
        return await find_newest(self._server, self._layout, prefix, tags, before, limit)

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
        texts = self._coding.spellings(mentioning)
        listed = await self._write("excerpt", workflow, last, len(keys), *keys, *texts)
        if not self._coding.is_json:
            listed = with_readable_format(self._coding, workflow, listed)
        return self._coding.values(workflow, listed)

    async def record(
        self, holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        """Writes a record as the holder of the claim.

        Raises: `Fenced`, `NotEncodable`. [CKP-RECORD-ONCE] [CKP-RECORD-FENCED] [CKP-RECORD-DURABLE]
        """
        workflow = holder.workflow
        check_key(workflow, key)
        mine = self._coding.encode(workflow, key, value)
        lasted = "" if took is None else micros(took)
        if self._format.may_hide_workflows:
            await self._format.check_workflow(workflow)
        keys = self._layout.of(workflow, OF_WORKFLOW)
        arguments = workflow, key, mine.marked, _message(key), str(holder.token), lasted
        run_script = partial(self._server.run, "record", keys, *arguments)
        _, _, stored = await _footing.write(self.footings.of(holder), key, run_script)
        return self._coding.recorded(workflow, key, mine, stored)

    async def _write(self, name: str, workflow: str, *arguments: Argument) -> Reply:
        if self._format.may_hide_workflows:
            await self._format.check_workflow(workflow)
        return await self._server.run(
            name, self._layout.of(workflow, OF_WORKFLOW), workflow, *arguments
        )

    async def _hold(self, name: str, workflow: str, *arguments: Argument) -> Reply:
        """Runs a script that changes the claim, and may wake this queue's workers. [DUR-BEGIN]"""
        check_workflow(workflow)
        if self._format.may_hide_workflows:
            await self._format.check_workflow(workflow)
        return await self._server.run(
            name, self._layout.of(workflow, self._count), workflow, *arguments
        )

    async def transact(self, holder: Pass, key: str, effect_: LuaEffect, /) -> object:
        """Runs a `LuaEffect` and records its result in one script.

        Clauses: [CKP-TRANSACT-ONCE] [CKP-TRANSACT-TORN] [CKP-TRANSACT-OWN]

        The server does nothing else while it runs. An error before its first write leaves
        nothing and is raised as redis-py's `ResponseError`; one after it leaves the key torn.

        Raises: `Fenced`, `NotEncodable`, `EffectTorn`, `Misconfigured`, and `ValueError` for a key
        in another slot.
        """
        workflow = holder.workflow
        check_key(workflow, key)
        effect.check(effect_)
        keys = effect_.wire_keys()
        self._layout.check_effect_keys(workflow, keys)
        run_script = partial(
            self._server.run,
            "transact",
            (*self._layout.names(workflow)[:OF_WORKFLOW], *keys),
            workflow,
            key,
            self._coding.none(workflow, key),
            _message(key),
            str(holder.token),
            "1" if self._coding.is_json else "",
            named(effect_.source, workflow, key),
            *(named(argument, workflow, key) for argument in effect_.wire_args()),
        )
        repeats = self._server.repeats
        try:
            status, *_, payload = await _footing.write(self.footings.of(holder), key, run_script)
            assert isinstance(payload, bytes)
            if status == _EFFECT_FAILED:
                raise ResponseError(payload.decode(errors="replace"))
        except ResponseError as error:
            # If the script was sent again, its first copy may yet arrive. [CKP-TRANSACT-DECIDED]
            vars(error)["durable_decided"] = self._server.repeats == repeats
            raise
        if status == _RESULT_REFUSED:
            raise NotEncodable(payload.decode(errors="replace"), workflow, key)
        return self._coding.whole(workflow, key, payload)

    async def supply(self, workflow: str, key: str, value: object, /) -> Recorded:
        """Records from outside any pass.

        Raises: `NotEncodable`. [CKP-SUPPLY-FREE] [CKP-SUPPLY-ONCE]
        """
        check_key(workflow, key)
        mine = self._coding.encode(workflow, key, value)
        reply = await self._write("supply", workflow, key, mine.marked, _message(key))
        return self._coding.recorded(workflow, key, mine, reply)

    async def append(
        self, workflow: str, value: object, /, *, once: str | None = None
    ) -> Entry[object]:
        """Adds a message to the inbox.

        Raises: `NotEncodable`, `ValueError` if it is full. [CKP-APPEND-ONCE]
        """
        check_workflow(workflow)
        check_once(once)
        mine = self._coding.encode(workflow, INBOX, value)
        return entry(
            self._coding,
            workflow,
            await self._write("append", workflow, mine.marked, message_id(once)),
        )

    async def claim(
        self, workflow: str, budget: timedelta, alive: timedelta, /, *, worker: str = ""
    ) -> Pass | None:
        """Claims the workflow for one pass, or returns `None`.

        Clauses: [CKP-CLAIM-ONE] [CKP-CLAIM-RISING] [CKP-CLAIM-REPEAT]
        """
        check_workflow(workflow)
        check_duration(budget, "budget")
        check_duration(alive, "alive")
        return await self._server.granted(
            self._claim(workflow, budget, alive, storable(worker)), self._release_abandoned
        )

    async def _claim(
        self, workflow: str, budget: timedelta, alive: timedelta, worker: str
    ) -> Pass | None:
        granted = await self._write(
            "claim", workflow, nonce(), micros(budget), micros(alive), worker
        )
        if granted is None:
            return None
        token, at = parts(granted)
        holder = Pass(workflow, number(token), moment(at), worker)
        self.footings.begin(holder)
        return holder

    async def _release_abandoned(self, holder: Pass | None) -> None:
        if holder is not None:
            await self.release(holder)

    async def extend(self, holder: Pass, budget: timedelta, alive: timedelta, /) -> bool:
        """Grants `budget` from now. [CKP-EXTEND-GRANT] [CKP-EXTEND-LAPSED] [CKP-HOLD-LOST]"""
        check_duration(budget, "budget")
        check_duration(alive, "alive")
        return await self._keep("extend", holder, micros(budget), micros(alive))

    async def renew(self, holder: Pass, alive: timedelta, /) -> bool:
        """Sends a heartbeat. [CKP-RENEW-LIVE] [CKP-RENEW-BUDGET] [CKP-HOLD-LOST]"""
        check_duration(alive, "alive")
        return await self._keep("renew", holder, micros(alive))

    async def _keep(self, name: str, holder: Pass, *arguments: Argument) -> bool:
        """Runs a script that extends the claim, and returns whether the pass still holds it."""
        footing = self.footings.of(holder)
        marks = _footing.encoded(footing.marks)
        reply = await self._hold(name, holder.workflow, str(holder.token), *arguments, marks)
        if reply == LOST:
            footing.lost()
        return reply == 1

    async def release(self, holder: Pass, /) -> None:
        """Releases the claim. [CKP-RELEASE-FREE] [CKP-RELEASE-FINAL]"""
        await self._hold("release", holder.workflow, str(holder.token))
        self.footings.end(holder)

    async def restart(self, holder: Pass, value: object, /, *, after: str | None = None) -> None:
        """Continues as new with another input, and releases the claim.

        Raises: `Fenced`, `NotEncodable`. [CKP-RESTART]
        """
        await self.begin_anew(holder, value, after, "")

    async def begin_anew(
        self, holder: Pass, value: object, after: str | None, receipt: str
    ) -> None:
        """Does what `restart` does, and acknowledges the delivery where there is a receipt.

        Clauses: [DUR-RESTART]
        """
        workflow, read = holder.workflow, check_after(after)
        check_workflow(workflow)
        mine = self._coding.encode(workflow, INPUT, value).marked
        life = self._coding.encode(workflow, LIFE, holder.token).marked
        last = inbox_number(read) if read else 0
        footing = self.footings.of(holder)
        token, marks = str(holder.token), _footing.encoded(footing.marks)
        reply = await self._hold("restart", workflow, token, mine, life, last, receipt, marks)
        if reply == LOST:
            raise footing.lost(INPUT)
        self.footings.end(holder)
        if reply == FENCED:
            raise Fenced(workflow, holder.token, INPUT)

    async def discard(self, workflow: str, /) -> int:
        """Deletes every record, and returns how many there were.

        Clauses: [CKP-DISCARD-ALL] [CKP-DISCARD-FENCE] [CKP-DISCARD-FREE]
        """
        return number(await self._hold("discard", workflow, nonce()))

    async def mend(self, workflow: str, key: str, value: object, /) -> bool:
        """Replaces a torn or undecodable record with its correct value.

        Clauses: [CKP-TRANSACT-TORN]

        The record keeps its position and time. Returns `False` where another value is stored, or
        none. Raises: `NotEncodable`.
        """
        check_key(workflow, key)
        mine = self._coding.encode(workflow, key, value).marked
        found = await self._write("mend", workflow, key, mine, "")
        if isinstance(found, bytes):
            try:
                self._coding.decode(workflow, key, found)
            except NotParsed:
                found = await self._write("mend", workflow, key, mine, found)
        return found == 1

    async def publish(
        self, holder: Pass, step: str, values: Sequence[object], /, *, keep: int = 10_000
    ) -> int:
        """Adds entries to the workflow's stream.

        Raises: `Fenced`, `NotEncodable`. [STR-PUBLISH-RISING] [STR-PUBLISH-KEEP]
        """
        workflow = holder.workflow
        check_publish(workflow, step, values, keep)
        encoded = [self._coding.encode(workflow, step, value).marked for value in values]
        keys = self._layout.of_stream(workflow)
        last = number(
            await self._server.run(
                "publish", keys, str(holder.token), nonce(), step, as_bytes(keep), *encoded
            )
        )
        if last == -1:
            raise Fenced(workflow, holder.token, step)
        return last

    async def last_number(self, workflow: str, /) -> int:
        """Returns the number of the last entry of the stream, or zero. [STR-END]"""
        check_workflow(workflow)
        stream = self._layout.names(workflow)[3]
        found = parts(await self._server.read("XREVRANGE", stream, "+", "-", "COUNT", 1))
        return entry_number(found[0]) if found else 0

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
        deadline = time.monotonic() + check_wait(wait).total_seconds()
        stream, first = self._layout.names(workflow)[3], max(after, 0) + 1
        while True:
            found = parts(await self._server.read("XRANGE", stream, first, "+", "COUNT", limit))
            left = deadline - time.monotonic()
            if found or left <= 0:
                return [self._coding.published(workflow, one) for one in found]
            await self._readers.wait(self._layout.partition_of(workflow), stream, first - 1, left)

    async def enter(
        self, holder: Pass, name: str, step: str, /, *, most: int, keep: timedelta | None = None
    ) -> timedelta | None:
        """Takes one of `most` slots, or returns how long until one expires.

        Raises: `Fenced`. [PLC-MOST] [PLC-END] [PLC-REPEAT] [PLC-FULL]
        """
        check_place(holder.workflow, name, step)
        check_limit(most, "most")
        if keep is not None:
            check_duration(keep, "keep")
        left = await _slots.enter(self._server, self._layout, holder, Slot(name, step, most, keep))
        return timedelta(microseconds=left) if left else None

    async def leave(self, holder: Pass, name: str, step: str, /) -> None:
        """Releases the slot, unless it was taken with `keep`. [PLC-END]"""
        check_place(holder.workflow, name, step)
        await _slots.leave(self._server, self._layout, holder, name, step)

    async def kept(self, name: str, workflow: str = "", /) -> Sequence[KeptSlot]:
        """Returns the slots that were taken with `keep`. [PLC-KEPT]"""
        check_kept(name, workflow)
        return await _slots.kept(self._server, self._layout, name, workflow)

    async def drop(self, name: str, slot: KeptSlot, /) -> None:
        """Ends a slot that was taken with `keep`. [PLC-DROP]"""
        check_place(slot.workflow, name, slot.step)
        await _slots.drop(self._server, self._layout, name, slot)

    async def describe(self, /) -> Description:
        """Returns the store's current guarantees. [DUR-DESCRIBE]"""
        return await describe(self._server, poll=timedelta(seconds=LISTENING))


def message_id(once: str | None) -> str:
    """Returns the id that deduplicates a message: the sender's, or one for this call."""
    return f"n{nonce()}" if once is None else f"o{once}"


def entry(coding: RedisCoding, workflow: str, reply: Reply) -> Entry[object]:
    """Returns the result of an append. Raises: `ValueError` where the inbox is full."""
    if reply is None:
        raise ValueError(
            f"the inbox of workflow {workflow!r} is full: the number of its next entry would be "
            "2^53"
        )
    digits, marked = parts(reply)
    assert isinstance(marked, bytes)
    key = inbox_key(number(digits))
    return Entry(key, coding.decode(workflow, key, marked))


def _message(key: str) -> str:
    """Returns the number of an inbox key, and nothing for others."""
    return str(inbox_number(key)) if key.startswith(INBOX) else ""


_: type[Checkpointer[LuaEffect]] = RedisCheckpointer
_streams_too: type[Streams] = RedisCheckpointer
_places_too: type[Places] = RedisCheckpointer
_excerpts_too: type[Excerpts] = RedisCheckpointer
_footed_too: type[Footed] = RedisCheckpointer
