"""An operator's wakeup is never postponed. [RUN-WORK-THROTTLE-URGENT]"""

from datetime import timedelta

import pytest
from desk import text_of

from durable_core import Retry
from durable_flow.runtime import Worker, send, start

W = "feed/1"
HOUR = timedelta(hours=1)


@pytest.fixture
async def send_news(desk):
    """Returns a function that sends a message, and returns how often the step has run for it."""
    calls = []

    async def post() -> None:
        calls.append(None)
        raise ConnectionError("down")

    async def send_news():
        calls.clear()
        await send(desk.store, W, "news")
        worker = Worker(desk.store, retry=Retry(first=HOUR, most=HOUR))
        await worker.settle({"feed": lambda run: run.step("post", post)})
        return len(calls)

    await start(desk.store, W)
    assert [await send_news() for _ in range(23)][-2:] == [1, 0]
    return send_news


@pytest.mark.parametrize("command", ["retry", "wake"])
async def test_each_command_gets_one_pass(desk, send_news, command):
    for _ in range(2):
        await desk.cli(command, W)
        assert [await send_news(), await send_news()] == [1, 0]


async def test_the_button_gets_a_pass(desk, send_news):
    await desk.submit(await desk.page(f"workflow?id={W}"), "revive")
    assert await send_news() == 1


async def test_no_view_shows_the_markers(desk, send_news):
    await desk.cli("wake", W)
    await send_news()
    for shown in await desk.cli("show", W), text_of(await desk.page(f"workflow?id={W}")):
        assert "down" in shown
        assert "backoff:" not in shown
