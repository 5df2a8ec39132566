"""A child of `run.children` that retries or waits holds up no other item."""

import asyncio
import random

import pytest
from polling import until
from shop import HOUR, Shop
from workbench import split

from durable_core import Failed, Finished, GiveUp, StepFailed, keys
from durable_core.errors import Fenced
from durable_flow.runtime import (
    Again,
    Run,
    Worker,
    WorkflowCache,
    cancel,
    revive,
    signal,
    start,
    workflows,
)


@pytest.fixture(autouse=True)
def small_groups(tune):
    tune(children_without_group=4, children_in_sequence=3)


class Payouts(Shop):
    """The children of the sellers in `stuck` wait for a signal, and those in `bad` then fail."""

    def __init__(self, sellers, at_once, stuck, bad=(), *, return_failures=False):
        super().__init__()
        self.sellers = range(sellers)
        self.options = {"at_once": at_once, "return_failures": return_failures}
        self.stuck = set(stuck)
        self.bad = set(bad)
        self.waiting = {}  # the ids of the stuck children, by seller
        self.running = set()
        self.peak = 0
        self.bodies = {"parent": self.parent, "pay": self.pay}

    async def parent(self, run: Run):
        paid = await run.children("seller", "pay", self.sellers, returns=int, **self.options)
        return [None if isinstance(one, StepFailed) else one for one in paid]

    async def pay(self, run: Run):
        seller = await run.input(int)
        self.running.add(seller)
        self.peak = max(self.peak, len(self.running))
        await run.step("note", self.note, seller)
        if seller in self.stuck:
            self.waiting[seller] = run.workflow
            await run.awaiting("go", bool)
            del self.waiting[seller]
        self.running.remove(seller)
        if seller in self.bad:
            raise GiveUp(f"bad {seller}")
        return seller

    async def begin(self):
        await start(self.store, "parent")
        await self.settle(self.bodies)

    async def release(self, seller):
        await signal(self.store, self.waiting[seller], "go", True)

    async def release_all(self):
        while self.waiting:
            await self.release(min(self.waiting))
            await self.settle(self.bodies)

    def check_slots(self):
        """Every slot has a stuck child, or every child has started."""
        at_once = self.options["at_once"]
        assert self.peak <= at_once
        assert len(self.waiting) == at_once or set(self.log) == set(self.sellers)

    async def check_result(self):
        expected = [None if seller in self.bad else seller for seller in self.sellers]
        assert await self.result("parent") == Finished(expected)
        assert self.peak <= self.options["at_once"]


@pytest.mark.parametrize(
    ("sellers", "at_once", "stuck"),
    [
        pytest.param(12, 3, [0], id="groups of items"),
        pytest.param(40, 2, [1], id="groups in sequence"),
        pytest.param(60, 8, [0, 4, 8, 12, 16, 20, 24], id="all in one parallel group"),
        pytest.param(30, 6, [0, 1, 2, 3, 4], id="some in every group"),
    ],
)
async def test_a_stuck_child_holds_up_no_other_item(sellers, at_once, stuck):
    """RUN-CHILDREN-STUCK"""
    shop = Payouts(sellers, at_once, stuck)
    await shop.begin()
    assert sorted(shop.log) == list(shop.sellers)
    await shop.release_all()
    await shop.check_result()


@pytest.mark.parametrize("is_split", [False, True])
async def test_one_group_gets_all_slots_and_no_more(is_split):
    """RUN-CHILDREN-STUCK"""
    shop = Payouts(36, 3, stuck=range(0, 36, 3))
    if is_split:
        shop.store = split(shop.whole)
    await shop.begin()
    assert len(shop.waiting) == 3
    await shop.release_all()
    await shop.check_result()


async def test_a_cached_group_uses_the_slots_that_it_gets():
    """RUN-CHILDREN-STUCK"""
    shop = Payouts(12, 3, stuck=[0])
    await start(shop.store, "parent")
    worker = Worker(shop.store, cache=WorkflowCache(min_records=0, defer_cleanup=True))
    async with worker.running(shop.bodies):
        await until(lambda: len(shop.log) == len(shop.sellers))
    assert sorted(shop.log) == list(shop.sellers)


async def test_a_group_that_fails_hands_on_its_slot():
    """RUN-CHILDREN-STUCK"""
    shop = Payouts(8, 2, stuck=[0], bad=[1])
    await shop.begin()
    assert sorted(shop.log) == list(shop.sellers)


async def test_the_groups_of_a_later_iteration_find_each_other():
    """RUN-CHILDREN-STUCK"""
    shop = Payouts(8, 2, stuck=[0])

    async def parent(run: Run):
        return await shop.parent(run) if await run.input(bool) else Again(True)

    await start(shop.store, "parent", False)
    await shop.settle(shop.bodies | {"parent": parent})
    assert sorted(shop.log) == list(shop.sellers)


@pytest.mark.slow
@pytest.mark.parametrize("sellers", [12, 36])
async def test_revived_groups_keep_to_at_once(sellers):
    """RUN-CHILDREN-STUCK: the first group had got all slots before it failed."""
    shop = Payouts(sellers, 3, stuck=range(0, sellers, 3), bad=range(sellers))
    await shop.begin()
    await shop.release_all()
    assert "bad" in (await shop.result("parent")).reason
    shop.bad.clear()

    async def slow_pay(run: Run):
        seller = await shop.pay(run)
        shop.running.add(seller)
        await run.sleep("transfer", HOUR)
        shop.running.remove(seller)
        return seller

    await revive(shop.store, "parent")
    await shop.settle_rounds(shop.bodies | {"pay": slow_pay}, sellers, HOUR)
    await shop.check_result()


