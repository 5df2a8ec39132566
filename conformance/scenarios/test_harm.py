"""Each kind of demand on names, pages, ranges and faults prevents a harm to a user.

A program runs on a right store and on a mutant that the suite fails, and the results differ.
"""

from contextlib import suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from durable_conformance import Opening
from durable_conformance._support.cancelling import Cancellation
from durable_conformance._support.suspensions import interpose
from durable_conformance.clock import ManualClock
from durable_console._service.reading.queries import all_in
from durable_flow.runtime import Worker, last_told, send, start
from mutants.harness import SplitHarness
from mutants.tables import MUTANTS

HOUR, DAY = timedelta(hours=1), timedelta(days=1)
HARMS = []


def harm(mutant, *, right, wrong):
    def register(program):
        HARMS.append(pytest.param(mutant, program, right, wrong, id=program.__name__))

    return register


class Shop:
    """An application with one workflow, and a list of what it has paid."""

    def __init__(self, clock):
        self.clock, self.harness = clock, SplitHarness()
        self.at = Opening(Path(), "shop", "", "default", timedelta(seconds=30), clock=clock)
        self.catalog = self.harness.built(self.at)
        self.store = self.harness.given(self.catalog)
        self.paid = []

    async def pay(self, bill: str) -> str:
        self.paid.append(bill)
        return bill

    async def order(self, run):
        await run.step("pay", self.pay, "bill")
        await run.sleep("pack", DAY)
        return "shipped"

    async def work(self, function, *pauses):
        """Runs what is due, now and after each pause, and returns the result if there is one."""
        await Worker(self.store, cache=None).settle({"order": function})
        for pause in pauses:
            self.clock.advance(pause)
            await Worker(self.store, cache=None).settle({"order": function})
        return getattr(await self.store.result("order/1"), "value", None)

    async def take(self):
        return await self.store.scheduler.next_delivery(timedelta(0))


@harm("ANY-DICT: a JSON column sorts the keys", right=["tax", "gas"], wrong=["tax", "tax"])
async def a_bill_is_paid_twice(shop):
    async def debts() -> dict[str, int]:
        return {"tax": 10, "gas": 20}

    async def order(run):
        for number, bill in enumerate(await run.step("debts", debts)):
            await run.step(f"pay {number}", shop.pay, bill)
            await run.sleep(f"pause {number}", DAY)

    await shop.work(order, DAY)
    return shop.paid


@harm("ANY-NAMES: Checkpointer.record ignores the case of argument 1", right="aA", wrong="aa")
async def a_step_returns_the_result_of_another(shop):
    async def order(run):
        return await run.step("a", shop.pay, "a") + await run.step("A", shop.pay, "A")

    return await shop.work(order, DAY)


@harm("ANY-NAMES: Checkpointer.append ignores the case of argument once", right=30, wrong=10)
async def a_deposit_is_dropped(shop):
    async def order(run):
        return sum(entry.value for entry in await run.receive("deposits", int, after=None))

    await send(shop.store, "order/1", 10, once="evt_4a")
    await send(shop.store, "order/1", 20, once="evt_4A")
    return await shop.work(order)


async def payments_after(shop, pages, size):
    async def scan() -> str:
        return "x" * size

    async def order(run):
        for page in range(pages):
            await run.step(f"scan {page}", scan)
        await shop.order(run)

    await shop.work(order, DAY)
    return len(shop.paid)


@harm("ANY-MANY: load reads one page", right=1, wrong=2)
async def a_step_after_a_thousand_runs_again(shop):
    return await payments_after(shop, 1_000, 1)


@harm("ANY-MANY: load reads one megabyte", right=1, wrong=2)
async def a_step_after_a_megabyte_runs_again(shop):
    return await payments_after(shop, 12, 100_000)


@harm("ANY-MANY: published ends at 500", right=599, wrong=499)
async def an_old_progress_is_shown_as_the_last(shop):
    records = shop.store.checkpointer
    records.last_number = None  # which is optional
    await records.publish(await records.claim("order/1", HOUR, HOUR), "step", list(range(600)))
    return (await last_told(shop.store, "order/1")).value


@harm("ANY-MANY: workflows ends at 500", right=600, wrong=500)
async def the_console_misses_workflows(shop):
    for number in range(600):
        await start(shop.store, f"order/{number}")
    return len([one async for one in all_in(shop.catalog, "due")])


@harm("ANY-MANY: the cursor of recent is only a time", right=1, wrong=0)
async def the_next_page_skips_a_workflow(shop):
    await start(shop.store, "order/2")
    await shop.work(shop.order)
    (last,) = await shop.catalog.recent(limit=1)
    return len(await shop.catalog.recent(before=(last.moved, last.workflow)))


