"""`Failed.saga`: what has become of the sagas of a workflow."""

import asyncio
from contextlib import suppress

import pytest
from saga_shop import Shop
from timed_world import in_virtual_time, seconds

from durable_core import GiveUp
from durable_flow import Saga, workflow
from durable_flow._saga.records import ABANDONED, describe_kept


async def refused(shop, run):
    async with shop.paid(run):
        raise GiveUp("too heavy", details=51)


async def bug(shop, run):
    async with shop.paid(run):
        raise KeyError("address")


async def waiting(shop, run):
    async with shop.paid(run):
        await run.awaiting("never", bool)


async def caught_bug(shop, run):
    with suppress(KeyError):
        await bug(shop, run)
    await run.awaiting("never", bool)


async def caught_bug_and_failure(shop, run):
    with suppress(KeyError):
        await bug(shop, run)
    raise GiveUp("no address")


async def caught_bug_above_its_steps(shop, run):
    with suppress(KeyError):
        async with Saga(run) as saga:
            shop.undo(saga, "refund")
            raise KeyError("address")
    raise GiveUp("no address")


async def completed(shop, run):
    async with shop.paid(run):
        pass
    await run.awaiting("never", bool)


async def shipped(shop, run):
    async with shop.paid(run) as saga:
        await saga.finish("ship", shop.do, "ship")
        await run.awaiting("never", bool)


async def shipped_beside_a_refusal(shop, run):
    async def gift():
        await run.sleep("wrap", seconds(5))
        async with shop.paid(run, "gift"):
            raise GiveUp("sold out")

    async def parcel():
        async with shop.paid(run) as saga:
            await saga.finish("ship", shop.do, "ship")

    await asyncio.gather(parcel(), gift())


async def completed_after_a_refusal(shop, run):
    with suppress(GiveUp):
        async with shop.paid(run, "gift"):
            raise GiveUp("sold out")
    await completed(shop, run)


async def without_saga(shop, run):
    raise GiveUp("closed")


async def result_of(shop, body, request_=None):
    @workflow
    async def order(run) -> None:
        await body(shop, run)

    shop.define(order)
    async with shop.worker():
        await shop.start()
        if request_ is not None:
            await shop.cancel(**request_)
        return await order.result(shop.store, 1)


@pytest.mark.parametrize(
    ("body", "request_", "ending"),
    [
        (refused, None, "undone"),
        (refused, {"give_up": "undo: refund"}, "abandoned"),
        (bug, None, "abandoned"),
        (bug, {}, "undone"),
        (waiting, {}, "undone"),
        (caught_bug, {}, "undone"),
        (caught_bug_and_failure, None, "abandoned"),
        (caught_bug_above_its_steps, None, "abandoned"),
        (completed, {}, None),
        (shipped, {"give_up": "never"}, None),
        (shipped_beside_a_refusal, None, None),
        (completed_after_a_refusal, {}, None),
        (without_saga, None, None),
    ],
)
@in_virtual_time
async def test_a_result_tells_an_undone_saga_from_an_abandoned_one(body, request_, ending):
    """RUN-SAGA-RESULT"""
    shop = Shop(down=["refund"] if "give_up" in (request_ or {}) else [])
    ended = await result_of(shop, body, request_)
    assert ended == await shop.after(0)
    assert (ended.saga, ended.cancelled) == (ending, request_ is not None)
    assert ("refund" in shop.done) == (ending == "undone")


@in_virtual_time
async def test_the_result_keeps_its_details():
    ended = await result_of(Shop(), refused)
    assert (ended.saga, ended.details_as(int)) == ("undone", 51)


@pytest.mark.parametrize("has_ended", [False, True])
@in_virtual_time
async def test_an_operator_learns_of_the_undos_in_a_stored_marker_of_a_caught_bug(has_ended):
    shop = Shop()
    await result_of(shop, without_saga if not has_ended else completed, {} if has_ended else None)
    records = {**await shop.records(), f"{ABANDONED}1": ["undo: release"]}
    owed = "so nothing runs 'undo: release'" if has_ended else "and owes 'undo: release'"
    assert owed in describe_kept(records)[0]
