"""Unusual ways in which a workflow goes on after the exception of a step."""

import asyncio
from contextlib import suppress

import pytest
from orders import HOUR, ORDER, Orders

from durable_core import Failed, Finished, Retry, Run, keys, revive
from durable_core.errors import DuplicateStep, NotEncodable


@pytest.fixture
def shop():
    return Orders()


async def test_a_loop_in_a_postponed_cleanup_is_not_refused_forever(shop):
    """RUN-CAUGHT-CLEANUP"""
    spun = []

    async def order(run: Run):
        try:
            await shop.step(run, "ship")
        finally:
            for _ in range(1_000):
                with suppress(ConnectionError):
                    await shop.step(run, "release")
                    break
            else:
                spun.append(True)

    await shop.run(order, ship=1)
    assert (shop.done, spun) == (["release"], [])


async def test_a_loop_that_repeats_an_earlier_step_too_records_no_exception(shop):
    """RUN-CAUGHT"""

    async def order(run: Run):
        while True:
            with suppress(ConnectionError):
                await shop.step(run, "pack")
                return await shop.step(run, "ship")

    assert await shop.run(order, ship=1) == Finished("ship")
    assert [key for key in await shop.records() if key.startswith(keys.AGAIN)] == []


async def test_arguments_whose_comparison_raises_are_no_repetition(shop):
    """RUN-STEP-NAME"""

    class Array:
        __hash__ = None

        def __eq__(self, other):
            raise ValueError("the truth value of an array is ambiguous")

    async def train(_) -> None:
        pass

    async def order(run: Run):
        await run.step("train", train, Array())
        with suppress(ConnectionError):
            await shop.step(run, "ship")
        try:
            await run.step("train", train, Array())
        except DuplicateStep:
            return "duplicate"

    assert await shop.run(order, attempts=1, ship=1) == Finished("duplicate")


async def test_the_cleanup_of_a_task_that_is_cancelled_for_a_failure_waits_for_the_retry(shop):
    """RUN-CAUGHT-CLEANUP"""

    async def order(run: Run):
        async def reserve():
            try:
                await asyncio.Event().wait()
            finally:
                await shop.step(run, "release")

        reserving = asyncio.create_task(reserve())
        [shipped] = await asyncio.gather(shop.step(run, "ship"), return_exceptions=True)
        reserving.cancel()
        await asyncio.gather(reserving, return_exceptions=True)
        if isinstance(shipped, Exception):
            raise shipped

    assert await shop.run(order, ship=1) == Finished(None)
    assert shop.done == ["ship", "release"]


async def test_a_step_is_revived_although_a_sibling_made_a_call_while_it_was_parked(shop):
    """RUN-STEP-RETRY"""

    async def order(run: Run):
        async def notify():
            await shop.step(run, "mail")
            await run.sleep("pause", HOUR)

        await asyncio.gather(notify(), shop.step(run, "ship", retry=Retry(attempts=1)))

    assert isinstance(await shop.run(order, ship=1), Failed)
    await revive(shop.store, ORDER)
    assert await shop.work(order) == Finished(None)


async def test_an_exception_that_the_store_refuses_is_recorded_in_short(shop, monkeypatch):
    """RUN-CAUGHT-CLASS"""
    record = shop.store.checkpointer.record

    async def record_if_small(holder, key, value, **options):
        if len(repr(value)) > 2_000:
            raise NotEncodable("it is too large")
        return await record(holder, key, value, **options)

    monkeypatch.setattr(shop.store.checkpointer, "record", record_if_small)

    async def ship() -> None:
        raise ConnectionError("away", ["x" * 100] * 100)

    async def order(run: Run):
        try:
            await run.step("ship", ship)
        except ConnectionError as error:
            await run.sleep("pause", HOUR)
            return len(error.args)

    assert await shop.run(order) == Finished(0)
