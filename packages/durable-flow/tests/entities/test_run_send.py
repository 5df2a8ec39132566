"""A workflow sends to an entity with `run.send`."""

import itertools
from contextlib import suppress

import pytest
from asking_bench import Shop, Transfers
from entity_bench import DAY, HOUR, Bench, Mortal

from durable_conformance.testing import crash_everywhere, simulate
from durable_core import Fenced, Finished, Retry, SizeLimits, set_limits
from durable_flow import BlockingRun, Saga, carrying, current_step, entity, workflow
from durable_flow.runtime import Run, delete


class Tips(Shop):
    def __init__(self, **options):
        super().__init__(**options)

        @self.serve
        async def tip(run: Run, cents: int) -> None:
            await run.send("tip", self.account, 1, cents)

        @self.serve
        def plain_tip(run: BlockingRun, cents: int) -> None:
            run.send("tip", self.account, 1, cents)

        self.tip, self.plain_tip = tip, plain_tip


@pytest.mark.parametrize("name", ["tip", "plain_tip"])
async def test_the_workflow_does_not_wait_for_the_entity(name):
    """RUN-ENTITY-RUN-SEND"""
    shop = Tips(queue="accounts")
    assert (await shop.run(getattr(shop, name), 5), shop.booked) == (Finished(None), [])
    await shop.work(queue="accounts")
    assert shop.booked == [5]


async def test_a_crash_at_any_call_sends_once():
    """RUN-ENTITY-RUN-SEND"""
    for calls in itertools.count():
        shop = Tips(queue="accounts")
        await shop.tip.start(shop.store, 1, 5)
        has_died = await shop.work_until_killed(calls)
        await shop.work(queue="accounts")
        await shop.work(HOUR)
        await shop.work(queue="accounts")
        assert (await shop.result(shop.tip), shop.booked) == (Finished(None), [5])
        if not has_died:
            break


@pytest.mark.slow
async def test_a_cancellation_after_any_crash_undoes_just_what_was_sent():
    """RUN-ENTITY-RUN-SEND"""
    for calls in itertools.count():
        bank = Transfers(queue="purses")

        @workflow(retry=Retry.forever())
        async def reserve(run: Run, bank=bank) -> None:
            async with Saga(run) as saga:
                await run.send("debit", bank.purse, "ada", -30)
                saga.undo("debit", bank.give_back, "ada", run.idempotency_key("debit"))
                await run.awaiting("confirmed", bool)

        bank.functions.append(reserve)
        await reserve.start(bank.store, 1)
        has_died = await bank.work_until_killed(calls)
        await reserve.cancel(bank.store, 1)
        await bank.recover()
        assert (await reserve.result(bank.store, 1)).cancelled
        assert await bank.cents_of("ada") == 100
        if not has_died:
            break


async def test_a_workflow_whose_id_comes_back_cannot_send_another_message():
    """RUN-ENTITY-RUN-SEND"""
    shop = Tips()
    for cents in 5, 5, 6:
        await delete(shop.store, "tip/1")
        shop.clock.advance(HOUR)
        await shop.run(shop.tip, cents)
    assert "OnceReused" in await shop.failure()
    assert shop.booked == [5]


async def test_a_step_a_workflow_and_a_wrong_message_are_refused():
    shop = Shop()

    @shop.serve
    async def wrong(run: Run, case: int) -> None:
        async def in_step() -> None:
            await run.send("tip", shop.account, 1, 5)

        if case == 0:
            await run.step("outer", in_step)
        await run.send("tip", *[(shop.pay, 1, 5), (shop.account, 1, "five")][case - 1])

    for case, said in enumerate(["only the workflow function", "takes an @entity", "Misconfig"]):
        assert said in (await shop.run(wrong, case, key=case)).reason
    assert await shop.ids("account/") == []


@pytest.mark.parametrize("method", ["send", "ask"])
async def test_a_message_has_the_context_of_its_workflow_or_of_a_block(method):
    """RUN-CONTEXT-CHOSEN"""
    seen = []

    def read() -> None:
        seen.append(current_step().context["tenant"])

    @entity
    async def audit(run: Run, _: None) -> None:
        await run.step("read", read)

    @workflow
    def report(run: BlockingRun) -> None:
        getattr(run, method)("own", audit, 1, None)
        with carrying(lambda: {"tenant": "globex"}):
            getattr(run, method)("other", audit, 1, None)

    bench = Bench(audit, report)
    with carrying(lambda: {"tenant": "acme"}):
        await report.start(bench.store, 1)
    await bench.work()
    assert seen == ["acme", "globex"]


async def test_a_crash_test_counts_it_as_a_step():
    shop = Tips()

    @workflow
    async def thank(run: Run) -> str:
        await run.send("tip", shop.account, 1, 5)
        return "sent"

    steps = set()
    survived = await crash_everywhere(thank, check=lambda ended: steps.add(ended.steps))
    assert survived.value == "sent"
    assert ("tip",) in steps


@pytest.mark.slow
async def test_a_simulation_handles_the_message_once():
    @entity
    async def jar(run: Run, cents: int, tips: list[int]) -> None:
        tips.append(cents)

    @workflow
    async def tip(run: Run) -> None:
        await run.send("tip", jar, 1, 5)

    async def scenario(sim):
        await tip.start(sim.store, 1)
        await sim.run(until=DAY)
        assert await jar.state(sim.store, 1) == [5] or sim.cancelled

    await simulate(scenario, [jar, tip], fail_on_io=True)


@pytest.mark.slow
async def test_a_full_backlog_delays_the_message():
    """RUN-ENTITY-RUN-SEND: also if its own message has filled it before a crash."""
    for calls in itertools.count():
        shop = Tips(queue="accounts")
        mortal = Mortal(shop.store, calls)
        for store in shop.store, mortal.store:
            set_limits(store, SizeLimits(messages=1))
        await shop.tip.start(shop.store, 1, 5)
        await shop.tip.start(shop.store, 2, 5)
        with suppress(Fenced):
            await shop.worker(mortal.store).settle(shop.functions)
        for _ in range(4):
            shop.clock.advance(HOUR)
            await shop.worker().settle(shop.functions)
            await shop.work(queue="accounts")
        assert [await shop.result(shop.tip, key) for key in (1, 2)] == [Finished(None)] * 2
        assert shop.booked == [5, 5]
        if not mortal.is_dead:
            break


async def test_a_request_does_not_wait_for_room_in_its_own_key():
    """RUN-ENTITY-RUN-SEND"""

    @entity
    async def jar(run: Run, cents: int, tips: list[int]) -> None:
        tips.append(cents)
        if cents == 0:
            await run.send("first", jar, 1, 1)
            await run.send("second", jar, 1, 2)

    bench = Bench(jar)
    set_limits(bench.store, SizeLimits(messages=1))
    await jar.send(bench.store, 1, 0, once="open")
    await bench.worker().settle(bench.functions)
    assert await jar.state(bench.store, 1) == [0, 1, 2]
