"""A cancellation or a failure ends these programs as the guides say."""

import asyncio
from datetime import timedelta

import pytest

from durable_conformance.testing import simulate, skip_time
from durable_core import Finished
from durable_flow import Run, workflow
from examples.tests.effects import Effects
from examples.tests.reference_shop import ReferenceShop


@pytest.fixture
def guide(durable):
    return ReferenceShop("../how-to/cancellation", durable)


@pytest.fixture
def shop(durable):
    return ReferenceShop("cancelled_programs.py", durable)


def cancel_during(guide, effect):
    async def notify(text: str) -> None:
        if text == effect:
            await guide.cancel()
        guide.done.append(text)

    guide.page["notify"] = notify


@pytest.mark.parametrize(("ending", "state"), [("raise", "cancelled"), ("pass", "finished")])
async def test_a_cancel_during_the_sleep(guide, ending, state):
    guide.deploy("raise  #", f"{ending}  #")
    await guide.start("trial")
    await guide.cancel()
    assert await guide.outcome() == (state, ["welcome", "goodbye"])


@pytest.mark.parametrize(
    ("step", "state", "last"), [("welcome", "cancelled", "goodbye"), ("offer", "finished", "offer")]
)
async def test_a_cancel_during_a_step(guide, step, state, last):
    cancel_during(guide, step)
    await guide.start("trial", hours=15 * 24)
    assert await guide.outcome() == (state, ["welcome", last])


@pytest.mark.parametrize("hours", [0, 3], ids=["retrying", "failed"])
async def test_a_cancel_at_a_failing_step(guide, hours):
    await guide.start("trial", down={"welcome"}, hours=hours)
    await guide.cancel()
    assert await guide.outcome() == ("cancelled", ["goodbye"])


async def test_a_cancel_before_the_cleanup(shop):
    await shop.start("visit")
    await shop.cancel()
    assert await shop.outcome() == ("sleeping", ["thanks"])
    assert await shop.outcome(hours=24) == ("cancelled", ["thanks", "survey"])


@pytest.mark.parametrize("down", [{"thanks"}, ()], ids=["step", "pause"])
async def test_a_cancel_during_the_cleanup(shop, down):
    await shop.start("visit")
    await shop.signal("left", True)
    await shop.work(down=down, hours=0)
    await shop.cancel()
    assert await shop.outcome() == ("cancelled", ["thanks"])


@pytest.mark.parametrize(
    ("change", "outcome"),
    [
        ((), ("cancelled", ["down", "up"])),
        (('await run.step("report"', "#"), ("finished", ["down", "up"])),
        (('sleep("window"', 'awaiting("done", bool) #'), ("cancelled", ["down"])),
    ],
)
async def test_a_cancel_during_a_shield(shop, change, outcome):
    shop.deploy(*change)
    await shop.start("maintenance")
    await shop.cancel()
    assert await shop.outcome(hours=6) == outcome


async def test_a_shielded_step_fails_after_a_cancel(shop):
    await shop.start("maintenance")
    await shop.cancel()
    assert await shop.outcome(down={"up"}, hours=9) == ("failed", ["down"])
    await shop.cancel()
    assert await shop.outcome() == ("cancelled", ["down", "up"])


@pytest.mark.parametrize(("option", "done"), [(", retry=Retry()", ["down"]), ("", ["down", "up"])])
async def test_a_cancel_after_a_shielded_step_has_failed(shop, option, done):
    shop.deploy(", retry=Retry()", option)
    await shop.start("maintenance", down={"up"}, hours=9)
    await shop.cancel()
    assert await shop.outcome() == ("cancelled", done)


@pytest.mark.parametrize("is_caught", [False, True])
async def test_a_bug_beside_a_saga_undoes_nothing(shop, is_caught):
    shop.deploy('GiveUp("fraud")', "KeyError")
    if is_caught:
        shop.page["GiveUp"] = KeyError
    await shop.start("screened_order")
    await shop.signal("fraud", True)
    assert await shop.outcome() == ("failed", ["charge"])


async def test_a_refusal_leaves_a_group_as_undone(shop, durable):
    async def refuse(key: str) -> None:
        raise shop.page["Declined"]

    shop.page["charge"] = refuse
    await shop.start("screened_order")
    assert await shop.started.result(durable, 1) == Finished("declined")


@pytest.mark.slow
@pytest.mark.parametrize(("is_fraud", "result"), [(False, "paid"), (True, "stopped")])
async def test_a_saga_in_a_group_keeps_the_charge_only_if_it_completes(shop, is_fraud, result):
    order = shop.page["screened_order"]

    async def scenario(sim):
        effects = Effects(shop.page, keyed=["charge"], undos=["refund"])
        await order.start(sim.store, 1)
        await order.signal(sim.store, 1, "fraud", is_fraud)
        ended = await sim.run(until=order.id(1))
        assert effects.standing == ({"charge": 1} if ended == Finished("paid") else {})
        assert ended == Finished(result) or sim.cancelled

    await simulate(scenario, [order])


HOUR = timedelta(hours=1)


@workflow
async def pause(run: Run) -> None:
    await run.sleep("pause", 2 * HOUR)


async def sleep_among_calls(run):
    await run.now("before")
    await run.sleep("pause", 2 * HOUR)
    await run.now("after")


CALLS = {
    "child": lambda run: run.child("pause", pause, 1),
    "sleep among calls": sleep_among_calls,
    "sleep": lambda run: run.sleep("pause", 2 * HOUR),
    "wait": lambda run: run.awaiting("done", bool, timeout=2 * HOUR, default=False),
}
PROTECTED = {"cleanup": [], "shield": ["child", "sleep among calls"], "both": list(CALLS)}


@pytest.mark.parametrize("place", PROTECTED)
@pytest.mark.parametrize("call", CALLS)
async def test_which_calls_are_protected(durable, clock, call, place):
    @workflow
    async def guarded(run: Run) -> None:
        if place == "shield":
            await asyncio.shield(CALLS[call](run))
            return
        try:
            await run.now("work")
        finally:
            if place == "both":
                await asyncio.shield(CALLS[call](run))
            else:
                await CALLS[call](run)

    await guarded.start(durable, 1)
    await skip_time(durable, [guarded, pause], until=HOUR)
    await guarded.cancel(durable, 1)
    await skip_time(durable, [guarded, pause], until=3 * HOUR)
    ended = await guarded.result(durable, 1)
    assert ended == Finished(None) if call in PROTECTED[place] else ended.cancelled
