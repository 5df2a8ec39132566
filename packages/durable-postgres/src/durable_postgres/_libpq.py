"""Waits for the answer to what was sent with `psycopg.pq`, the driver's thin layer over libpq.

Why not a cursor: it costs as much as the server needs for a record. So the statements that every step waits for go without one.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress

from psycopg.errors import error_from_result
from psycopg.pq import ExecStatus
from psycopg.pq.abc import PGconn, PGresult


async def answer_of(wire: PGconn) -> PGresult:
    """Returns the result of the last statement that was sent. After a cancellation the connection has to be closed.

    Raises: the driver's errors.
    """
    loop, socket, results = asyncio.get_running_loop(), wire.socket, list[PGresult]()
    done: asyncio.Future[None] = loop.create_future()

    def go_on() -> None:
        if done.done():
            return
        try:
            if is_sending and not wire.flush():
                loop.remove_writer(socket)
            wire.consume_input()
            while not wire.is_busy():
                if (result := wire.get_result()) is None:
                    return done.set_result(None)
                results.append(result)
        except Exception as error:
            stop()  # at once: libpq has closed the socket, and the next one that is opened may get its number
            done.set_exception(error)

    def stop() -> None:
        while undo:
            with suppress(OSError):  # the socket is closed
                undo.pop()(socket)

    is_sending, undo = wire.flush(), [loop.remove_reader]
    loop.add_reader(socket, go_on)
    if is_sending:
        loop.add_writer(socket, go_on)
        undo.append(loop.remove_writer)
    try:
        await done
    finally:
        stop()
    if results[-1].status == ExecStatus.FATAL_ERROR:
        raise error_from_result(results[-1])
    return results[-1]
