"""How a job has been doing: its latest runs, its share of failures and its durations."""

import asyncio
import json
from collections import Counter
from datetime import timedelta
from uuid import UUID

import pytest
from desk import text_of

import durable_core
import durable_flow.runtime
from asking import ask, console
from durable_console._service.reading.known_names import known_names
from durable_console._service.run_history import runs
from durable_console._service.run_history.runs import read_name_history
from durable_core import GiveUp
from durable_flow.blocking import BlockingClient
from durable_flow.jobs._records.ids import new_key
from durable_flow.runtime import Run, Worker, cancel, start
from durable_flow.schedule import schedule

SECOND, HOUR = timedelta(seconds=1), timedelta(hours=1)


@pytest.fixture
def few(monkeypatch):
    """Makes ten runs as many as a store can list, and four those that are shown."""
    monkeypatch.setattr(runs, "_MOST_LISTED", 10)
    monkeypatch.setattr(runs, "MOST_RUNS", 4)


async def work(run: Run) -> None:
    if await run.input(object) == "bad":
        raise GiveUp("out of paper")


def timed_key(desk):
    milliseconds = int(desk.clock.now().timestamp() * 1000)
    return str(UUID(int=milliseconds << 80 | 7 << 76 | 2 << 62))


def random_key(number):
    return str(UUID(int=(number + 1) * 0x9E3779B97F4A7C15F39CC0605CEDC835 % 2**128, version=4))


async def run_all(desk, name, number, key=None, gap=SECOND, value=None):
    """Runs some workflows one after the other, and returns their ids, the latest first."""
    ids = []
    for rank in range(number):
        ids.append(f"{name}/{timed_key(desk) if key is None else key(rank)}")
        await start(desk.store, ids[-1], value)
        await Worker(desk.store).settle({name: work})
        desk.clock.advance(gap)
    return ids[::-1]


async def shown(store, name):
    found = await read_name_history(store, name)
    return found.coverage, [run.listed.workflow for run in found.ended]


async def test_the_figures_are_those_of_the_runs(desk):
    async def pack(seconds: int) -> None:
        desk.clock.advance(seconds * SECOND)

    async def order(run: Run) -> None:
        given = await run.input(dict)
        await run.step("pack", pack, given["seconds"])
        if given["seconds"] == 9:
            raise GiveUp("<b>no</b> stock")

    for key, seconds in ("c", 1), ("a", 9), ("b", 2):
        await start(desk.store, f"order/{key}", {"seconds": seconds, "note": "<i>\x1b[2J"})
        await Worker(desk.store).settle({"order": order})
    desk.clock.advance(SECOND)
    await start(desk.store, "order/d")
    await cancel(desk.store, "order/d")
    await Worker(desk.store).settle({"order": order})

    found = json.loads(await desk.cli("runs", "order", "--json"))
    assert [(run["workflow"], run["state"], run["took"]) for run in found["runs"]] == [
        ("order/d", "cancelled", None),
        ("order/b", "finished", 2),
        ("order/a", "failed", 9),
        ("order/c", "finished", 1),
    ]
    assert (found["used"], found["failed_share"], found["median"]) == (4, 0.25, 2)
    assert found["slowest"]["workflow"] == "order/a"
    page, printed = await desk.page("runs?name=order"), await desk.cli("runs", "order")
    for text in text_of(page), printed:
        for part in "4 runs have ended", "25%", "9.00 s", "seconds=2", "<b>no</b>":
            assert part in text
    assert "<i>" not in page
    assert "\x1b" not in printed
    assert "<span>10 s</span><span>5 s</span><span>0</span>" in page
    assert "9.00 s |" in printed


@pytest.mark.parametrize("gap", [timedelta(milliseconds=1), SECOND, 500 * HOUR])
async def test_generated_keys_lead_to_the_latest_runs_behind_others_and_a_backlog(desk, few, gap):
    ids = await run_all(desk, "mail", 30, gap=gap)
    ids = await run_all(desk, "mail", 1, value="bad") + ids
    desk.clock.advance(200 * HOUR)
    await run_all(desk, "other", 12)
    for _ in range(12):
        desk.clock.advance(SECOND)
        await start(desk.store, f"mail/{timed_key(desk)}")
    assert await shown(desk.store, "mail") == ("enqueued last", ids[:4])


@pytest.mark.parametrize("key", [random_key, str, "0{}".format, "ü {}".format])
async def test_other_keys_are_called_latest_only_if_they_are(desk, few, key, monkeypatch):
    ids = await run_all(desk, "mail", 10, key)
    assert await shown(desk.store, "mail") == ("ended last", ids[:4])
    ids = await run_all(desk, "mail", 20, lambda rank: key(rank + 10))
    assert await shown(desk.store, "mail") == ("ended last", ids[:4])
    await run_all(desk, "other", 9)
    assert await shown(desk.store, "mail") == ("enqueued last", ids[:4])

    monkeypatch.setattr(runs, "_SEARCH_SECONDS", 0)
    monkeypatch.setattr(type(desk.store), "newest", lambda *_: asyncio.Event().wait())
    coverage, sample = await shown(desk.store, "mail")
    assert (coverage, sample[0]) == ("sample", ids[0])
    text = text_of(await desk.page("runs?name=mail"))
    assert "a sample of 4 runs" in text
    assert "latest" not in text.lower()


