"""Each lost worker is an attempt of a job, and a row of a workflow."""

import re
from datetime import timedelta

import pytest
from workbench import Workbench

from asking import ask, console
from durable_console._cli import workflow_text
from durable_console._service.run_view import RunView
from durable_core import Retry
from durable_flow._timeline.timeline import build_timeline
from durable_flow.blocking import BlockingClient
from durable_flow.jobs import current_job
from durable_flow.runtime import Run, start, status

HOUR = timedelta(hours=1)
LOST = "its worker crashed, was killed or stalled"


class Desk(Workbench):
    async def lose_worker(self):
        assert await self.store.begin(timedelta(0), HOUR)
        self.clock.advance(2 * HOUR)

    async def work(self, function, **options):
        await self.settle_rounds({"ingest": function}, 1, HOUR, **options)

    async def shown(self):
        """Returns the rows of `durable show`, after comparing its lost ones with the page's."""
        store = self.store
        one, now = await status(store, "ingest/1"), await store.scheduler.now()
        failure = await store.failure("ingest/1")
        timeline = build_timeline(one, await store.checkpointer.history("ingest/1"), failure, now)
        text = workflow_text.workflow(RunView(one, {}, failure=failure, now=now, timeline=timeline))
        page = (await ask(console(store), "/workflow?id=ingest/1")).text
        assert page.count(">worker lost<") == text.count(LOST)
        rows = text.partition("WORKER")[2].strip().split("\n\n")[0].splitlines()
        assert not any(LOST in row and re.search("ago|now", row) for row in rows)
        assert not re.search(r"ended [^<]*</p>\s*<p[^>]*>Its worker crashed", page)
        return [(row.split("  ")[0], LOST in row) for row in rows]


@pytest.fixture
async def desk():
    desk = Desk()
    await start(desk.store, "ingest/1", {})
    return desk


async def test_lost_attempts_stand_between_the_failed_ones_and_use_up_no_retry(desk):
    numbers = []

    @BlockingClient("sqlite:///unused.db").job(name="ingest", retry=Retry(attempts=2))
    def ingest():
        numbers.append(current_job().attempt)
        raise OSError

    await desk.lose_worker()
    assert await desk.shown() == [("attempt 1", True)]  # before any worker has noted it
    await desk.lose_worker()
    await desk.work(ingest.workflow)
    await desk.lose_worker()
    await desk.work(ingest.workflow)
    is_lost = [True, True, False, True, False]
    assert await desk.shown() == [(f"attempt {n}", lost) for n, lost in enumerate(is_lost, 1)]
    assert numbers == [1, 2]


async def test_a_workflow_has_a_row_for_a_lost_worker(desk):
    def store() -> None:
        pass

    async def ingest(run: Run) -> None:
        await run.step("store", store)

    await desk.lose_worker()
    await desk.work(ingest)
    assert await desk.shown() == [("lost worker", True), ("store", False)]


async def test_the_cause_of_an_interrupted_pass_is_not_guessed_beside_a_lost_worker(desk):
    store = desk.store
    for step in "first", "second":
        (turn,) = await store.begin(timedelta(0), HOUR)
        await store.checkpointer.record(turn.holder, step, 1)
        desk.clock.advance(2 * HOUR)
    one, now = await status(store, "ingest/1"), await store.scheduler.now()
    timeline = build_timeline(one, await store.checkpointer.history("ingest/1"), None, now)
    assert timeline.passes[0].was_cut
    assert "interrupted" not in workflow_text.workflow(RunView(one, {}, now=now, timeline=timeline))
