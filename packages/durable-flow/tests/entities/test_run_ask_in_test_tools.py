"""`run.ask` under `crash_everywhere` and `simulate`."""

from dataclasses import dataclass

import pytest
from asking_bench import Shop, Transfers
from entity_bench import DAY, START

from durable_conformance.testing import crash_everywhere, simulate, skip_time
from durable_core import Failed, Finished, Retry
from durable_flow import BlockingRun, Saga, Undone, entity, workflow
from durable_flow.runtime import Run, cancel


@dataclass
class Reserved:
    shelf: str


@entity
async def stock(run: Run, count: int) -> Reserved:
    raise AssertionError("a crash test supplies the reply")


@entity
async def card(run: Run, cents: int) -> None:
    raise AssertionError("a crash test supplies the reply")


async def put_back(shelf: str) -> None: ...


@workflow(retry=Retry.forever())
async def checkout(run: Run) -> str:
    try:
        async with Saga(run) as saga:
            reserved = await run.ask("reserve", stock, "tea", 3)
            saga.undo("reserve", put_back, reserved.shelf)
            await run.ask("pay", card, "ada", 900)
    except Undone as undone:
        return undone.kind
    return reserved.shelf


@pytest.mark.slow
@pytest.mark.parametrize(("paid", "result"), [(None, "top"), (Failed("declined"), "Refused")])
async def test_a_crash_test_is_given_the_reply_or_a_refusal(paid, result):
    survived = await crash_everywhere(checkout, {"reserve": Reserved("top"), "pay": paid})
    assert survived.value == result


@pytest.mark.slow
@pytest.mark.parametrize("paid", [None, Failed("declined")])
async def test_a_crash_test_finds_no_reservation_without_its_undo(paid):
    def is_paid_or_put_back(ended):
        assert ended.steps in [(), ("reserve", "pay"), ("reserve", "undo: reserve")]

    await crash_everywhere(
        checkout,
        {"reserve": Reserved("top"), "pay": paid},
        check=is_paid_or_put_back,
        explore=True,
        raise_once=True,
        during_steps=True,
        fail_on_io=True,
    )


async def test_a_crash_test_of_a_def_workflow_is_given_the_reply():
    @workflow
    def reserve(run: BlockingRun) -> str:
        return run.ask("reserve", stock, "tea", 3).shelf

    assert (await crash_everywhere(reserve, {"reserve": Reserved("top")})).value == "top"


async def test_a_crash_test_names_the_call_that_has_no_answer():
    with pytest.raises(AssertionError, match="waits for 'pay', and `answers` has nothing"):
        await crash_everywhere(checkout, {"reserve": Reserved("top")})


@pytest.mark.slow
@pytest.mark.parametrize("target", ["bob", "closed"])
async def test_a_simulated_transfer_keeps_the_money(target):
    bank, ends = Transfers(target), []

    async def scenario(sim):
        bank.store = sim.store
        await bank.start()
        await sim.run(until=DAY)
        ends.append(await bank.check_money())

    await simulate(scenario, bank.functions)
    assert Finished("moved" if target == "bob" else "Refused") in ends


async def test_a_simulation_cancels_while_a_reply_is_awaited():
    bank = Transfers()

    @workflow(retry=Retry.forever())
    async def careless(run: Run) -> None:
        await run.ask("debit", bank.purse, "ada", -30)
        await run.ask("credit", bank.purse, "bob", 30)

    async def scenario(sim):
        bank.store = sim.store
        await careless.start(sim.store, 1)
        await sim.run(until=careless.id(1))
        assert await bank.cents_of("ada") + await bank.cents_of("bob") == 200

    with pytest.raises(AssertionError, match="careless/1 is cancelled"):
        await simulate(scenario, [bank.purse, careless])


async def test_a_simulation_names_the_request_that_holds_up_a_reply():
    bank = Transfers()
    bank.bugs.add("bob")

    async def scenario(sim):
        await bank.transfer.start(sim.store, 1, "bob")
        await sim.run(until="transfer/1")

    with pytest.raises((AssertionError, TimeoutError), match=r"purse/bob/.* holds up its key"):
        await simulate(scenario, bank.functions)


async def test_a_simulation_names_an_entity_that_it_lacks():
    bank = Transfers()

    async def scenario(sim):
        await bank.transfer.start(sim.store, 1, "bob")
        await sim.run(until="transfer/1")

    with pytest.raises(Exception, match="add the workflow or job of purse/ada"):
        await simulate(scenario, [bank.transfer])


async def test_skip_time_stops_at_a_held_up_key_and_goes_on_after_a_skip():
    shop = Shop({5: "before"})
    await shop.run(shop.pay, 5)
    assert await skip_time(shop.store, shop.functions, until="pay/1") is None
    assert shop.clock.now() < START + DAY
    await cancel(shop.store, await shop.request())
    assert await skip_time(shop.store, shop.functions, until="pay/1") == Finished("skipped")
