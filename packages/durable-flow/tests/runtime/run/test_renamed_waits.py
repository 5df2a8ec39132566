"""`replay` reports a wait that was renamed while the workflow was suspended at it."""

import asyncio

import pytest
from orders import HOUR, ORDER, Orders

from durable_conformance.testing import replay
from durable_core import Retry
from durable_flow.runtime import Again, Run, Worker, answer, cancel, signal, start


@pytest.fixture
def shop():
    return Orders()


def version(shop, wait="approved", *, before=None, beside=None, **options):
    async def order(run: Run):
        await shop.step(run, "charge")
        if before is not None:
            await before(run)
        if beside is not None:
            await asyncio.gather(run.awaiting(wait, bool, **options), beside(run))
        elif wait:
            await run.awaiting(wait, bool, **options)
            await run.awaiting("packed", bool)
        await shop.step(run, "ship")

    return order


async def is_open(store):
    pass


async def is_answered(store):
    await answer(store, ORDER, "approved", True)


async def has_a_signal(store):
    await signal(store, ORDER, "approved", True, once="event 1")


async def has_an_early_signal(store):
    await signal(store, ORDER, "packed", True)


STATES = pytest.mark.parametrize("state", [is_open, is_answered, has_a_signal, has_an_early_signal])


@STATES
@pytest.mark.parametrize("options", [{}, {"timeout": HOUR, "default": False}])
async def test_a_renamed_wait_is_reported(shop, state, options):
    """RUN-REPLAY-WAIT"""
    await shop.run(version(shop))
    await state(shop.store)
    replayed = await replay(shop.store, ORDER, version(shop, "accepted", **options))
    assert not replayed.ok
    assert "it waits for 'accepted', and has not reached 'approved'" in str(replayed)
    assert "keep its name" in str(replayed)


@STATES
@pytest.mark.parametrize(
    "beside",
    [
        lambda run: run.awaiting("paid", bool),
        lambda run: run.sleep("deadline", 100 * HOUR),
        lambda run: run.step("mail", fail, retry=Retry(first=HOUR, most=HOUR, attempts=100)),
    ],
    ids=["a wait", "a sleep", "a step"],
)
async def test_a_renamed_wait_beside_another_call_is_reported(shop, state, beside):
    await shop.run(version(shop, beside=beside))
    await state(shop.store)
    assert await replay(shop.store, ORDER, version(shop, beside=beside))
    assert not await replay(shop.store, ORDER, version(shop, "accepted", beside=beside))


async def fail() -> None:
    raise ConnectionError


async def add_a_step(run: Run) -> None:
    await run.step("audit", fail)


async def add_a_sleep(run: Run) -> None:
    await run.sleep("cooling off", HOUR)


async def add_a_wait_behind_a_patch(run: Run) -> None:
    if await run.patched("review"):
        await run.awaiting("reviewed", bool)


@STATES
@pytest.mark.parametrize(
    "change",
    [
        {},
        {"before": add_a_step},
        {"before": add_a_sleep},
        {"before": add_a_wait_behind_a_patch},
        {"beside": lambda run: run.awaiting("reviewed", bool)},
        {"timeout": HOUR, "default": False},
    ],
    ids=["none", "step", "sleep", "patched wait", "parallel wait", "timeout"],
)
async def test_a_change_that_keeps_the_open_wait_fits(shop, state, change):
    """RUN-REPLAY-WAIT"""
    await shop.run(version(shop))
    await state(shop.store)
    assert await replay(shop.store, ORDER, version(shop, **change))


@STATES
async def test_a_step_in_place_of_the_open_wait_fits(shop, state):
    await shop.run(version(shop))
    await state(shop.store)
    assert await replay(shop.store, ORDER, version(shop, ""))


async def test_a_signal_that_has_come_before_the_first_pass_is_no_alarm(shop):
    async def order(run: Run):
        await run.awaiting("approved", bool)
        await run.awaiting("packed", bool)

    await start(shop.store, ORDER)
    await has_an_early_signal(shop.store)
    assert await replay(shop.store, ORDER, order)


async def test_a_cancelled_workflow_needs_no_signal(shop):
    await shop.run(version(shop))
    await cancel(shop.store, ORDER)
    assert await replay(shop.store, ORDER, version(shop, "accepted"))


async def test_an_iteration_that_ends_during_the_check_is_no_alarm(shop, monkeypatch):
    async def order(run: Run):
        number = await run.input(int)
        await run.awaiting(f"round {number}", bool)
        return Again(number + 1)

    await start(shop.store, ORDER, 0)
    await Worker(shop.store).settle(order)
    load_history = shop.store.checkpointer.history

    async def after_next_iteration(workflow):
        monkeypatch.undo()
        await signal(shop.store, ORDER, "round 0", True)
        await Worker(shop.store).settle(order)
        return await load_history(workflow)

    monkeypatch.setattr(shop.store.checkpointer, "history", after_next_iteration)
    assert await replay(shop.store, ORDER, order)
