"""An application's test replaces `asyncio.sleep`, to skip the pauses of its steps."""

import asyncio
from datetime import timedelta
from unittest import mock

from durable_core import Finished
from durable_flow.runtime import Worker, result, start


async def poll() -> str:
    await asyncio.sleep(600)
    return await asyncio.to_thread(str, "ready")


async def export(run):
    return await asyncio.gather(run.step("first", poll), run.step("second", poll))


async def test_a_mock_of_sleep_gets_only_the_calls_of_the_application(durable):
    await start(durable, "export/1")
    # A third call raises, so that a loop of the library fails and does not spin.
    with mock.patch("asyncio.sleep", side_effect=[None, None]) as sleep:
        async with Worker(durable).running(export):
            ended = await result(durable, "export/1", wait=timedelta(minutes=1))
    assert ended == Finished(["ready", "ready"])
    assert sleep.call_args_list == [mock.call(600)] * 2