@harm("ANY-RANGE: records expire after a month", right=1, wrong=2)
async def an_old_step_runs_again(shop):
    await shop.work(shop.order, 40 * DAY)
    return len(shop.paid)


@harm("ANY-RANGE: an attempt has one byte", right=300, wrong=255)
async def the_last_attempt_never_comes(shop):
    for _ in range(299):
        (turn,) = await shop.store.begin(HOUR, HOUR)
        await shop.store.fail(turn, "declined", HOUR)
        shop.clock.advance(HOUR)
    return (await shop.take()).attempt


@harm("ANY-RANGE: a slot's time has 32 bits", right=1, wrong=2)
async def a_quota_is_exceeded(shop):
    records, granted = shop.store.checkpointer, 0
    for workflow in ("order/1", "order/2"):
        holder = await records.claim(workflow, HOUR, HOUR)
        granted += await records.enter(holder, "quota", "pay", most=1, keep=50 * DAY) is None
        shop.clock.advance(DAY)
    return granted


@harm("ANY-RANGE: a message ends at 64 kB", right=70_000, wrong=2**16)
async def a_document_loses_its_end(shop):
    async def order(run):
        (entry,) = await run.receive("document", str, after=None)
        return len(entry.value)

    await send(shop.catalog, "order/1", "x" * 70_000)
    return await shop.work(order)


@harm("ANY-RANGE: ten expiries make a dead letter", right=True, wrong=False)
async def a_workflow_is_never_delivered_again(shop):
    for _ in range(12):
        await shop.take()
        shop.clock.advance(HOUR)
    return await shop.take() is not None


@harm("ANY-UTC: the server's local time is taken for UTC", right="open", wrong="closed")
async def an_auction_closes_early(_):
    closes = datetime.now(UTC) + HOUR

    async def order(run):
        return "open" if await run.now("now") < closes else "closed"

    shop = Shop(clock=None)
    await start(shop.store, "order/1")
    return await shop.work(order)


@harm("ANY-OUTAGE: a failed load is empty", right=1, wrong=2)
async def a_charge_is_repeated(shop):
    records = shop.store.checkpointer

    async def load_in_an_outage(*arguments, **options):
        del records.load
        async with shop.harness.stall(shop.at):
            return await records.load(*arguments, **options)

    await shop.work(shop.order)
    shop.clock.advance(DAY)
    records.load = load_in_an_outage
    with suppress(TimeoutError):
        await shop.work(shop.order)
    await shop.work(shop.order, DAY)
    return len(shop.paid)


async def gets_a_turn(shop):
    with suppress(OSError):
        return bool(await shop.store.begin(HOUR, HOUR))
    return False


@harm("ANY-RECOVER: load keeps a dead connection", right=True, wrong=False)
async def a_worker_gets_no_work_after_an_outage(shop):
    async with shop.harness.stall(shop.at):
        with suppress(OSError):
            await shop.store.result("order/1")
    return await gets_a_turn(shop)


@harm("ANY-REFUSALS: a refused claim keeps its connection", right=True, wrong=False)
async def a_worker_gets_no_work_after_contention(shop):
    for _ in range(101):
        await shop.store.checkpointer.claim("order/2", HOUR, HOUR)
    return await gets_a_turn(shop)


@harm("ANY-WHOLE: wake_at deletes, then inserts", right="shipped", wrong=None)
async def a_shutdown_strands_a_workflow(shop):
    delivery = await shop.take()
    await Cancellation(turn=0).interrupt(
        lambda: shop.store.scheduler.wake_at(delivery, delivery.due)
    )
    return await shop.work(shop.order, DAY, DAY)


@harm("ANY-RACE: done reads, then writes", right="shipped", wrong=None)
async def a_signal_wakes_nobody(shop):
    scheduler = shop.store.scheduler
    await interpose(0, scheduler.done(await shop.take()), lambda: scheduler.make_due("order/1"))
    return await shop.work(shop.order, DAY)


@pytest.mark.parametrize(("name", "program", "right", "wrong"), HARMS)
async def test_a_store_that_the_suite_fails_harms_a_user(name, program, right, wrong):
    async def outcome():
        shop = Shop(ManualClock())
        await start(shop.store, "order/1")
        return await program(shop)

    (mutant,) = [one for one in MUTANTS if str(one) == name]
    assert await outcome() == right
    with mutant.applied():
        assert await outcome() == wrong
