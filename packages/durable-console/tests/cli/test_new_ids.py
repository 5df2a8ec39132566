"""Start and Fork read a new id alike, in the CLI and the console, and refuse one that is a slip."""

from contextlib import asynccontextmanager
from datetime import timedelta

import pytest
from desk import text_of
from polling import until

from asking import ask, confirm
from durable_flow.runtime import Worker, start


async def quote(run):
    return await run.step("price", price)


async def price() -> int:
    return 7


class Entry:
    """One of the four ways to make a workflow."""

    def __init__(self, desk, way):
        self._desk, self._way = desk, way
        self.is_fork = "fork" in way

    async def make(self, typed):
        """Returns the ids that are new, and what was said."""
        before = await self._ids()
        match self._way:
            case "start":
                said = await self._desk.cli("start", typed)
            case "fork":
                said = await self._desk.cli("fork", "quote/1", typed, "--before", "price")
            case "/start":
                said = await self._post(workflow=typed)
            case _:
                said = await self._post(workflow="quote/1", step="price", new=typed)
        return sorted(await self._ids() - before), said

    async def _post(self, **form):
        return text_of((await confirm(self._desk.site, self._way, form)).text)

    async def _ids(self):
        return {one.workflow for one in await self._desk.store.workflows()}


@pytest.fixture(params=["start", "fork", "/start", "/fork"])
async def entry(request, desk):
    await start(desk.store, "quote/1")
    await desk.settle({"quote": quote})
    desk.clock.advance(timedelta(hours=1))  # that worker has not named its functions
    return Entry(desk, request.param)


@asynccontextmanager
async def worker_with(desk, *names):
    async def has_announced():
        return any(one.worker == "live" for one in await desk.store.roster())

    async with Worker(desk.store, name="live").running(dict.fromkeys(names, quote)):
        await until(has_announced)
        yield


@pytest.mark.parametrize("typed", [" quote/2 ", "\u200b'quote/2'\r\n"])
async def test_what_was_pasted_around_it_is_dropped(entry, typed):
    assert (await entry.make(typed))[0] == ["quote/2"]


async def test_twin_an_id_that_exists_keeps_its_spaces(desk):
    await start(desk.store, "quote/2 ")
    assert "was started before" in await desk.cli("start", "quote/2 ")


@pytest.mark.parametrize(
    ("typed", "advice"),
    [("Quote/2", "mean quote/2?"), ("quote / 2", "mean quote/2?"), ("  ", "the id is empty")],
)
async def test_a_slip_is_refused_without_a_worker(entry, typed, advice):
    made, said = await entry.make(typed)
    assert (made, advice in said) == ([], True), said


@pytest.mark.parametrize("typed", ["qoute/2", "2"])
async def test_a_name_that_no_worker_has_is_refused(desk, entry, typed):
    async with worker_with(desk, "quote", "offer"):
        made, said = await entry.make(typed)
    assert made == []
    assert ("as in quote/2" if entry.is_fork else "have offer, quote") in said


async def test_without_a_worker_only_a_start_may_have_a_new_name(entry):
    assert (await entry.make("offer/2"))[0] == ([] if entry.is_fork else ["offer/2"])


@pytest.mark.parametrize(
    ("typed", "name"), [("offer/2", "offer"), ("offer", "offer"), ("2", ""), ("quote/2", "mail")]
)
async def test_twin_a_worker_has_the_name_or_the_store_has(desk, entry, typed, name):
    async with worker_with(desk, name):
        assert (await entry.make(typed))[0] == [typed]


async def test_twin_a_worker_that_has_not_named_its_functions_may_have_it(desk):
    await start(desk.store, "quote/1")
    await desk.settle({"quote": quote})
    async with worker_with(desk, "quote"):
        assert "offer/1 started" in await desk.cli("start", "offer/1")


async def test_twin_the_workers_of_another_queue_do_not_count(desk):
    async with worker_with(desk, "quote"):
        answer = await ask(desk.site, "/start", {"workflow": "train/1", "queue": "gpu"})
    assert answer.status == 303
