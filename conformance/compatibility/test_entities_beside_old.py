"""Entities beside the workers and the operators of 0.12, which knows nothing of them."""

import asyncio
import sys
from datetime import timedelta

import pytest

import durable_core
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.releases import RELEASES
from durable_core import Worker
from durable_core.errors import Misconfigured
from durable_flow import entity

OLD = """
import asyncio, sys
import durable_core

async def order(run):
    pass

async def main(url, call, workflow):
    async with durable_core.open(url) as store:
        if call:
            await getattr(durable_core, call)(store, workflow)
        await durable_core.Worker(store).settle({"order": order})

asyncio.run(main(*sys.argv[1:]))
"""

pytestmark = pytest.mark.parametrize("release", [case_in_turn(RELEASES["829cb439"], "entities")])


def basket_with(*, has_bug):
    @entity
    async def basket(run, item: str, items: list[str]) -> list[str]:
        if item == "bug" and has_bug:
            raise Misconfigured("a bug")
        items.append(item)
        return items

    return basket


broken, basket = basket_with(has_bug=True), basket_with(has_bug=False)


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path}/shop.db"


@pytest.fixture
async def store(url):
    async with durable_core.open(url) as opened:
        yield opened


@pytest.fixture
def old(release, checkout, url):
    """Makes a call of the release, if any, and then lets its worker take all that is due."""

    async def run(call="", workflow=""):
        command = sys.executable, "-c", OLD, url, call, workflow
        process = await asyncio.create_subprocess_exec(
            *command, env=checkout(release).environment("durable-core", "durable-sqlite")
        )
        assert await process.wait() == 0

    return run


async def fill(store, *items):
    for item in items:
        await basket.send(store, 1, item, once=item)
    await Worker(store).settle([broken])


async def items_after_next_look(store):
    await store.scheduler.make_due(basket.id(1))
    async with Worker(store).running([basket]):
        return await basket.ask(store, 1, "last", once="last", timeout=timedelta(seconds=20))


async def test_an_old_worker_leaves_a_key_to_a_current_one(store, old):
    await fill(store, "bread", "bug")
    await durable_core.revive(store, basket.id(1, "bug"))
    await basket.send(store, 1, "tea", once="tea")
    await old()
    assert await items_after_next_look(store) == ["bread", "bug", "tea", "last"]


async def test_an_old_cancel_of_a_key_loses_nothing(store, old):
    await fill(store, "bread")
    await basket.send(store, 1, "tea", once="tea")
    await old("cancel", basket.id(1))
    assert await items_after_next_look(store) == ["bread", "tea", "last"]


async def test_an_old_cancel_skips_a_failed_request(store, old):
    await fill(store, "bread", "bug", "tea")
    await old("cancel", basket.id(1, "bug"))
    assert await items_after_next_look(store) == ["bread", "tea", "last"]


async def test_a_request_that_an_old_release_deletes_runs_again(store, old):
    await fill(store, "bread", "bug", "tea")
    await old("delete", basket.id(1, "bug"))
    assert await items_after_next_look(store) == ["bread", "bug", "tea", "last"]


async def test_a_key_that_an_old_release_deletes_begins_anew_and_keeps_its_receipts(store, old):
    await fill(store, "bread", "bug", "tea")
    await old("delete", basket.id(1))
    await fill(store, "bread", "jam")
    assert await items_after_next_look(store) == ["jam", "last"]
    await basket.delete(store, 1)
    assert not await store.workflows()
