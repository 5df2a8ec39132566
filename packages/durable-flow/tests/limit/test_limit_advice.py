"""Follows the manual's advice on limits."""

import asyncio

from hold_bench import LOCK, MINUTE, SECOND
from timed_world import in_virtual_time, now

from conformance.scenarios.programs.virtual_time import VirtualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Retry
from durable_flow import Limit, workflow
from durable_flow.runtime import Run, Worker, cancel, result, start, start_many


async def test_a_higher_rate_empties_the_wait_list_within_minutes(shop):
    limit = Limit("mail", per_hour=2)

    @shop.add
    async def mail(run: Run) -> None:
        await shop.step(run, "send", limit=limit)

    await shop.start(*(f"mail/{number}" for number in range(40)))
    assert len(shop.done) == 2
    limit = Limit("mail", per_hour=1_000)
    for _ in range(3):
        await shop.settle(MINUTE)
    assert len(shop.done) == 40
    assert await shop.waiters() == []


async def test_the_last_rate_of_a_workflow_is_strict(shop):
    @workflow(limit=(LOCK, Limit("mail", per_minute=1)))
    async def mail(run: Run) -> None:
        await shop.step(run, "send")

    shop.functions["mail"] = mail
    await shop.start("other/1", "mail/1", "mail/2", "mail/3")
    for _ in range(3):
        await shop.settle(MINUTE)
    await shop.go("other/1")
    assert shop.done == ["other/1 in", "mail/1 send"]
    await shop.settle(MINUTE)
    assert shop.done[2:] == ["mail/2 send"]


@in_virtual_time
async def test_a_step_with_a_retry_policy_gives_up_under_a_busy_limit():
    attempts = []

    async def send(name: str) -> None:
        attempts.append(name)
        raise ConnectionError

    async def mail(run: Run) -> None:
        limit = Limit("mail", per_second=1)
        await run.step("send", send, run.workflow, limit=limit, retry=Retry(attempts=3))

    store = MemoryDurable(clock=VirtualClock())
    names = [f"mail/{number}" for number in range(10)]
    await start_many(store, dict.fromkeys(names))
    async with Worker(store).running(mail):
        for name in names:
            assert isinstance(await result(store, name, wait=MINUTE), Failed)
    assert sorted(attempts) == sorted(names * 3)


@in_virtual_time
async def test_the_attempts_of_a_shielded_step_limit_the_wait_of_a_cancellation():
    async def ship() -> None:
        raise ConnectionError

    async def order(run: Run) -> None:
        await asyncio.shield(run.step("ship", ship, retry=Retry(attempts=5, most=2 * SECOND)))

    store = MemoryDurable(clock=VirtualClock())
    await start(store, "order/1")
    async with Worker(store).running(order):
        await asyncio.sleep(1)
        await cancel(store, "order/1")
        assert isinstance(await result(store, "order/1", wait=MINUTE), Failed)
    assert now() < 10
