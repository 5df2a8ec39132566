"""`crash_everywhere` with steps that raise once."""

import random
from datetime import timedelta

import pytest
from orders import Orders

from durable_conformance.testing import crash_everywhere
from durable_core import Retry, Run


async def test_cleanup_and_compensation_survive():
    """RUN-SETTLE: the engine acts as under a worker, and known steps do not run again."""
    shop = Orders()

    async def order(run: Run) -> str:
        await shop.step(run, "reserve", retry=Retry(attempts=2))
        try:
            await run.transact("pack", lambda _: shop.apply("pack"), str)
            try:
                return await shop.step(run, "ship")
            except ConnectionError:
                await shop.step(run, "refund")
                raise
        finally:
            await shop.step(run, "release")

    survived = await crash_everywhere(order, ignore=[shop], raise_once=True)
    assert survived.keys == ("input", "reserve", "pack", "ship", "release")
    assert (shop.tried["ship"], shop.tried["refund"]) == (1, 1)


async def test_a_loop_with_pauses_survives():
    """RUN-SETTLE: it repeats a step whose exception is recorded."""
    shop = Orders()

    async def order(run: Run) -> int:
        for number in range(3):
            try:
                await shop.step(run, "ship")
                break
            except ConnectionError:
                await run.sleep(f"pause {number}", timedelta(hours=1))
        return number

    assert (await crash_everywhere(order, ignore=[shop], raise_once=True)).value == 0


async def test_a_fault_on_the_path_of_a_failure_is_found_only_with_the_option():
    """RUN-SETTLE: no step raises by default."""
    shop = Orders()

    async def order(run: Run) -> str:
        try:
            return await shop.step(run, "ship")
        except ConnectionError:
            return await shop.step(run, f"refund {random.random()}")

    await crash_everywhere(order, ignore=[shop])
    with pytest.raises(AssertionError, match="with 'ship' raising once, crashed just after"):
        await crash_everywhere(order, ignore=[shop], raise_once=True)
