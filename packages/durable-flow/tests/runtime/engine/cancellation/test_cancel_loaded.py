"""A cancellation that comes during a pass stops every loop, and no cleanup."""

import asyncio
from datetime import timedelta
from itertools import cycle, pairwise

import pytest
from combining import POLICIES, in_turn
from orders import HOUR, ORDER, Orders

from durable_core import Cancelled, Failed, Finished, StepFailed
from durable_flow import workflow
from durable_flow.limit import Limit
from durable_flow.runtime import Worker, cancel, signal, start
from durable_flow.waiting import result_of

CANCELLED = Failed("enough", cancelled=True)
ZERO = timedelta(0)
SECOND = timedelta(seconds=1)
LOCK = Limit("lock", at_once=1)


class Shop(Orders):
    async def withdraw(self) -> None:
        await cancel(self.store, ORDER, "enough")

    async def withdraw_and_fail(self) -> None:
        await self.withdraw()
        raise LookupError("withdrawn")

    def ship(self, run):
        return run.step("ship", self.withdraw_and_fail, failures=(LookupError,))


@pytest.fixture
def shop(policy):
    return Shop(policy)


def as_order(function):
    return workflow(name="order")(function)


@workflow
async def part(run, name: str) -> None:
    pass


async def work(number: int) -> None:
    pass


async def hold(run, key):
    async with run.hold(key, LOCK):
        pass


async def reply(run, key):
    entries = await run.pending(key, int, after=None)
    await run.reply(entries[int(key.split()[-1])], None)


READS = {
    "pending": lambda run, key: run.pending(key, int, after=None),
    "receive": lambda run, key: run.receive(key, int, after=None, timeout=ZERO),
    "look": lambda run, key: run.awaiting(key, bool, timeout=ZERO, default=False),
}
CALLS = READS | {
    "backlog": lambda run, key: run.receive(key, int, after=None, limit=1),
    "signal": lambda run, key: run.awaiting(key, bool),
    "step": lambda run, key: run.step(key, work, 0),
    "limited": lambda run, key: run.step(key, work, 0, limit=LOCK),
    "cancellable": lambda run, key: run.step(key, work, 0, cancellable=True),
    "each": lambda run, key: run.each(key, work, [0, 0]),
    "transact": lambda run, key: run.transact(key, lambda _: 1, int),
    "sleep": lambda run, key: run.sleep(key, ZERO),
    "now": lambda run, key: run.now(key),
    "tell": lambda run, key: run.tell(key, 1),
    "tag": lambda run, key: run.tag(key, {"round": key}),
    "child": lambda run, key: run.child(key, part, key, key),
    "children": lambda run, key: run.children(key, part, [key]),
    "result": lambda run, key: result_of(run, key, part, "done"),
    "hold": hold,
    "reply": reply,
    "patched": lambda run, key: run.patched(key),
}
# `patched` never raises `Cancelled`, so that a replay gets to the recorded calls behind it
ALONE = [(name,) for name in CALLS if name != "patched"]
AFTER_A_READ = list(zip(cycle(READS), (name for name in CALLS if name not in READS)))
LOOPS = [*ALONE, *AFTER_A_READ, *pairwise(CALLS)]
ROUNDS = 8


@pytest.mark.parametrize("names", LOOPS, ids=" and ".join)
async def test_a_loop_of_any_calls_ends_within_three_seconds(names):
    """RUN-CANCEL, RUN-CANCEL-LOADED: each round takes a second."""
    shop = Shop()
    ended_rounds = set()

    @as_order
    async def order(run):
        for number in range(ROUNDS):
            if number == 1:  # the first round has shown that the calls work
                await run.step("withdraw", shop.withdraw)
            for name in names:
                await CALLS[name](run, f"{name} {number}")
            if number not in ended_rounds:
                ended_rounds.add(number)
                shop.clock.advance(SECOND)

    await part.start(shop.store, "done", "done")
    await Worker(shop.store).settle(part)
    await order.start(shop.store, 1)
    for number in range(ROUNDS):
        await order.send(shop.store, 1, number)
        await signal(shop.store, ORDER, f"signal {number}", True)
    await Worker(shop.store).settle([order, part])

    assert await order.result(shop.store, 1) == CANCELLED
    assert ended_rounds <= {0, 1, 2, 3, 4}


@in_turn(pytest.mark.parametrize("read", READS), POLICIES)
async def test_no_step_follows_the_read_that_has_loaded_it(shop, read):
    """RUN-CANCEL-LOADED"""

    async def order(run):
        try:
            await run.step("withdraw", shop.withdraw)
            await READS[read](run, "read")
            await shop.step(run, "trade")
        except Cancelled:
            await shop.step(run, "close")
            raise

    assert await shop.run(order) == CANCELLED
    assert shop.done == ["close"]


@in_turn(pytest.mark.parametrize("read", READS), POLICIES)
async def test_a_def_workflow_ends_its_cleanup_and_then_stops(shop, read):
    """RUN-CANCEL-LOADED"""

    @as_order
    def order(run):
        try:
            shop.ship(run)
        except StepFailed:
            READS[read](run, "read")
            shop.step(run, "refund")
        shop.step(run, "trade")

    await order.start(shop.store, 1)
    await Worker(shop.store).settle(order)
    assert await order.result(shop.store, 1) == CANCELLED
    assert shop.done == ["refund"]


async def in_group(work):
    async with asyncio.TaskGroup() as group:
        group.create_task(work)


async def directly(work):
    return await work


