"""The guide's job that polls, under `simulate`."""

import re
from datetime import timedelta

import pytest

from durable_conformance.testing import simulate
from durable_flow import BlockingClient, Retry, Snooze
from examples.tests.pages import GUIDE


@pytest.fixture
def page():
    blocks = re.findall(r"```python\n(.*?)```", (GUIDE / "jobs.md").read_text(), re.DOTALL)
    client = BlockingClient("memory://")
    page = {"__name__": "jobs", "client": client, "Retry": Retry, "timedelta": timedelta}
    exec(next(block for block in blocks if "def publish_when_ready" in block), page)
    return page


@pytest.mark.slow
async def test_the_video_is_published_under_each_fault(page):
    job = page["publish_when_ready"]

    async def scenario(sim):
        answers, published = iter([False, False]), set()
        page.update(is_rendered=lambda _: next(answers, True), publish=published.add)
        handle = await job.adelay(7)
        await sim.run(until=handle.id)
        assert published == {7} or sim.cancelled

    await simulate(scenario, [job])


@pytest.mark.slow
async def test_it_gives_up_after_an_hour(page):
    job = page["publish_when_ready"]

    async def scenario(sim):
        polls = []
        page["is_rendered"] = polls.append
        handle = await job.adelay(7)
        await sim.run(until=handle.id)
        assert "give_up_after" in (await job.workflow.result(sim.store, handle.key)).reason
        assert len(polls) == 61

    await simulate(scenario, [job], skip=["crash", "lost reply", "outage", "cancel"])


@pytest.mark.slow
async def test_without_give_up_after_the_test_fails_and_does_not_hang(page):
    job = page["publish_when_ready"]
    page["Snooze"] = lambda delay, give_up_after: Snooze(delay)

    async def scenario(sim):
        handle = await job.adelay(7)
        await sim.run(until=handle.id)

    with pytest.raises(AssertionError, match="has snoozed 1,000 times"):
        await simulate(scenario, [job])
