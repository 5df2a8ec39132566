"""Searches several queues for work in one statement. [QUE-VIEW-WAIT]

Busy queues each get a few of a worker's slots. With a statement for each queue, a job on 14 queues
took 1.75 times the CPU of one on a single queue.
"""

import asyncio
import json
from collections import deque
from collections.abc import Sequence
from datetime import datetime
from typing import NamedTuple

from durable_postgres import _sql
from durable_postgres._connection import Connections
from durable_postgres._driver import Rows

MOST_TAKEN = 250  # workflows that one statement takes at most


class Search(NamedTuple):
    """The arguments of `workflow_begin_v4`."""

    queue: str
    lease: str
    budget: str
    most: int
    room: int
    worker: str
    asks: bool
    resume: datetime | None = None
    since: datetime | None = None
    taker: str | None = None


class _Call(NamedTuple):
    search: Search
    reply: asyncio.Future[Rows]


class Searches:
    """Sends the searches for work of a store and its views for other queues.

    Searches that arrive while a statement is in flight are sent together in the next one.
    """

    def __init__(self, connections: Connections) -> None:
        self._connections = connections
        self._waiting = deque[_Call]()
        self._sending: asyncio.Task[None] | None = None
        self.has_views: bool = False

    async def run(self, search: Search) -> Rows:
        """Returns the rows of `_sql.BEGIN`. The caller shields the call."""
        # A search with a worker's heartbeat (`asks`) runs alone. It also locks rows of other
        # queues, which a group might lock in another order.
        if not self.has_views or search.asks:
            return await self._run_alone(search)
        reply: asyncio.Future[Rows] = asyncio.get_running_loop().create_future()
        self._waiting.append(_Call(search, reply))
        if self._sending is None or self._sending.done():
            self._sending = self._connections.spawn(self._send())
        return await reply

    async def _run_alone(self, search: Search) -> Rows:
        return await self._connections.call(_sql.BEGIN_AS_TAKER, search, is_shielded=True)

    async def _send(self) -> None:
        group: list[_Call] = []
        try:
            while group := self._next_group():
                replies = await self._run_together([call.search for call in group])
                for call, rows in zip(group, replies, strict=True):
                    if not call.reply.done():
                        call.reply.set_result(rows)
        except Exception as error:  # the waiting calls would fail in the same way [ANY-ENDS]
            for call in (*group, *self._waiting):
                if not call.reply.done():
                    call.reply.set_exception(error)
        finally:
            for call in (*group, *self._waiting):  # has an effect only if this task was cancelled
                call.reply.cancel()
            self._waiting.clear()

    def _next_group(self) -> list[_Call]:
        """Takes the first calls. They are sorted, so that all workers lock queues in one order."""
        group: list[_Call] = []
        left = MOST_TAKEN
        while self._waiting and self._waiting[0].search.most <= left:
            call = self._waiting.popleft()
            if not call.reply.cancelled():
                group.append(call)
                left -= call.search.most
        return sorted(group, key=lambda call: call.search.queue)

    async def _run_together(self, searches: Sequence[Search]) -> list[Rows]:
        if len(searches) == 1:
            return [await self._run_alone(searches[0])]
        shares = [search._replace(room=search.room // len(searches)) for search in searches]
        params = (json.dumps(shares, default=str),)
        replies: dict[object, Rows] = {number: [] for number in range(1, len(searches) + 1)}
        for row in await self._connections.call(_sql.BEGIN_IN_QUEUES, params, is_shielded=True):
            replies[row[0]].append(row[1:])
        return list(replies.values())
