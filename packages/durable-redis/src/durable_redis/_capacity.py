"""The largest value that a server accepts. It drops a connection that sends a larger one."""

from collections.abc import Callable, Sequence
from typing import Self, cast

from redis.exceptions import ConnectionError as RedisConnectionError
from redis.exceptions import ResponseError

from durable_core.backend.sizes import VALUE_REMEDY
from durable_core.errors import TooLarge
from durable_redis._connection import Argument, Reply, SharedConnection, as_bytes, flat, packed

SETTINGS = ("proto-max-bulk-len", "client-query-buffer-limit")
_SPARE = 32 * 1024  # bytes of the query buffer left for the rest of the command and for others
# Every server accepts a value of this size, because neither setting can be lower than a megabyte.
ALWAYS_TAKEN = 1024 * 1024 - _SPARE
_PRECISION = 1 / 32  # the relative precision of a limit that is found by probing


class LargeValue(bytes):
    """An argument that may be too large for the server, with its workflow and key for the error."""

    workflow: str
    key: str

    @classmethod
    def of(cls, data: bytes, workflow: str, key: str) -> Self:
        """Returns the data, labelled with its workflow and key."""
        named = cls(data)
        named.workflow, named.key = workflow, key
        return named


def named(argument: Argument, workflow: str, key: str) -> Argument:
    """Returns an argument of a script, as a `LargeValue` if a server may refuse it."""
    data = as_bytes(argument)
    return LargeValue.of(data, workflow, key) if len(data) > ALWAYS_TAKEN else argument


class Capacity:
    """Refuses a command that one server would not accept, before it is sent.

    Only accepted sizes are cached, so a raised setting takes effect immediately.
    """

    def __init__(self, connect: Callable[[], SharedConnection]) -> None:
        self._connect = connect
        self._taken = ALWAYS_TAKEN

    async def check(self, command: tuple[Argument, ...]) -> None:
        """Raises `TooLarge` if an argument is larger than the server accepts."""
        largest = max(map(as_bytes, command), key=len)
        size = len(largest)
        if size <= self._taken:
            return
        limit = await self._configured()
        if limit is not None:
            self._taken = limit
        else:
            await self._find_by_trying(size)
        if size > self._taken:
            about = "about " if limit is None else ""
            reason = (
                f"it has {size:,} bytes, and the server accepts {about}{self._taken:,} at most. "
                f"{VALUE_REMEDY}; or raise the server's {' and '.join(SETTINGS)}"
            )
            if isinstance(largest, LargeValue):
                raise TooLarge(reason, largest.workflow, largest.key)
            raise TooLarge(reason)

    async def _configured(self) -> int | None:
        """Returns the limit by the server's settings, or `None` if it does not show them."""
        try:
            bulk, buffer = [_value(await self._send("CONFIG", "GET", name)) for name in SETTINGS]
        except ResponseError:
            return None
        return None if bulk is None or buffer is None else min(bulk, buffer - _SPARE)

    async def _find_by_trying(self, size: int) -> None:
        """Probes whether the server accepts this size and, if not, roughly what its limit is."""
        if await self._takes(size):
            self._taken = max(self._taken, size)
            return
        taken, refused = min(self._taken, size - 1), size
        while refused - taken > taken * _PRECISION:
            tried = min(taken * 2, (taken + refused) // 2)
            if await self._takes(tried):
                taken = tried
            else:
                refused = tried
        self._taken = taken

    async def _takes(self, size: int) -> bool:
        """Sends that many bytes to a script that ignores them.

        They count as refused if that fails twice while the server keeps responding.
        """
        for _ in range(2):
            try:
                await self._send("EVAL", "return 1", 0, bytes(size))
            except RedisConnectionError, ResponseError:
                # Check that the server still responds: in an outage this raises.
                await self._send("EVAL", "return 1", 0)
            else:
                return True
        return False

    async def _send(self, *command: Argument) -> Reply:
        """Sends a command on a connection of its own: other calls must not be lost with it."""
        connection = self._connect()
        try:
            return await connection.send(packed(*command))
        finally:
            await connection.aclose()


def _value(reply: Reply) -> int | None:
    """Returns the number in a reply of CONFIG GET for one setting."""
    found = cast("Sequence[bytes]", flat(reply))
    return int(found[1]) if found else None
