"""A deploy of the kernel over the workers of 0.14 or 0.15, and its rollback."""

import asyncio
from collections import Counter

import pytest

from conformance.compatibility import dumps
from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.releases import RELEASES
from conformance.compatibility.rolling_worker import ROUNDS, Shop
from conformance.compatibility.test_rolling_deploy import (
    EFFECTS_OF_A_ROUND,
    play_round,
    start,
    worker,
    workers_of,
)
from durable_core import Worker, status
from durable_core.errors import Misconfigured
from durable_core.history._engine_mark import NEEDS_LATER_RELEASE

pytestmark = [
    pytest.mark.slow,
    pytest.mark.usefixtures("new_engine"),
    pytest.mark.parametrize("store", ["sqlite", "postgres", "redis"]),
]


@pytest.fixture
def url(store):
    with dumps.empty(store) as empty:
        yield empty


@pytest.fixture
def old_worker(store, url, checkout, tmp_path):
    return lambda commit: worker(
        store, url, "old", tmp_path, checkout(RELEASES[commit]).environment()
    )


@pytest.fixture
def functions(tmp_path):
    shop = Shop("new", tmp_path)
    return {"order": shop.order, "part": shop.part}


async def assert_handed_over(durable, workflow, folder):
    """The earlier worker has played the first round, and no effect is repeated."""
    names = ["old", *["new"] * (ROUNDS - 1)]
    expected = [name for name in names for _ in range(EFFECTS_OF_A_ROUND)]
    assert await workers_of(durable, workflow) == expected
    assert set(Counter((folder / "effects").read_text().splitlines()).values()) == {1}


async def test_the_kernel_starts_only_after_0_14_has_stopped(
    store, url, old_worker, functions, tmp_path
):
    async with old_worker("be014b3b"), LAYOUTS[store].open(url) as durable:
        workflows = await start(durable, "handed-over", 1)
        await play_round(durable, workflows, 0)
        with pytest.raises(Misconfigured, match=r"'old@0\.14\.0' may be of release 0\.14"):
            await Worker(durable).run(functions)
    async with LAYOUTS[store].open(url) as durable, Worker(durable).running(functions):
        for number in range(1, ROUNDS):
            await play_round(durable, workflows, number)
        await assert_handed_over(durable, workflows[0], tmp_path)


async def test_after_a_rollback_to_0_15_a_marked_workflow_waits_for_the_kernel(
    store, url, old_worker, functions, tmp_path
):
    async with old_worker("348e5b72"), LAYOUTS[store].open(url) as durable:
        workflows = await start(durable, "handed-over", 1)
        await play_round(durable, workflows, 0)
    async with LAYOUTS[store].open(url) as durable:
        async with Worker(durable).running(functions):
            await play_round(durable, workflows, 1)
        async with old_worker("348e5b72"):
            await durable.deliver(workflows[0], 2)
            while NEEDS_LATER_RELEASE not in ((await status(durable, workflows[0])).reason or ""):  # noqa: ASYNC110
                await asyncio.sleep(0.02)
            async with Worker(durable).running(functions):  # it starts beside 0.15
                ended = await workers_of(durable, workflows[0])
        assert ended[:-1] == ["old"] * EFFECTS_OF_A_ROUND + ["new"] * (2 * EFFECTS_OF_A_ROUND - 1)
        assert set(Counter((tmp_path / "effects").read_text().splitlines()).values()) == {1}
