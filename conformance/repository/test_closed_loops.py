"""What a test leaves in a closed loop reaches its own log, and no later one."""

import asyncio
import gc

from conformance.repository import closed_loops


def with_unread_exception():
    loop = asyncio.new_event_loop()
    future = loop.create_future()
    future.set_exception(ConnectionError())
    loop.close()
    return future


def test_only_the_loops_of_this_test_report(caplog):
    futures = [with_unread_exception()]
    closed_loops.pytest_runtest_setup()
    futures.append(with_unread_exception())
    del futures[0]
    gc.collect()
    assert not caplog.records
    futures.clear()
    gc.collect()
    assert "never retrieved" in caplog.text
