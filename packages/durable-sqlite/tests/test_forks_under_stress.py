"""Many forks while lockless children write. [ANY-FORK]

These notice a store that keeps the log, but lets SQLite empty its index when it connects again.
"""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from forked_children import FORKS, arrivals, connect, fork, lockless, needs_hold, rows

pytestmark = [*FORKS, needs_hold, pytest.mark.slow]

FORKS_OF_EACH_THREAD = 60


def acknowledged_rows(child):
    """Ends `insert_until_next_order`, and returns all that the child has written."""
    child.begin("insert", "last")
    names = child.result()
    child.result()
    return [*names, "last"]


async def test_a_busy_lockless_child_loses_no_row_in_60_forks(path, durable):
    with lockless(path) as child:
        child.call("insert", "first")
        child.begin("insert_until_next_order", "row")
        for _ in range(60):
            fork()
        written = acknowledged_rows(child)
    assert rows(path) == ["first", *written]


async def test_no_row_is_lost_among_two_writers_short_connections_and_two_forking_threads(
    path, durable
):
    # One short connection for every third fork, so that the store often has the only one.
    may_connect = threading.Semaphore(0)
    short_rows = [f"short {number}" for number in range(2 * FORKS_OF_EACH_THREAD // 3)]

    def fork_often():
        try:
            for number in range(FORKS_OF_EACH_THREAD):
                if number % 3 == 0:
                    may_connect.release()
                fork()
        finally:
            may_connect.release(len(short_rows))

    def connect_briefly():
        for name in short_rows:
            may_connect.acquire()
            with closing(connect(path)) as own:
                own.execute("INSERT INTO uploads VALUES (?)", [name])

    with lockless(path) as one, lockless(path) as other, ThreadPoolExecutor(3) as pool:
        one.begin("insert_until_next_order", "one")
        other.begin("insert_until_next_order", "other")
        threads = [pool.submit(work) for work in (fork_often, fork_often, connect_briefly)]
        for thread in threads:
            await asyncio.wrap_future(thread)
        written = acknowledged_rows(one) + acknowledged_rows(other)
    await durable.arrive("w", "parent", 1)
    await durable.aclose()
    assert sorted(rows(path)) == sorted(written + short_rows)
    assert await arrivals(path) == ["parent"]
