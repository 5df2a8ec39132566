"""Entities and their requests are described in the words of the manual."""

import pytest
from bank import HOUR
from desk import text_of

from durable_core import Retry
from durable_flow import entity
from durable_flow.runtime import Run, Worker, start


async def test_an_entity_whose_keys_are_idle_is_listed_as_an_entity(desk, bank):
    @entity(name="counter")
    async def counter(run: Run, step: int, seen: list[int]) -> None:
        seen.append(step)

    bank.functions["counter"] = counter
    await counter.send(desk.store, "acme", 1, once="first")
    await bank.functions["receipt"].start(desk.store, 1, 100)
    await bank.deposit("first", 1)  # whose key sleeps until its timer, and so has a row too
    await bank.work()
    said = (await desk.cli("names")).splitlines()
    assert said[-2:] == ["entities: account, counter", "other names: receipt"]
    overview = text_of(await desk.page("overview"))
    names = text_of(await desk.page("names"))
    assert "Entities: account, counter Other names: receipt" in overview
    assert "Entitiesaccount, counter Other namesreceipt" in names


async def test_a_key_without_a_state_has_nothing_saved(desk, bank):
    await bank.deposit("bad", 20, "before")
    await bank.work()
    assert "state   nothing is saved yet" in await desk.cli("show", "account/7")
    assert "Nothing is saved yet." in await desk.page("workflow?id=account/7")


@pytest.mark.parametrize(("attempts", "times"), [(2, "once"), (4, "3 times")])
async def test_interruptions_are_counted_as_a_lower_bound(desk, attempts, times):
    failures = []

    async def work() -> None: ...

    async def order(run):
        for number in range(len(failures) + 1):  # each pass gets one step further
            await run.step(f"part {number}", work)
        failures.append(ConnectionError())
        raise failures[-1]

    await start(desk.store, "order/1")
    for _ in range(attempts):
        await Worker(desk.store, retry=Retry(HOUR, HOUR)).settle({"order": order})
        desk.clock.advance(2 * HOUR)
    page = text_of(await desk.page("workflow?id=order/1"))
    assert f"Executions{attempts}" in page
    for said in page, await desk.cli("show", "order/1"):
        assert f"earlier, it was interrupted at least {times}" in said
