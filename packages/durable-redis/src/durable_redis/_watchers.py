"""How callers wait for results, at a cost that does not depend on how many of them wait."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Iterable

from redis.exceptions import RedisClusterException, RedisError

from durable_core.contract import Failed, Finished
from durable_redis._coding import number, parts, text
from durable_redis._connection import Argument
from durable_redis._schema import Layout
from durable_redis._server import Server

type Result = Finished[object] | Failed | None

_POLL = 1.0  # seconds between polls, which find ended workflows that were not announced
# Seconds to pause after a poll that found no ended workflow that this process watches.
_PAUSE = 0.02
# The server's keys for watchers expire so many milliseconds after the last poll.
_KEYS_LAST = 10_000
_FEWEST_NAMES, _MOST_NAMES = 100, 10_000  # bounds for the number of ids that one poll may return


class Watchers:
    """Those who wait for the workflows of one partition to end. [DUR-RESULT]

    An end in this process wakes the watchers of that workflow immediately. For other processes, one
    task blocks until the end of a watched workflow is announced, and then polls which workflows
    have ended since it last polled. It also polls once a second, because the set of watched
    workflows can expire or be evicted, and an end is then not announced.

    A subscription is a future. Its result is `True` if the workflow has finished, and `False` if
    the subscriber has to read the result and subscribe again.
    """

    def __init__(
        self,
        server: Server,
        layout: Layout,
        partition: int,
        read: Callable[[str], Awaitable[Result]],
    ) -> None:
        self._server, self._read = server, read
        self._layout, self._partition = layout, partition
        self._subscribed: dict[str, set[asyncio.Future[bool]]] = {}
        # the subscription of the last read that found no result, for the `watch` that follows it
        self._kept: tuple[str, asyncio.Future[bool]] | None = None
        self._polling: asyncio.Task[None] | None = None

    async def read(self, workflow: str) -> Result:
        """Reads the result of a workflow. A `watch` that follows does not have to read it again."""
        self._server.check_home()
        # Subscribe before the read, so that an end just after the read is not missed.
        ended: asyncio.Future[bool] = asyncio.get_running_loop().create_future()
        self._subscribed.setdefault(workflow, set()).add(ended)
        try:
            found = await self._read(workflow)
        except BaseException:
            self._unsubscribe(workflow, ended)
            raise
        if found is None:
            self._drop_kept()
            self._kept = workflow, ended
        else:
            self._unsubscribe(workflow, ended)
        return found

    async def watch(self, workflow: str, seconds: float) -> None:
        """Returns when a workflow has a result, or after so many seconds."""
        self._server.check_home()
        # Time is measured by the event loop, whose clock freezegun can leave running.
        loop = asyncio.get_running_loop()
        deadline = loop.time() + seconds
        while (left := deadline - loop.time()) > 0:
            if self._kept is not None and self._kept[0] == workflow and not self._kept[1].done():
                (_, ended), self._kept = self._kept, None
                if await self._wait(workflow, ended, left):
                    return
            elif await self.read(workflow) is not None:
                return

    async def _wait(self, workflow: str, ended: asyncio.Future[bool], seconds: float) -> bool:
        """Waits for a subscription, and returns whether the workflow has finished."""
        if self._polling is None or self._polling.done():
            self._polling = self._server.background(self._poll(), "durable-redis watchers")
        timer = ended.get_loop().call_later(seconds, _settle, ended, False)
        try:
            if await self._server.run("watch", self._layout.of(workflow), workflow, _KEYS_LAST):
                return False
            return await ended
        finally:
            timer.cancel()
            self._unsubscribe(workflow, ended)

    def notify(self, workflow: str, *, has_finished: bool = False) -> None:
        """Wakes the watchers of a workflow."""
        for ended in self._subscribed.pop(workflow, ()):
            _settle(ended, has_finished)

    def _unsubscribe(self, workflow: str, ended: asyncio.Future[bool]) -> None:
        subscribed = self._subscribed.get(workflow)
        if subscribed is not None:
            subscribed.discard(ended)
            if not subscribed:
                del self._subscribed[workflow]

    def _drop_kept(self) -> None:
        if self._kept is not None:
            self._unsubscribe(*self._kept)
            self._kept = None

    async def _poll(self) -> None:
        since: Argument = ""
        keys = self._layout.of_partition(self._partition)
        try:
            while self._subscribed:
                most = min(max(len(self._subscribed), _FEWEST_NAMES), _MOST_NAMES)
                reply = await self._server.run("ended_since", keys, since, most, _KEYS_LAST)
                clock, last_entry, names = parts(reply)
                since = number(clock)
                watched = self._subscribed.keys()
                own = list(watched if names is None else watched & map(text, parts(names)))
                self._notify_all(own)
                if not own:
                    await sleep(_PAUSE)
                await self._listen(text(last_entry))
                self._drop_kept()
        finally:  # After an error each watcher reads by itself, and gets the error if it persists.
            self._notify_all(self._subscribed)

    def _notify_all(self, workflows: Iterable[str]) -> None:
        for workflow in list(workflows):
            self.notify(workflow)

    async def _listen(self, last_entry: str) -> None:
        """Blocks until a workflow that any process watches has ended, or the next poll is due."""
        ends = self._layout.ends(self._partition)
        try:
            await self._server.listen(f"ends of {self._partition}", {ends: last_entry}, _POLL)
        except RedisError, RedisClusterException, OSError:
            await sleep(_POLL)  # the next poll raises the error if it persists


def _settle(ended: asyncio.Future[bool], has_finished: bool) -> None:
    if not ended.done():
        ended.set_result(has_finished)
