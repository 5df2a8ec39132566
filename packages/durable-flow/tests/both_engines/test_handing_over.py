"""What core's engine and client leave to flow, and that flow goes on from there."""

import asyncio
from datetime import timedelta
from itertools import product

import pytest

import durable_core as core
import durable_flow
import durable_flow.runtime as flow
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished
from durable_core.errors import Misconfigured
from durable_core.history._formats import SAGA_SIGNS
from durable_flow.runtime.history._sagas import SIGNS
from durable_flow.runtime.run.current import current_run

DAY = timedelta(days=1)


class Shop:
    def __init__(self):
        self.clock = ManualClock()
        self.store = MemoryDurable(clock=self.clock)
        self.done = []

    async def do(self, action: str) -> str:
        self.done.append(action)
        return action

    async def settle(self, engine, function):
        await self.store.scheduler.make_due("order/1")
        await engine.Worker(self.store).settle({"order": function})
        return await engine.result(self.store, "order/1")

    async def order(self, run):
        try:
            await run.step("charge", self.do, "charge")
            approved = await run.awaiting("approved", bool)
            (message,) = await run.receive("address", str, after=None)
            return await run.step("ship", self.do, f"ship {approved} {message.value}")
        except core.Cancelled:
            return await run.step("refund", self.do, "refund")


@pytest.fixture
def shop():
    return Shop()


@pytest.mark.parametrize(
    ("client", "first", "second", "third"), list(product([core, flow], repeat=4))
)
async def test_either_engine_takes_any_pass_of_a_straight_line(shop, client, first, second, third):
    await client.start(shop.store, "order/1")
    await shop.settle(first, shop.order)
    await client.signal(shop.store, "order/1", "approved", True)
    await shop.settle(second, shop.order)
    await client.send(shop.store, "order/1", "Rome")
    assert await shop.settle(third, shop.order) == Finished("ship True Rome")
    assert shop.done == ["charge", "ship True Rome"]


async def in_a_task(run):
    await asyncio.create_task(run.now("now"))


async def restarts(run):
    return flow.Again(1) if await run.input(object) is None else None


async def asks_for_its_run(run):
    assert current_run() is run


async def has_a_saga(run):
    async with durable_flow.Saga(run):
        pass


def calling(function):
    def step() -> None:
        function()

    async def order(run):
        await run.step("call", step)

    return order


@pytest.mark.parametrize(
    "program",
    [
        in_a_task,
        restarts,
        asks_for_its_run,
        has_a_saga,
        calling(lambda: flow.tell("progress")),
        calling(lambda: flow.last_checkpoint(int, 0)),
        calling(durable_flow.current_step),
    ],
)
async def test_flow_finishes_a_program_that_core_has_refused(shop, program):
    await core.start(shop.store, "order/1")
    assert (await shop.settle(core, program)).reason.startswith("NeedsFlow")
    await flow.revive(shop.store, "order/1")
    assert await shop.settle(flow, program) == Finished(None)


async def test_core_names_each_member_that_only_flows_run_has(shop):
    async def list_members(run):
        return [name for name in dir(run) if not name.startswith("_")]

    await core.start(shop.store, "order/1")
    members = (await shop.settle(flow, list_members)).value
    for name in set(members) - set(dir(core.Run)):

        async def use(run, name=name):
            getattr(run, name)

        await core.start(shop.store, f"use/{name}")
        await core.Worker(shop.store).settle([use])
        assert f"uses run.{name}," in (await core.result(shop.store, f"use/{name}")).reason


async def test_a_cancellation_is_left_to_flow(shop):
    await core.start(shop.store, "order/1")
    await shop.settle(core, shop.order)
    await flow.cancel(shop.store, "order/1")
    with pytest.raises(Misconfigured, match="cancelled"):
        await core.signal(shop.store, "order/1", "approved", True)
    assert await shop.settle(core, shop.order) is None
    assert "asked to cancel" in (await flow.status(shop.store, "order/1")).reason
    assert await shop.settle(flow, shop.order) == Finished("refund")


async def test_no_step_begins_a_second_after_a_cancellation(shop):
    async def cancel() -> None:
        await flow.cancel(shop.store, "order/1")
        shop.clock.advance(timedelta(seconds=2))

    async def order(run):
        await run.step("slow", cancel)
        await run.step("ship", shop.do, "ship")

    await core.start(shop.store, "order/1")
    assert await shop.settle(core, order) is None
    assert shop.done == []


@pytest.mark.parametrize("options", [{"delay": DAY}, {"deadline": DAY}])
async def test_the_options_of_a_start_are_left_to_flow(shop, options):
    await flow.start(shop.store, "order/1", **options)
    assert await shop.settle(core, shop.order) is None
    assert shop.done == []


async def test_a_child_is_left_to_flow(shop):
    async def parent(run):
        return await run.child("order", "order/1", returns=str)

    await flow.start(shop.store, "parent/1")
    await flow.Worker(shop.store).settle([parent])
    assert await shop.settle(core, shop.order) is None
    assert shop.done == []


async def test_a_forced_retry_lets_a_held_workflow_go_on_under_core(shop):
    async def renamed(run):
        return await run.step("charge card", shop.do, "charge card")

    await core.start(shop.store, "order/1")
    await shop.settle(core, shop.order)
    assert await shop.settle(core, renamed) is None
    assert await flow.revive(shop.store, "order/1", force=True)
    assert await shop.settle(core, renamed) == Finished("charge card")


async def test_a_decorated_workflow_is_refused_at_once(shop):
    @durable_flow.workflow
    async def order(run: core.Run) -> str:
        return await run.step("pay", shop.do, "pay")

    with pytest.raises(Misconfigured, match="plain `async def`"):
        await core.Worker(shop.store).settle([order])
    await order.start(shop.store, 1)
    assert await shop.settle(flow, order) == Finished("pay")


async def test_a_start_does_not_drop_a_context(shop):
    with durable_flow.carrying(lambda: {"tenant": "a"}):
        with pytest.raises(Misconfigured, match="context"):
            await core.start(shop.store, "order/1")


async def test_core_reads_the_details_of_a_failure_under_flow(shop):
    async def order(run):
        raise core.GiveUp("no", details={"field": "street"})

    await core.start(shop.store, "order/1")
    await shop.settle(flow, order)
    failed = await core.result(shop.store, "order/1")
    assert failed == Failed("no")
    assert failed.details_as(dict[str, str]) == {"field": "street"}


async def test_core_reads_the_details_of_the_last_of_several_failures(shop):
    async def order(run):
        shop.done.append("fail")
        raise core.GiveUp("no", details=len(shop.done))

    await core.start(shop.store, "order/1")
    for number in 1, 2, 3:
        assert (await shop.settle(core, order)).details_as(int) == number
        await shop.store.revive("order/1")


async def test_core_does_not_guess_what_has_become_of_a_saga(shop):
    async def order(run):
        async with durable_flow.Saga(run) as saga:
            saga.undo("refund", shop.do, "refund")
            raise core.GiveUp("no")

    await core.start(shop.store, "order/1")
    assert (await shop.settle(flow, order)).saga == "undone"
    with pytest.raises(Misconfigured, match="sagas"):
        _ = (await core.result(shop.store, "order/1")).saga
    assert set(SAGA_SIGNS) == set(SIGNS)