@pytest.mark.parametrize(("backlog", "coverage"), [(6, "enqueued last"), (7, "sample")])
async def test_other_keys_are_found_behind_a_short_backlog(desk, few, backlog, coverage):
    ids = await run_all(desk, "mail", 20, random_key)
    ids = await run_all(desk, "mail", 1, str, value="bad") + ids
    await run_all(desk, "other", 10)
    await durable_flow.runtime.start_many(
        desk.store, {f"mail/new {key}": 0 for key in range(backlog)}
    )
    said, found = await shown(desk.store, "mail")
    assert (said, found == ids[:4]) == (coverage, coverage != "sample")


@pytest.mark.parametrize("key", [random_key, "0{}".format, "z{}".format])
async def test_one_other_key_among_generated_ones_makes_no_sample(desk, few, key):
    ids = await run_all(desk, "mail", 15)
    ids = await run_all(desk, "mail", 1, key) + ids
    await run_all(desk, "other", 10)
    assert await shown(desk.store, "mail") == ("enqueued last", ids[:4])


async def test_the_runs_of_a_schedule_are_found_by_their_keys(desk, few):
    await schedule(desk.store, "report", "@hourly", zone="Asia/Tokyo")
    for _ in range(15):
        desk.clock.advance(HOUR)
        await Worker(desk.store).settle({"report": work})
    await run_all(desk, "other", 10)
    ids = [one.workflow for one in await desk.store.workflows(prefix="report/")]
    assert await shown(desk.store, "report") == ("enqueued last", ids[:-5:-1])


async def test_the_reads_do_not_grow_with_the_runs(desk, few, monkeypatch):
    read = Counter()
    workflows, history = desk.store.workflows, desk.store.checkpointer.history

    async def counting_workflows(**filters):
        page = await workflows(**filters)
        read.update(pages=1, rows=len(page))
        return page

    async def counting_history(workflow):
        read.update(histories=1)
        return await history(workflow)

    costs = []
    for number in 20, 80:
        await run_all(desk, "mail", number, gap=10 * SECOND)
        with monkeypatch.context() as patch:
            patch.setattr(desk.store, "workflows", counting_workflows)
            patch.setattr(type(desk.store.checkpointer), "history", staticmethod(counting_history))
            await read_name_history(desk.store, "mail")
        costs.append(dict(read))
        read.clear()
    for cost in costs:
        assert cost["pages"] <= 20
        assert cost["rows"] <= 30
        assert cost["histories"] == 4


async def test_a_name_links_to_its_page_wherever_it_stands(desk):
    await run_all(desk, "shop.tasks.charge_card", 1, str)
    await run_all(desk, "a&b", 1, str, value="bad")
    for path in "overview", "names", "failed", "list?name=a%26b", "workflow?id=a%26b/0":
        assert 'href="runs?name=a%26b"' in await desk.page(path)
    for path in "overview", "names", "runs?name=charge_card":
        assert 'href="runs?name=shop.tasks.charge_card"' in await desk.page(path)
    page = await desk.page("list?name=charge_card")
    assert 'href="list?name=shop.tasks.charge_card"' in page
    assert '<option value="shop.tasks.charge_card">' in page
    for command in ["runs", "charge_card"], ["list", "--name", "charge_card"], ["names"]:
        assert "shop.tasks.charge_card" in await desk.cli(*command)
    nameless = await ask(desk.site, "/runs")
    assert (nameless.status, "needs the name" in nameless.text) == (400, True)


async def test_a_name_costs_one_read_however_many_workflows_it_has(desk):
    ids = [f"{name}/{key}" for name in ("a", "a.b", "c") for key in range(25)]
    await durable_flow.runtime.start_many(desk.store, dict.fromkeys([*ids, "b"]))
    assert await known_names(desk.store, 4) == (["a.b", "a", "c"], True, [])
    assert await known_names(desk.store, 1) == (["a.b"], False, [])


@pytest.mark.slow
async def test_each_store_shows_the_latest_jobs_with_their_own_durations(url, few):
    with BlockingClient(url) as client:

        @client.job(name="invert")
        def invert(number: int) -> float:
            return 1 / number

    async with durable_core.open(url) as store:
        ids = []
        for number in [*range(1, 14), 0, 14]:
            key = new_key()
            await invert.workflow.start(store, key, {"number": number})
            await Worker(store).settle(invert.workflow)
            ids.insert(0, f"invert/{key}")
        assert await shown(store, "invert") == ("enqueued last", ids[:4])
        found = await read_name_history(store, "invert")
        assert [run.arguments for run in found.ended] == [f"number={n}" for n in (14, 0, 13, 12)]
        for run in found.ended:
            records = (await store.checkpointer.history(run.listed.workflow)).values()
            assert run.took in [written.took for written in records if written.took is not None]
        assert "25%" in (await ask(console(store), "/runs?name=invert")).text
