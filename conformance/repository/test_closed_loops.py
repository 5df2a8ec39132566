"""What a test leaves in a closed loop reaches its own log, and no later one."""

import asyncio

from conformance.repository import closed_loops


def with_unread_exception(message):
    loop = asyncio.new_event_loop()
    future = loop.create_future()
    future.set_exception(ConnectionError(message))
    loop.close()
    return future


def test_only_the_loops_of_this_test_report(caplog):
    earlier = with_unread_exception("left by an earlier test")
    closed_loops.pytest_runtest_setup()
    own = with_unread_exception("left by this test")
    del earlier, own
    assert "left by this test" in caplog.text
    assert "left by an earlier test" not in caplog.text
