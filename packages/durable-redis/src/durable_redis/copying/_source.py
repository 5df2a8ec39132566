"""Reads a whole namespace, without a write.

`lua/include/wakeups.lua`, `places.lua` and `waiters.lua` say what the keys hold.
"""

from collections import defaultdict
from collections.abc import AsyncGenerator, Callable, Iterable, Iterator
from contextlib import aclosing, asynccontextmanager
from itertools import count
from typing import cast

from durable_core.errors import SchemaMismatch
from durable_redis._coding import number, parts, text
from durable_redis._connection import Reply
from durable_redis._durable import RedisDurable
from durable_redis._format import FormatProbe
from durable_redis._open import client_of
from durable_redis._schema import Layout
from durable_redis._server import Server, together
from durable_redis.copying import _keys
from durable_redis.copying._workflows import (
    AHEAD,
    Row,
    Rows,
    StoredWorkflow,
    optional_number,
    score,
)

type Batch = tuple[str, list[Row], bool]
type _Page = dict[str, int]  # members of a sorted set, with their scores

_PAGE = 1_000
_PAUSED = b"\0p"
_FIRST_ATTEMPT = b"|1|0|0||"  # the default for a wakeup without a stored state


class Source:
    """The source of a copy."""

    def __init__(self, store: RedisDurable, server: Server, layout: Layout) -> None:
        self.store = store
        self._server = server
        self._layout = layout

    async def estimate_rows(self) -> int:
        """Checks all keys, and extrapolates from the first workflows of each partition."""
        async for _ in _keys.scan(self._server, self._layout):
            pass
        partitions = range(self._layout.partitions)
        return sum([await self._estimate_partition(partition) for partition in partitions])

    async def _estimate_partition(self, partition: int) -> int:
        index = self._layout.of_partition(partition)[4]
        workflows = number(await self._server.read("ZCARD", index))
        async with aclosing(self._workflows(partition)) as pages:
            async for page in pages:
                if rows := sum(len(some) for one in page for some in one.rows().values()):
                    # assumes one wakeup for each workflow
                    return workflows + workflows * rows // len(page)
        return 0

    async def read(self) -> AsyncGenerator[Batch]:
        """Yields the rows. Raises: `Misconfigured`, `SchemaMismatch`."""
        for partition in range(self._layout.partitions):
            async for page in self._workflows(partition):
                for expires in False, True:
                    found = [one.rows() for one in page if one.expires == expires]
                    for batch in _batches(found, expires=expires):
                        yield batch

        # Many limits have one row each, so a batch has the rows of several keys.
        found, size = list[Rows](), 0
        async with aclosing(_keys.scan(self._server, self._layout)) as scanned:
            async for key in scanned:
                async for rows in self._rows_of(key):
                    found.append(rows)
                    size += 1 + sum(map(len, rows.values()))
                    if size >= _PAGE:
                        for batch in _batches(found):
                            yield batch
                        found, size = list[Rows](), 0
        for batch in _batches(found):
            yield batch

    async def _workflows(self, partition: int) -> AsyncGenerator[list[StoredWorkflow]]:
        names = self._layout.of_partition(partition)
        after = b"-"
        while replies := parts(await self._server.run("export", names, after)):
            page = [await self._with_all_notes(reply) for reply in replies]
            yield page
            after = f"({page[-1].id}".encode()

    async def _with_all_notes(self, exported: Reply) -> StoredWorkflow:
        """Returns an exported workflow, after reading the rest of its fields page by page.

        A busy workflow has more message ids than one script should read.
        """
        name, records, first_notes, *others, cursor = parts(exported)
        notes = list(parts(first_notes))
        while cursor != b"0":
            key = self._layout.of(text(name), 1)
            cursor, more = parts(await self._server.run("export_notes", key, text(cursor)))
            notes += parts(more)
        return StoredWorkflow([name, records, notes, *others])

    async def _rows_of(self, key: _keys.Key) -> AsyncGenerator[Rows]:
        if key.kind == "q:*:x":
            # Every partition stores that a queue is paused, so only the first one is copied.
            is_first = key.whole in self._layout.of_queue(0, key.name)
            if is_first and await self._server.read("HEXISTS", key.whole, _PAUSED):
                yield {"paused": [(key.name,)]}
            return
        async for page in self._members(key.whole):
            if key.kind == "e:*":
                yield {"slot": list(_kept_slots(key.name, page))}
            elif key.kind == "line:*":
                for rows in await together([self._waiter(key.name, *one) for one in page.items()]):
                    yield rows
            else:
                yield {"wakeup": await self._wakeups(key, page)}

    async def _members(self, key: bytes) -> AsyncGenerator[_Page]:
        for first in count(0, _PAGE):
            reply = parts(await self._server.run("export_set", (key,), first, first + _PAGE - 1))
            page = dict(zip(map(text, reply[::2]), map(score, reply[1::2]), strict=True))
            if page:
                yield page
            if len(page) < _PAGE:
                return

    async def _wakeups(self, key: _keys.Key, page: _Page) -> list[Row]:
        states = parts(await self._server.read("HMGET", key.whole[:-1] + b"d", *page))
        rows = list[Row]()
        for (workflow, time), state in zip(page.items(), states, strict=True):
            receipt, attempt, lapses, _, _, rest = text(state or _FIRST_ATTEMPT).split("|", 5)
            taken = int(receipt not in ("", "!"))
            reason = rest if receipt == "!" else None
            rows.append((workflow, key.name, time, int(attempt), int(lapses), taken, reason))
        return rows

    async def _waiter(self, name: str, workflow: str, ticket: int) -> Rows:
        records, _, claim = self._layout.of(workflow, 3)
        _, states = self._layout.of_waiters(name)
        state = await self._server.read("HGET", states, workflow)
        # The waiter has just left. The copy's second read of the source notices that.
        if state is None:
            return {}
        since, asks, queue = text(state).split("|", 2)
        position = optional_number(await self._server.read("HGET", claim, "k"))
        ahead = optional_number(await self._server.read("HGET", records, AHEAD)) or 0
        waiter = name, ticket, workflow, queue
        return {
            "waiter": [(*waiter, int(since), int(asks) if asks else None)],
            "rank": [] if position is None else [(*waiter, position - ahead)],
        }


