"""`durable versions`, and what `list --stuck` says of a version that no worker has."""

import asyncio
import json
import sys
from datetime import timedelta

import pytest
from click.testing import CliRunner

from durable_console._cli import main
from durable_core.contract import Wait
from durable_core.errors import GiveUp
from durable_flow import Run, workflow
from durable_flow.runtime import Worker, open, start
from durable_flow.runtime.history import RUNNING_STEP


def order_of(version):
    @workflow(name="order", version=version)
    async def order(run: Run, ending: str) -> None:
        if ending == "fails":
            raise GiveUp("no stock")
        if ending == "waits":
            await run.awaiting("go", bool)

    return order


v1, v2 = order_of(1), order_of(2)


async def nothing(run): ...


@pytest.fixture
async def url(tmp_path):
    return f"sqlite:///{tmp_path}/shop.db"


@pytest.fixture
async def store(url):
    async with open(url) as store:
        for number, deployed in enumerate([[v1], [v1, v2]], 1):
            for ending in "fails", "waits", "ends":
                await v1.start(store, f"{number} {ending}", ending)
            await Worker(store).settle(deployed)
        await v1.start(store, "later", "ends", delay=timedelta(days=1))
        yield store


async def durable(url, *arguments, status=0):
    env = {"DURABLE_URL": url, "DURABLE_APP": None}
    ended = await asyncio.to_thread(CliRunner().invoke, main, arguments, env=env)
    assert ended.exit_code == status, ended.output
    return ended.output


async def counts(url):
    rows = map(json.loads, (await durable(url, "versions", "order", "--json")).splitlines())
    return [(row["version"], row["unfinished"], row["failed"], row["workers"]) for row in rows]


async def announced(store):
    while not any(one.is_active for one in await store.roster()):  # noqa: ASYNC110
        await asyncio.sleep(0.01)


async def test_it_counts_the_unfinished_and_failed_runs_of_each_version(store, url):
    assert await counts(url) == [(1, 1, 1, None), (2, 1, 1, None), (None, 1, 0, None)]
    assert "new" in await durable(url, "versions")


async def test_it_says_none_only_for_a_name_and_a_queue_that_exist(store, url):
    await start(store, "refund/1")
    await Worker(store).settle({"refund": nothing})
    assert await durable(url, "versions", "refund") == "none\n"
    assert await durable(url, "versions", "refund/", "--queue", "default") == "none\n"
    assert "name order_v1: omit it" in await durable(url, "versions", "order_v1", status=1)
    assert "did you mean order?" in await durable(url, "versions", "Order", status=1)
    assert "the queue mial" in await durable(url, "versions", "order", "--queue", "mial", status=1)


async def test_a_name_that_only_a_worker_has_exists(url):
    async with open(url) as store, Worker(store).running([v2]):
        await announced(store)
        assert await durable(url, "versions", "order") == "none\n"


async def test_it_counts_an_id_that_is_only_the_name(url):
    async with open(url) as store:
        await start(store, "order", "waits")
        await Worker(store).settle([v1])
    assert await counts(url) == [(1, 1, 0, None)]


async def test_doctor_names_a_version_that_no_worker_has_before_its_runs_are_due(store, url):
    async with Worker(store).running([v1]):
        await announced(store)
        said = await durable(url, "doctor", status=1)
    assert "has version 2 of order, which 1 run needs, such as order/2 waits" in said
    assert "version 1 of" not in said


async def test_it_counts_the_workers_of_each_version(store, url):
    async with Worker(store).running([v2]):
        await announced(store)
        assert [row[-1] for row in await counts(url)] == [0, 1, None]
        assert json.loads(await durable(url, "workers", "--json"))["names"] == ["order"]


async def test_show_names_a_version_above_1(store, url):
    assert "version" not in await durable(url, "show", "order/1 waits")
    assert "\nversion 2\n" in await durable(url, "show", "order/2 waits")
    assert json.loads(await durable(url, "show", "order/2 ends", "--json"))["version"] == 2


async def test_replay_checks_each_run_with_its_own_version(store, url, monkeypatch):
    monkeypatch.setitem(sys.modules, "orders", sys.modules[__name__])
    assert "5 replayed, 0 incompatible" in await durable(url, "replay", "orders:v1", "orders:v2")
    said = await durable(url, "replay", "orders:v1", status=1)
    assert "order/2 waits: it needs a function of version 2" in said


async def test_list_names_the_version_that_no_worker_has(store, url):
    await v1.signal(store, "2 waits", "go", True)
    await Worker(store).settle([v1])
    async with Worker(store).running([v1]):
        await announced(store)
        said = await durable(url, "list", "--stuck")
    assert "has version 2 of order, which order/2 waits needs" in said


async def test_list_names_the_version_of_a_run_that_was_lost_in_a_slow_step(url):

    async with open(url, lease=timedelta(seconds=1)) as store:
        await v1.start(store, 1, "waits")
        (turn,) = await store.begin(timedelta(0), timedelta(minutes=5))
        await store.renew(turn, waiting=[Wait("time", "charge", turn.holder.at, RUNNING_STEP)])
        async with Worker(store).running([v2]):
            await announced(store)
            while (await v1.status(store, 1)).state != "sleeping":  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            said = await durable(url, "list", "--stuck")
    assert "has version 1 of order, which order/1 needs" in said
