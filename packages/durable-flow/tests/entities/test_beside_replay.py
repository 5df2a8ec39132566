"""`replay` judges the lines and the requests of entities rightly, and writes nothing."""

from dataclasses import dataclass
from datetime import timedelta

import pytest
from wallets import Expire, Forward, Pay, Wallet, wallet

from durable_conformance.testing import ManualClock, MemoryDurable, replay, skip_time
from durable_core.errors import Misconfigured
from durable_flow import entity
from durable_flow.runtime import Worker, cancel, result

HOUR = timedelta(hours=1)


@pytest.fixture
def store():
    return MemoryDurable(clock=ManualClock())


async def histories(store):
    listed = await store.workflows()
    return {one.workflow: await store.checkpointer.history(one.workflow) for one in listed}


async def problems(store, function):
    before = await histories(store)
    replays = [await replay(store, workflow, function) for workflow in before]
    assert await histories(store) == before
    return {one.workflow: one.problems[0] for one in replays if not one.ok}


async def test_the_same_code_fits_at_every_moment(store):
    for number, event in enumerate([Pay(5), Pay(-9), Expire(HOUR), Forward("b", 1)]):
        await wallet.send(store, "a", event, once=number)
    await wallet.send(store, "ended", Pay(-1), once=1)
    assert await problems(store, wallet) == {}
    for _ in range(2):
        await skip_time(store, [wallet], until=HOUR / 2)
        await cancel(store, wallet.id("a"))
        assert await problems(store, wallet) == {}
    assert (await wallet.state(store, "a")).payments == [5, -1, 0]


async def test_a_state_or_a_waiting_message_that_the_code_cannot_read_is_a_problem(store):
    @dataclass
    class Total:
        payments: int = 0

    @entity(name="wallet")
    async def other_state(run, event: Pay | Expire, state: Total) -> int: ...

    @entity(name="wallet")
    async def fewer_messages(run, event: Pay, state: Wallet) -> int: ...

    await wallet.send(store, "a", Pay(5), once=1)
    await Worker(store).settle([wallet])
    await wallet.send(store, "a", Expire(HOUR), once=2)
    assert "NotParsed" in (await replay(store, "wallet/a", other_state)).problems[0]
    assert "class Expire" in (await replay(store, "wallet/a", fewer_messages)).problems[0]


async def test_a_workflow_cannot_take_over_an_entity(store):
    async def plain(run): ...

    await wallet.send(store, "a", Pay(5), once=1)
    await Worker(store).settle([wallet])
    assert set(await problems(store, plain)) == {"wallet/a", "wallet/a/1"}


def with_step(name):
    @entity(name="door")
    async def door(run, event: str) -> None:
        if event == "broken":
            raise Misconfigured("a bug")
        await run.step(name, str, returns=str)
        await run.sleep("open", HOUR)

    return door


async def test_a_cancel_that_a_request_ignores_hides_no_problem(store):
    door = with_step("unlock")
    await door.send(store, 1, "open", once=1)
    await Worker(store).settle([door])
    await cancel(store, door.id(1, 1))
    assert await problems(store, door) == {}
    assert list(await problems(store, with_step("renamed"))) == ["door/1/1"]


async def test_a_skipped_request_fits(store):
    door = with_step("unlock")
    await door.send(store, 1, "broken", once=1)
    await Worker(store).settle([door])
    await cancel(store, door.id(1, 1))
    await Worker(store).settle([door])
    assert (await result(store, door.id(1, 1))).cancelled
    assert await problems(store, door) == {}