def _kept_slots(name: str, page: _Page) -> Iterator[Row]:
    for member, until in page.items():
        if until > 0:
            workflow, step, token = member.split("\0")
            yield name, workflow, int(token), step, until


def _batches(found: Iterable[Rows], *, expires: bool = False) -> Iterator[Batch]:
    """Joins the rows of each kind. The kinds keep their order: a rank refers to its waiter."""
    joined = defaultdict[str, list[Row]](list)
    for one in found:
        for kind, rows in one.items():
            joined[kind] += rows
    for kind, rows in joined.items():
        if rows:
            yield kind, rows, not (expires or kind == "slot")


class _UnchangedStore(RedisDurable):
    """A store whose opening verifies the layout, and neither writes nor migrates."""

    async def prepare(self) -> None:
        self._server.check_first(self._verify)
        await self._server.check()

    async def _verify(self) -> None:
        probe = FormatProbe(self._server, self._layout, self._coding)
        if await probe.is_migration_needed():
            raise SchemaMismatch(
                f"namespace {self._layout.namespace!r} has data format 1: run `python -m "
                "durable_redis migrate` first"
            )
        for found in await probe.probe(self._layout.tags):
            if found.layout:
                self._layout.check_partitions(found.layout)

    def as_source(self) -> Source:
        return Source(self, self._server, self._layout)


@asynccontextmanager
async def open_source(url: str, **options: object) -> AsyncGenerator[Source]:
    """Opens a namespace. Raises: `Misconfigured`, `SchemaMismatch`."""
    options.pop("stream", None)  # the stream only mirrors the queue
    options.pop("retention", None)  # with it, reading would purge the names of expired workflows
    client, others = client_of(url)
    # The options come from the command line, and the store checks them.
    make_store = cast("Callable[..., _UnchangedStore]", _UnchangedStore)
    store = make_store(client, **options)
    store.owns(client, *others)
    async with store:
        yield store.as_source()
