"""Keeps a step's rate limits while it waits for a pooled connection. [RUN-STEP-RATE-CONNECTION]"""

import asyncio
from collections.abc import Callable, Generator
from concurrent import futures
from contextlib import contextmanager
from functools import partial, wraps

from sqlalchemy import Engine, PoolProxiedConnection, QueuePool, exc
from sqlalchemy.util import await_only

from durable_flow.limit._late import AttemptRates, attempt_rates


@contextmanager
def keeping_rates() -> Generator[None]:
    """Patches `Engine.raw_connection` for the block, since a pool has no event before its wait."""
    original = Engine.raw_connection

    @wraps(original)
    def raw_connection(self: Engine) -> PoolProxiedConnection:
        rates = _rates_to_keep(is_async=self.dialect.is_async)
        if rates is None:
            return original(self)
        return _connect_within(rates, self, partial(original, self))

    Engine.raw_connection = raw_connection  # type: ignore[method-assign]
    try:
        yield
    finally:
        Engine.raw_connection = original  # type: ignore[method-assign]


def note_full_server() -> None:
    """Tells the step's rate limits that a blocking engine waits for a free server connection."""
    if (rates := _rates_to_keep(is_async=False)) is not None:
        rates.note_wait()


def _rates_to_keep(*, is_async: bool) -> AttemptRates | None:
    rates = attempt_rates.get()
    if rates is None or rates.is_settled or rates.has_ended:
        return None
    would_block_loop = rates.is_in_loop and not is_async
    return None if would_block_loop else rates


def _connect_within(
    rates: AttemptRates, engine: Engine, connect: Callable[[], PoolProxiedConnection]
) -> PoolProxiedConnection:
    pool = engine.pool
    # A pool does not expose `max_overflow`, so expect a wait as soon as its base size is in use. If
    # the wait turns out short, it costs no slot of the rate limit.
    if isinstance(pool, QueuePool) and pool.checkedout() >= pool.size():
        rates.note_wait()
    checkout = _Checkout(connect, is_async=engine.dialect.is_async)
    try:
        rates.wait_for_slots(checkout, exc.TimeoutError)
    except BaseException:
        checkout.release()
        raise
    rates.is_settled = True
    return checkout.connection


class _Checkout:
    """Implements the `Checkout` protocol for SQLAlchemy's pool. Async engines use a greenlet."""

    def __init__(self, connect: Callable[[], PoolProxiedConnection], *, is_async: bool) -> None:
        self.connection = connect()
        self._connect = connect
        self._is_async = is_async
        self._is_held = True

    def acquire(self) -> None:
        if not self._is_held:
            self.connection = self._connect()
            self._is_held = True

    def release(self) -> None:
        if self._is_held:
            self._is_held = False
            self.connection.close()

    def wait(self, reply: futures.Future[float | None], seconds: float) -> None:
        if not self._is_async:
            futures.wait([reply], seconds)
            return
        # The caller reads the exception from `reply`, so asyncio must not log it as lost.
        done = asyncio.wrap_future(reply)
        done.add_done_callback(lambda _: done.cancelled() or done.exception())
        await_only(asyncio.wait([done], timeout=seconds))
