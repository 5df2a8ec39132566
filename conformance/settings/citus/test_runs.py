"""Lists of runs and `start_next`, with the runs of one name spread over the nodes."""

import asyncio
import re
from collections import Counter
from pathlib import Path

import pytest

from durable_core import GiveUp
from durable_flow import workflow
from durable_flow.runtime import Run, Worker
from durable_postgres import _catalog

pytestmark = pytest.mark.slow

GUIDE = Path(__file__).parents[3] / "docs/how-to/postgres.md"


async def shout(text: str) -> str:
    return text.upper()


@workflow
async def order(run: Run, how: str) -> str:
    if how == "bad":
        raise GiveUp("no stock")
    if how == "wait":
        await run.awaiting("approved", bool)
    return await run.step("shout", shout, how)


async def keys_by_pages(store, **filters):
    keys, after = [], None
    while page := await order.runs(store, after=after, limit=3, **filters):
        keys += [int(run.key) for run in page]
        after = page[-1].cursor
    return keys


async def check_pages(store):
    keys = list(range(24))
    for key in keys:
        await order.start(store, key, "good", tags={"half": key % 2, "third": key % 3})
    assert await keys_by_pages(store) == keys[::-1]
    assert await keys_by_pages(store, status="open") == keys[::-1]
    assert await keys_by_pages(store, tags={"half": 0}) == keys[::2][::-1]
    assert await keys_by_pages(store, tags={"half": 0, "third": 0}) == [18, 12, 6, 0]
    assert await keys_by_pages(store, prefix="2") == [23, 22, 21, 20, 2]


@pytest.mark.parametrize("is_tag_common", [False, True])
async def test_pages_have_each_run_once_and_the_newest_first(shop, is_tag_common, monkeypatch):
    if is_tag_common:
        monkeypatch.setattr(_catalog, "_COMMON_TAG", 2)
    async with shop.open() as store:
        await check_pages(store)


async def test_pages_are_the_same_with_the_optional_index(empty, monkeypatch):
    monkeypatch.setattr(_catalog, "_COMMON_TAG", 2)  # only a common tag is looked up through it
    (create,) = re.findall(r"CREATE INDEX[^;]*_newest[^;]*", GUIDE.read_text("utf-8"))
    async with empty.open(layout="citus") as store:
        empty.query(create.replace("ON ", f"ON {empty.schema}."))
        await check_pages(store)


async def test_runs_show_their_status_values_and_calls(shop):
    inputs = {"succeeded": "good", "failed": "bad", "open": "wait", "cancelled": "wait"}
    async with shop.open() as store:
        for status, how in inputs.items():
            await order.start(store, status, how, tags={"shop": 1})
        await order.cancel(store, "cancelled")
        await Worker(store).settle([order])
        for status, how in inputs.items():
            run = await order.describe(store, status)
            assert (run.status, run.input, run.tags) == (status, how, {"shop": "1"})
            assert await order.runs(store, status=status) == [run]
            assert await order.runs(store, status=status, tags={"shop": 1}) == [run]
        (call,) = await order.calls(store, "succeeded")
        assert (call.name, call.result) == ("shout", "GOOD")


async def test_concurrent_callers_start_each_number_once_with_local_commits(shop):
    two_phase = Counter()
    async with shop.open() as store:
        for number in 1, 2, 3:
            with shop.counting(two_phase, "start_next"):
                runs = await asyncio.gather(*(order.start_next(store, 7, "good") for _ in range(4)))
            assert {run.key for run in runs} == {f"7#{number}"}
            assert sum(run.is_new for run in runs) == 1
            await Worker(store).settle([order])
        listed = [one.workflow for one in await store.workflows()]
    assert listed == ["order/7#1", "order/7#2", "order/7#3"]
    assert two_phase.total() == 0
