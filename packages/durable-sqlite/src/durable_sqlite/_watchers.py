"""The callers that wait for a result, or for an entry of a stream.

A commit of this store wakes only the watchers of the workflows that it changed. After a commit of
another connection, one query checks all watched workflows.
"""

import asyncio
from collections.abc import Mapping, Sequence
from functools import partial
from typing import NamedTuple

from durable_sqlite import _sql
from durable_sqlite._channel import Channel
from durable_sqlite._notifications import POLL, LogWatcher
from durable_sqlite._reader import Reader
from durable_sqlite._transaction import Changes, Tx

# The pause between two queries, in seconds for each workflow that they check. So the queries take a
# small share of the time, however many callers wait.
_PAUSE_EACH = 0.000_04


class Topic:
    """Futures that each wait until a workflow's number exceeds a threshold.

    The number is that of its last stream entry, or 1 once the workflow has ended.
    """

    def __init__(self, statement: str) -> None:
        self._statement = statement
        self.waiting: dict[str, dict[asyncio.Future[None], int]] = {}

    def __repr__(self) -> str:
        return f"<Topic of {len(self.waiting)} workflows>"

    def read(self, tx: Tx, workflows: Sequence[str]) -> dict[str, int]:
        """Returns the numbers of the workflows that have one. It runs in the reading thread."""
        return dict(tx.execute(self._statement, (_sql.listed(workflows),)).fetchall())

    def add(self, workflow: str, future: asyncio.Future[None], after: int) -> None:
        """Registers a future, to be woken when the workflow's number exceeds `after`."""
        self.waiting.setdefault(workflow, {})[future] = after

    def remove(self, workflow: str, future: asyncio.Future[None]) -> None:
        """Forgets a future."""
        futures = self.waiting[workflow]
        del futures[future]
        if not futures:
            del self.waiting[workflow]

    def wake(self, numbers: Mapping[str, int]) -> None:
        """Wakes the futures whose threshold is below their workflow's number."""
        for workflow, number in numbers.items():
            for future, after in self.waiting.get(workflow, {}).items():
                if number > after:
                    _wake(future)

    def wake_all(self) -> None:
        """Wakes all that wait."""
        for futures in self.waiting.values():
            for future in futures:
                _wake(future)


class _NoResult(NamedTuple):
    """A read that found no result, with `Watchers.events` before it, and the time after it."""

    workflow: str
    events: int
    at: float


class Watchers:
    """The watchers of one store, in one event loop.

    `on_writer` reads on the connection that writes, where SQLite counts the commits of others.

    Clauses: [DUR-RESULT] [STR-READ]
    """

    def __init__(
        self,
        path: str,
        loop: asyncio.AbstractEventLoop,
        reader: Reader,
        on_writer: Reader,
        channel: Channel,
    ) -> None:
        self._loop, self._reader, self._on_writer, self._channel = loop, reader, on_writer, channel
        self._results, self._streams = Topic(_sql.HAVE_ENDED), Topic(_sql.HAVE_PUBLISHED)
        self._log = LogWatcher(path)
        self._version: object = None
        self._poll_timer: asyncio.TimerHandle | None = None
        self._is_polling = self._is_querying = self._should_query = self._is_closed = False
        self._no_result: _NoResult | None = None
        self.events: int = 0  # counts the events that may have woken a watcher

    def __repr__(self) -> str:
        return f"<Watchers of {self._count()} workflows>"

    async def result(self, workflow: str, seconds: float) -> None:
        """Returns when the workflow has ended or the time is over, or earlier after an error."""
        last = self._no_result
        is_checked = (
            last is not None
            and (last.workflow, last.events) == (workflow, self.events)
            and self._loop.time() - last.at < POLL
        )
        await self._wait(self._results, workflow, 0, seconds, is_checked=is_checked)

    async def entry(self, workflow: str, after: int, seconds: float) -> None:
        """Returns when the stream has an entry after a number, or the time is over."""
        await self._wait(self._streams, workflow, after, seconds, is_checked=False)

    def saw_no_result(self, workflow: str, events: int) -> None:
        """Notes that a read found no result, so that a wait just after it need not read again.

        `events` is the value of `self.events` before the read.
        """
        self._no_result = _NoResult(workflow, events, self._loop.time())

    def committed(self, changes: Changes) -> None:
        """Wakes those that wait for what this store has committed."""
        self.events += 1
        self._results.wake(dict.fromkeys(changes.ended, 1))
        self._streams.wake(changes.published)

    def query(self) -> None:
        """Queries all watched workflows, as soon as the last query and its pause are over."""
        self.events += 1
        self._should_query = self._is_querying
        if self._is_querying or self._is_closed or not self._count():
            return
        self._is_querying = True
        read = partial(self._read_all, list(self._results.waiting), list(self._streams.waiting))
        self._reader.read(read).add_done_callback(self._queried)

    def close(self) -> None:
        """Ends every wait as if it had timed out."""
        self._is_closed = True
        if self._poll_timer is not None:
            self._poll_timer.cancel()
        self._wake_all()

    async def _wait(
        self, topic: Topic, workflow: str, after: int, seconds: float, *, is_checked: bool
    ) -> None:
        future: asyncio.Future[None] = self._loop.create_future()
        timer = self._loop.call_later(seconds, _wake, future)
        topic.add(workflow, future, after)
        try:
            if self._poll_timer is None:
                self._log.begin()
                self._channel.listen(self._loop, self.query)
                self._poll_timer = self._loop.call_later(POLL, self._poll)
            number = None if is_checked else await self._reader.look_up(topic.read, workflow)
            if number is None or number <= after:
                await future
        finally:
            timer.cancel()
            topic.remove(workflow, future)

    def _poll(self) -> None:
        """Finds the commits that no notification has announced."""
        if not self._count():
            self._poll_timer = None
            self._channel.stop_listening()
            return
        self._poll_timer = self._loop.call_later(POLL, self._poll)
        if not self._is_polling and self._log.should_query():
            self._is_polling = True
            self._on_writer.read(_version).add_done_callback(self._polled)

    def _polled(self, read: asyncio.Future[object]) -> None:
        self._is_polling = False
        if read.exception() is not None:
            self._wake_all()  # each caller then reads by itself, and gets the error
        elif read.result() != self._version:
            self._version = read.result()
            self.query()

    def _read_all(self, results: list[str], streams: list[str], tx: Tx) -> Changes:
        changes = Changes()
        if results:
            changes.ended.update(self._results.read(tx, results))
        if streams:
            changes.published.update(self._streams.read(tx, streams))
        return changes

    def _queried(self, read: asyncio.Future[Changes]) -> None:
        if read.exception() is None:
            self.committed(read.result())
        else:
            self._wake_all()
        self._loop.call_later(self._count() * _PAUSE_EACH, self._end_pause)

    def _end_pause(self) -> None:
        self._is_querying = False
        if self._should_query:
            self.query()

    def _wake_all(self) -> None:
        self._results.wake_all()
        self._streams.wake_all()

    def _count(self) -> int:
        return len(self._results.waiting) + len(self._streams.waiting)


def _version(tx: Tx) -> object:
    """Returns a value that changes whenever another connection commits.

    It includes `tx`, because the versions of two connections cannot be compared.
    """
    return tx, tx.execute(_sql.DATA_VERSION).fetchall()[0][0]


def _wake(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)
