"""An undo that keeps failing is reported, and an optional one is left out."""

import pytest
from combining import in_turn
from saga_shop import Shop, each_cache, errors_in, is_undone
from timed_family import ONCE
from timed_world import in_virtual_time, seconds

from durable_conformance.testing import crash_everywhere
from durable_core import GiveUp, Retry
from durable_flow import workflow
from durable_flow._saga.records import decisions_in, left_out_in
from durable_flow.saga import Saga, Undone

THRICE = Retry(attempts=3)


class Never(Retry):
    def again_in(self, failures, error=None):
        return None


def shop_with_label(down=("ship", "unlabel"), optional=True, **options):
    shop = Shop(down=down)

    @shop.define
    async def order(run):
        async with shop.paid(run) as saga:
            shop.undo(saga, "unlabel", optional=optional, **options)
            await shop.step(run, "ship")
            await run.awaiting("never", bool)

    return shop


@each_cache
@pytest.mark.parametrize("hangs", [False, True])
@in_virtual_time
async def test_an_optional_undo_is_left_out_for_good(hangs, cache, caplog):
    """RUN-SAGA-OPTIONAL"""
    down = ["ship"] if hangs else ["ship", "unlabel"]
    shop = shop_with_label(down, retry=THRICE, timeout=seconds(1))
    shop.durations["unlabel"] = 1000
    async with shop.worker(cache=cache):
        assert is_undone(await shop.start())
        await shop.revive()
        assert (await shop.cancel()).cancelled
    assert (shop.done, shop.tried["unlabel"]) == (["charge", "refund"], 3)
    (error,) = (one for one in errors_in(caplog) if "unlabel" in one)
    assert "its saga goes on without it" in error
    records = await shop.records()
    assert "was undone, without 'undo: unlabel'" in decisions_in(records)[0].describe(records)


@in_virtual_time
async def test_an_undo_logs_one_error_at_its_tenth_attempt(caplog):
    """RUN-SAGA-UNDO"""
    shop = shop_with_label(optional=False, retry=Retry(most=seconds(1), attempts=3))
    async with shop.worker():
        await shop.start(wait=4)
        assert errors_in(caplog) == []
        assert await shop.after(30) is None
        (error,) = errors_in(caplog)
        assert "'undo: unlabel' has failed 10 times, and holds up its saga" in error
        assert is_undone(await shop.repair())
    assert shop.done == ["charge", "unlabel", "refund"]


@pytest.mark.parametrize(
    ("retry", "hopeless", "attempts"),
    [(Retry(on=KeyError), [], 1), (THRICE, ["unlabel"], 1), (None, [], 20), (Never(), [], 1)],
    ids=["on", "GiveUp", "default", "subclass"],
)
@in_virtual_time
async def test_the_attempts_of_an_optional_undo_end_like_those_of_a_step(
    retry, hopeless, attempts, monkeypatch
):
    monkeypatch.setattr(Retry, "delay", lambda *_: seconds(1))
    shop = shop_with_label(retry=retry)
    shop.hopeless.update(hopeless)
    async with shop.worker():
        assert is_undone(await shop.start())
    assert (shop.done, shop.tried["unlabel"]) == (["charge", "refund"], attempts)


@in_virtual_time
async def test_twin_an_optional_undo_that_recovers_is_not_left_out():
    shop = shop_with_label()
    async with shop.worker():
        await shop.start()
        assert is_undone(await shop.repair())
    assert shop.done == ["charge", "unlabel", "refund"]
    assert left_out_in(await shop.records()) == []


@in_turn(
    each_cache,
    pytest.mark.parametrize("down", [["unlabel"], ["ship", "unlabel"]], ids=["before", "during"]),
)
@in_virtual_time
async def test_a_cancellation_ends_without_an_optional_undo(down, cache):
    shop = shop_with_label(down, retry=Retry(seconds(5), attempts=3))
    async with shop.worker(cache=cache):
        await shop.start(wait=1)
        assert (await shop.cancel()).cancelled
    assert (shop.tried["unlabel"], shop.done.count("refund")) == (3, 1)


@in_virtual_time
async def test_an_undo_that_is_left_out_shows_as_failed_while_the_next_one_is_retried():
    shop = shop_with_label(["ship", "unlabel", "refund"], retry=THRICE)
    await shop.run_order()
    records = await shop.records()
    said = decisions_in(records)[0].describe(records)
    assert said.endswith("without 'undo: unlabel', and waits for 'undo: refund'")
    calls = await workflow(shop.functions["order"]).calls(shop.store, 1)
    (call,) = (one for one in calls if one.name == "undo: unlabel")
    assert (call.status, len(call.failed_attempts)) == ("failed", 3)


@in_virtual_time
async def test_optional_has_to_be_a_bool():
    shop = shop_with_label(optional="no")
    assert "has optional='no': write True or False" in (await shop.run_order()).reason


async def test_a_crash_test_passes_an_undo_that_is_left_out_and_a_handler_that_reads_the_kind():
    async def fail(kind) -> None:
        raise kind("no")

    async def order(run) -> str:
        try:
            async with Saga(run) as saga:
                saga.undo("unlabel", fail, OSError, retry=ONCE, optional=True)
                await run.step("ship", fail, GiveUp, retry=ONCE)
        except Undone as undone:
            return f"{undone.kind} in {undone.key}"
        return "shipped"

    assert (await crash_everywhere(order)).value == "GiveUp in ship"
