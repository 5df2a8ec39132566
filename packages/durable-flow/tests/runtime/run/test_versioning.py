"""`run.patched`, and `replay`, which checks new code against a history."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from orders import Orders

from durable_conformance.testing import replay
from durable_core import Finished, OutcomeUnknown, keys
from durable_flow.runtime import Again, Worker, cancel, result, start

DAY = timedelta(days=1)


class Shop(Orders):
    """One workflow in several versions, and what their effects have done."""

    def version(self, *, guard=None, charge="charge", returned="shipped"):
        async def order(run):
            await run.awaiting("placed", bool)
            if guard == "step" or (guard == "patched" and await run.patched("check")):
                await run.step("check", self.do, "check")
            if guard == "wait":
                await run.awaiting("checked", bool)
            if charge:
                await run.step(charge, self.do, "charge")
            await run.awaiting("packed", bool)
            await run.step("ship", self.do, "ship")
            return returned

        return order

    async def advance(self, function, *answers):
        await start(self.store, "order/1")
        for key in answers:
            await self.store.arrive("order/1", key, True)
        await self.settle(function)


@pytest.fixture
def shop():
    return Shop()


async def test_a_workflow_past_the_patch_keeps_the_old_path(shop):
    """RUN-PATCHED: its charge is recorded, so the check comes too late."""
    await shop.advance(shop.version(), "placed")
    await shop.advance(shop.version(guard="patched"), "packed")
    assert shop.done == ["charge", "ship"]


async def test_a_workflow_before_the_patch_takes_the_new_path_on_every_pass(shop):
    """RUN-PATCHED: although later passes find records beyond it; and the patch may have the name of
    a step.
    """
    await shop.advance(shop.version())
    await shop.advance(shop.version(guard="patched"), "placed")
    await shop.advance(shop.version(guard="patched"), "packed")
    assert shop.done == ["check", "charge", "ship"]
    assert (await shop.store.checkpointer.load("order/1"))[keys.PATCH + "check"] is True


async def test_an_early_answer_does_not_count_as_progress(shop):
    """RUN-PATCHED: a new workflow must not skip its guard."""
    await shop.advance(shop.version(guard="patched"), "packed", "placed")
    assert shop.done == ["check", "charge", "ship"]


async def test_a_patch_may_be_asked_many_times_and_in_parallel(shop):
    """RUN-PATCHED: each call gets the same answer."""

    async def order(run):
        answers = [await run.patched("new") for _ in range(2)]
        answers += await asyncio.gather(
            run.patched("other"), run.patched("other"), run.patched("new")
        )
        await run.sleep("nap", DAY)
        return answers

    await shop.advance(order)
    shop.clock.advance(DAY)
    await shop.advance(order)
    assert await result(shop.store, "order/1") == Finished([True] * 5)


async def test_the_next_iteration_takes_the_new_path(shop):
    """RUN-PATCHED: `Again` removes the answer with the other records."""
    answers = []

    async def old(run):
        await run.sleep("nap", DAY)
        return Again(None)

    async def new(run):
        answers.append(await run.patched("new"))
        return await old(run)

    await shop.advance(old)
    shop.clock.advance(DAY)
    await shop.advance(new)
    assert answers == [False, True]


@pytest.mark.parametrize(
    ("change", "new", "unread", "ok"),
    [
        ({}, (), (), True),
        ({"guard": "patched"}, (), (), True),
        ({"charge": None}, (), ("charge",), False),
        ({"guard": "step"}, ("check",), ("charge",), False),
        ({"guard": "wait"}, ("checked",), ("charge",), False),
        ({"charge": "charge card"}, ("charge card",), ("charge",), False),
    ],
)
async def test_replay_reports_what_a_change_would_do_and_does_nothing(
    shop, change, new, unread, ok
):
    """RUN-REPLAY: for a workflow in flight."""
    await shop.advance(shop.version(), "placed")
    before = await shop.store.checkpointer.history("order/1")
    replayed = await replay(shop.store, "order/1", shop.version(**change))
    assert (replayed.new, replayed.unread, replayed.ok, bool(replayed)) == (new, unread, ok, ok)
    assert shop.done == ["charge"]
    assert await shop.store.checkpointer.history("order/1") == before


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({}, "ok"),
        ({"returned": "sent"}, "returns a different result"),
        ({"guard": "step"}, "run.patched"),
    ],
)
async def test_replay_of_a_finished_workflow_compares_its_result(shop, change, said):
    """RUN-REPLAY: its history is complete."""
    await shop.advance(shop.version(), "placed", "packed")
    assert said in str(await replay(shop.store, "order/1", shop.version(**change)))


async def test_replay_reports_what_the_function_raises(shop):
    """RUN-REPLAY: such as a record that it cannot read."""
    await shop.advance(shop.version(), "placed")
    replayed = await replay(
        shop.store, "order/1", lambda run: run.step("charge", shop.do, "charge", returns=int)
    )
    assert "NotParsed" in str(replayed)
    assert not replayed


async def test_replay_begins_nothing_of_any_kind(shop):
    """RUN-REPLAY: no child, no transaction, no stream entry, no timer."""

    async def order(run):
        await asyncio.gather(
            run.child("child", "child/1", returns=int),
            run.transact("transact", lambda data: shop.done.append("transact"), object),
            run.tell("tell", "hello"),
            run.sleep("sleep", DAY),
            run.now("now"),
            run.each("each", shop.do, ["item"]),
        )

    await start(shop.store, "order/1")
    replayed = await replay(shop.store, "order/1", order)
    assert sorted(replayed.new) == ["child", "each 0", "now", "sleep", "tell", "transact"]
    assert (shop.done, list(await shop.store.checkpointer.load("order/1"))) == ([], ["input"])
    assert await shop.store.checkpointer.load("child/1") == {}


async def test_replay_of_a_cancelled_workflow_fits(shop):
    """RUN-REPLAY: before and after a worker has seen the cancellation."""
    await shop.advance(shop.version(), "placed")
    await cancel(shop.store, "order/1")
    assert await replay(shop.store, "order/1", shop.version())
    await Worker(shop.store).settle(shop.version())
    assert await replay(shop.store, "order/1", shop.version())


async def test_replay_has_a_time_limit_and_refuses_an_unknown_id(shop):
    """RUN-REPLAY: a pipeline never hangs."""
    with pytest.raises(LookupError, match="order/1"):
        await replay(shop.store, "order/1", shop.version())
    await start(shop.store, "order/1")
    replayed = await replay(
        shop.store, "order/1", lambda run: asyncio.sleep(3600), timeout=timedelta(seconds=0.01)
    )
    assert "did not finish" in str(replayed)


async def test_a_replay_goes_on_after_a_step_whose_outcome_is_unknown():
    """RUN-REPLAY: it raises `OutcomeUnknown`, as every pass does."""
    shop = Shop()

    async def charge() -> None:
        raise ConnectionError

    async def order(run):
        with suppress(OutcomeUnknown):
            await run.step("charge", charge, at_most_once=True)
        return await run.step("review", shop.do, "review")

    await start(shop.store, "w")
    await Worker(shop.store).settle(order)
    assert await result(shop.store, "w") == Finished("review")
    assert (replayed := await replay(shop.store, "w", order)), replayed