@pytest.mark.parametrize("read", READS)
@in_turn(
    pytest.mark.parametrize("way", [directly, asyncio.gather, asyncio.shield, in_group]), POLICIES
)
async def test_twin_a_cleanup_runs_to_its_end_after_a_read(shop, read, way):
    """RUN-CANCEL-LOADED: also one that takes longer than the interval of the polls."""

    async def refund(run):
        for number in range(6):
            await READS[read](run, f"read {number}")
            await run.sleep(f"pause {number}", ZERO)
            async with run.hold(f"account {number}", LOCK):
                await shop.step(run, f"refund {number}")
            shop.clock.advance(SECOND)

    async def order(run):
        try:
            await shop.ship(run)
        except StepFailed:
            await way(refund(run))

    assert await shop.run(order) == Finished(None)
    assert shop.done == [f"refund {number}" for number in range(6)]


@in_turn(pytest.mark.parametrize("read", READS), POLICIES)
async def test_twin_a_cleanup_runs_after_the_read_of_another_branch(shop, read):
    """RUN-CANCEL-LOADED"""

    async def deliver(run):
        try:
            await shop.ship(run)
        except StepFailed:
            for number in range(3):
                await shop.step(run, f"undo {number}")
            await READS[read](run, "voucher")
            await shop.step(run, "refund")

    async def listen(run):
        for number in range(10):
            await run.pending(f"edits {number}", int, after=None)

    async def order(run):
        await asyncio.gather(deliver(run), listen(run))
        await run.sleep("rest", HOUR)

    assert await shop.run(order) == CANCELLED
    assert shop.done == ["undo 0", "undo 1", "undo 2", "refund"]


@in_turn(pytest.mark.parametrize("has_step", [True, False]), POLICIES)
async def test_a_loop_of_reads_in_a_cleanup_has_a_bound(shop, tune, has_step):
    """RUN-CANCEL-LOADED, RUN-CANCEL-CLEANUP"""
    tune(**{"cleanup_steps" if has_step else "cleanup_reads": 5})

    async def order(run):
        try:
            await shop.ship(run)
        except StepFailed:
            for number in range(7):
                await run.pending(f"read {number}", int, after=None)
                if has_step:
                    await shop.step(run, f"poll {number}")

    assert await shop.run(order) == CANCELLED
    assert len(shop.done) == 5 * has_step


async def test_a_give_up_that_a_read_has_loaded_counts(shop):
    """RUN-CANCEL-LOADED, RUN-CANCEL-GIVE-UP"""

    async def give_up() -> None:
        await cancel(shop.store, ORDER, give_up="mail")

    async def order(run):
        try:
            await run.step("withdraw", shop.withdraw)
            await run.sleep("rest", HOUR)
        finally:
            await run.step("give up", give_up)
            await run.pending("read", int, after=None)
            await shop.step(run, "mail")

    assert await shop.run(order) == CANCELLED
    assert shop.done == []


async def test_twin_a_cancellable_step_of_a_cleanup_stops_after_a_read():
    """RUN-STEP-CANCELLABLE"""
    shop = Shop()

    async def search() -> None:
        shop.apply("search")
        await asyncio.Event().wait()

    async def order(run):
        try:
            await shop.ship(run)
        except StepFailed:
            await run.pending("read", int, after=None)
            await run.step("search", search, cancellable=True)

    assert await shop.run(order) == CANCELLED
    assert shop.done == ["search"]


async def test_twin_a_deadline_ends_a_loop_of_reads(shop):
    """RUN-START-DEADLINE"""

    async def trade() -> None:
        shop.apply("trade")
        shop.clock.advance(SECOND)

    async def order(run):
        for number in range(ROUNDS):
            await run.pending(f"read {number}", int, after=None)
            await run.step(f"trade {number}", trade)

    await start(shop.store, ORDER, deadline=1.5 * SECOND)
    assert (await shop.work(order)).cancelled
    assert shop.done == ["trade", "trade"]


@pytest.mark.parametrize("read", ["pending", "receive", "backlog"])
@pytest.mark.parametrize("is_in_cleanup", [True, False])
@POLICIES
async def test_twin_a_later_message_is_handled_once(shop, read, is_in_cleanup):
    """RUN-CANCEL-INBOX"""

    async def open_till(is_first: bool) -> None:
        if is_first:
            await shop.withdraw()
            await till.send(shop.store, 1, 250, start=False)

    @as_order
    async def till(run, is_first: bool):
        try:
            await run.step("open", open_till, is_first)
        finally:
            if is_in_cleanup:
                payments = await CALLS[read](run, "payments")
        if not is_in_cleanup:
            payments = await CALLS[read](run, "payments")
        for payment in payments:
            await shop.step(run, f"book {payment.value}")

    await till.start(shop.store, 1, True)
    await Worker(shop.store, cache=shop.cache).settle(till)
    assert shop.done == ["book 250"]


@in_turn(
    pytest.mark.parametrize(("way", "read"), [(directly, "backlog"), (asyncio.shield, "pending")]),
    POLICIES,
)
async def test_twin_a_cleanup_gets_the_message_on_which_it_depends(shop, way, read):
    """RUN-CANCEL-INBOX"""

    async def withdraw() -> None:
        await shop.withdraw()
        await order.send(shop.store, 1, 7)

    @as_order
    async def order(run):
        try:
            await run.step("withdraw", withdraw)
        finally:
            (account,) = await way(CALLS[read](run, "account"))
            await shop.step(run, f"refund to {account.value}")

    await order.start(shop.store, 1)
    await Worker(shop.store, cache=shop.cache).settle(order)
    assert shop.done == ["refund to 7"]