async def fail_beside(shop):
    """Fails the parent while its children run. Then mends all, except that the seller 1 waits."""
    is_audit_broken = True

    async def audit(run: Run):
        await run.sleep("audit", HOUR)
        if is_audit_broken:
            raise GiveUp("the audit is broken")

    async def parent(run: Run):
        paid, _ = await asyncio.gather(shop.parent(run), audit(run))
        return paid

    shop.bodies["parent"] = parent
    await shop.begin()
    await shop.settle(shop.bodies, HOUR)
    assert "audit" in (await shop.result("parent")).reason
    is_audit_broken = False
    shop.bad.clear()
    shop.stuck.add(1)


async def test_without_groups_one_retry_revives_a_child_whose_slot_is_idle():
    """RUN-CHILDREN: the parent fails for another reason, and is retried."""
    shop = Payouts(3, 3, stuck=[0], bad=[1])
    await fail_beside(shop)

    await revive(shop.store, "parent")
    await shop.settle(shop.bodies)
    await shop.release_all()
    await shop.check_result()


async def test_without_groups_a_retry_revives_no_child_whose_slot_another_has():
    """RUN-CHILDREN"""
    shop = Payouts(3, 2, stuck=[0, 2], bad=[1])
    await fail_beside(shop)

    await revive(shop.store, "parent")
    await shop.settle(shop.bodies)
    assert shop.peak == 2


async def test_a_group_is_not_revived_while_others_use_its_slots():
    """RUN-CHILDREN-STUCK: the parent fails for another reason, and is retried."""
    shop = Payouts(12, 3, stuck=range(0, 12, 3), bad=[1])
    await fail_beside(shop)

    await revive(shop.store, "parent")
    await shop.settle(shop.bodies)
    assert shop.peak == 3
    await shop.release_all()
    assert "bad" in (await shop.result("parent")).reason
    await revive(shop.store, "parent")
    await shop.settle(shop.bodies)
    await shop.release_all()
    await shop.check_result()


async def test_a_cancellation_reaches_the_children_in_slots_of_other_groups():
    shop = Payouts(36, 3, stuck=range(0, 36, 3))
    await shop.begin()
    started = list(shop.log)
    await cancel(shop.store, "parent", "stop")
    await shop.settle(shop.bodies)
    assert await shop.result("parent") == Failed("stop", cancelled=True)
    assert shop.log == started
    assert {listed.state for listed in await workflows(shop.store)} == {"finished"}


@pytest.mark.parametrize("sellers", [12, 24])
@pytest.mark.parametrize("record", ["offer", "answer", "given"])
@pytest.mark.parametrize("is_written", [False, True])
async def test_a_slot_outlasts_a_crash_in_its_handover(sellers, record, is_written, monkeypatch):
    """RUN-CHILDREN-STUCK: it is neither lost nor doubled."""
    shop = Payouts(sellers, 3, stuck=range(0, sellers, 3))
    write = shop.store.checkpointer.record
    crashed = set()

    async def crash_once(holder, key, *rest, **options):
        if record not in key or (holder.workflow, key) in crashed:
            return await write(holder, key, *rest, **options)
        crashed.add((holder.workflow, key))
        if is_written:
            await write(holder, key, *rest, **options)
        raise Fenced(holder.workflow, holder.token)

    monkeypatch.setattr(shop.store.checkpointer, "record", crash_once)
    await start(shop.store, "parent")
    await shop.settle_rounds(shop.bodies, 20, HOUR)
    assert crashed
    assert len(shop.waiting) == shop.peak == 3


async def test_a_group_whose_start_was_interrupted_gets_no_slot(monkeypatch):
    """RUN-CHILDREN-STUCK: the other group runs out of items before the parent's next pass."""
    shop = Payouts(8, 2, stuck=[])
    arrive = shop.store.arrive

    async def lose_second_group(workflow, key, value, **options):
        if workflow.startswith(keys.GROUP) and key == keys.INPUT and 1 in value[2]:
            raise Fenced("parent", 1)
        return await arrive(workflow, key, value, **options)

    with monkeypatch.context() as patched:
        patched.setattr(shop.store, "arrive", lose_second_group)
        await shop.begin()
    assert sorted(shop.log) == [0, 2, 4, 6]
    await shop.settle(shop.bodies, HOUR)
    await shop.check_result()


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(5))
async def test_no_slot_is_idle_whichever_children_are_stuck(seed):
    """RUN-CHILDREN-STUCK"""
    chance = random.Random(seed)
    sellers = chance.randint(5, 70)
    stuck = chance.sample(range(sellers), chance.randint(1, sellers // 2))
    bad = chance.sample(range(sellers), 3)
    shop = Payouts(sellers, chance.randint(2, 14), stuck, bad, return_failures=True)
    await shop.begin()
    while shop.waiting:
        shop.check_slots()
        for seller in chance.sample(sorted(shop.waiting), min(len(shop.waiting), 2)):
            await shop.release(seller)
        await shop.settle(shop.bodies, limit=chance.choice([1, 3, 20]))
    await shop.check_result()
    assert sorted(shop.log) == list(shop.sellers)
