"""Notes that a program has a custom codec, which an empty store would not show otherwise."""

from contextlib import suppress

from redis.exceptions import ResponseError

from durable_redis._schema import Layout
from durable_redis._server import Server


async def write(server: Server, layout: Layout) -> None:
    """Writes the note, unless it is there, or the server or the user may only read."""
    if not await exists(server, layout):
        with suppress(ResponseError):
            await server.send("SET", _key(layout), "custom")


async def exists(server: Server, layout: Layout) -> bool:
    """Returns whether any program has written the note."""
    return await server.send("EXISTS", _key(layout)) == 1


def _key(layout: Layout) -> bytes:
    return f"{layout.tags[0]}:layout:codec".encode()
