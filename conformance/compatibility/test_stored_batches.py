"""The requests that a release has committed in batches count once, and their keys continue."""

from datetime import timedelta

import pytest

from conformance.compatibility import batches
from conformance.compatibility.batches import FIRST, MANY, Till
from conformance.compatibility.cases import cases_of
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow import OnceReused, Refused
from durable_flow.runtime import Worker, result, revive, status

MINUTE = timedelta(minutes=1)

STORED_ITEMS = {
    batches.IDLE: FIRST,
    batches.RUNG: [*FIRST, "ring soon", "ring"],
    batches.DISTANT: [*FIRST, "ring later"],
    batches.WAITING: FIRST,
    batches.HELD_UP: FIRST,
    batches.ALONE: [*FIRST, *MANY],
    batches.OWING: [*FIRST, "buy"],
}


async def check_states(store, till):
    for key, items in STORED_ITEMS.items():
        assert (await till.tally.state(store, key)).items == items, key
    distant = await status(store, till.tally.id(batches.DISTANT))
    assert distant.due == (await till.tally.state(store, batches.DISTANT)).due


async def check_handles(store, till, key, items):
    """Sends nothing, so the key needs the wakeups that the release has stored."""
    ended = await result(store, till.tally.id(key, items[-1]), wait=MINUTE)
    assert ended == Finished(len(STORED_ITEMS[key]) + len(items)), key
    assert till.called[key] == items, key


async def check_the_owed_call_is_made(store, till):
    (receipt,) = await store.workflows(prefix="receipt/")
    await result(store, receipt.workflow, wait=MINUTE)
    assert till.receipts == [batches.OWING]


async def check_repeats_get_the_first_reply(store, till):
    for key in STORED_ITEMS:
        for count, item in enumerate(FIRST, 1):
            assert await till.tally.ask(store, key, item, once=item) == count
    with pytest.raises(OnceReused):
        await till.tally.ask(store, batches.IDLE, "jam", once="tea")
    with pytest.raises(Refused, match="was refused: not for sale"):
        await till.tally.ask(store, batches.IDLE, "gold", once="gold")


async def check_repeats_and_timers_run_nothing(store, till):
    for key in batches.IDLE, batches.RUNG, batches.DISTANT:
        await till.send(store, key, *FIRST, "late")
        await check_handles(store, till, key, ["late"])


@cases_of("batches")
async def test_keys_without_steps_continue_after_their_batches(fixture):
    till = Till()
    async with restored(fixture) as (store, _):
        await check_states(store, till)
        async with Worker(store).running(till.functions):
            for key in batches.WAITING, batches.OWING:
                await check_handles(store, till, key, ["late"])
            await check_the_owed_call_is_made(store, till)
            for key in batches.HELD_UP, batches.ALONE:
                assert await revive(store, till.tally.id(key, "glass"))
                await check_handles(store, till, key, ["glass", "late"])
            await check_repeats_get_the_first_reply(store, till)
            await check_repeats_and_timers_run_nothing(store, till)
