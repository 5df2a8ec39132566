"""What a release has stored about the beginning and the end of a run keeps its meaning."""

from datetime import timedelta

from conformance.compatibility import lives
from conformance.compatibility.ages import aged
from conformance.compatibility.cases import cases_of
from conformance.compatibility.lives import BY_MESSAGE, HALF_DELETED, LOOP, ONCE, OVERDUE, settle
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow.runtime import delete, result, send, signal, status

ALL = (BY_MESSAGE, LOOP, OVERDUE, HALF_DELETED)  # each loses its records


async def keys_of_payment(store):
    await signal(store, BY_MESSAGE, "go", "yes")
    await settle(store)
    return (await result(store, BY_MESSAGE)).value


async def check_only_the_same_message_repeats_the_keys(store):
    of_release, of_this_code = await keys_of_payment(store)
    assert of_this_code == of_release
    for once in ONCE, "second":
        await delete(store, BY_MESSAGE)
        await send(store, BY_MESSAGE, "book", start=None, once=once)
        assert (of_release in await keys_of_payment(store)) is (once == ONCE)


async def check_the_late_message_starts_the_next_run(store):
    assert await result(store, OVERDUE) == Finished(["new", "late", lives.CONTEXT])
    assert dict(await store.tags_of(OVERDUE)) == lives.TAGS


async def check_the_half_deleted_parent_does_not_act(store):
    assert (await result(store, "shipment/1")).cancelled
    assert await result(store, HALF_DELETED) is None
    await delete(store, HALF_DELETED)
    assert await status(store, HALF_DELETED) is None


async def check_the_loop_drops_a_repeat(store):
    """Each iteration lets the store forget old ids."""
    for message, once in ("two", None), ("three", None), ("one", ONCE), ("end", None):
        await send(store, LOOP, message, once=once)
        await settle(store)
    assert await result(store, LOOP) == Finished(["one", "two", "three"])


@cases_of("lives")
async def test_runs_begin_and_end_as_they_would_have_six_days_ago(fixture):
    with aged(fixture, timedelta(days=6)) as old:
        async with restored(old, rerun=ALL) as (store, _):
            await settle(store)
            await check_the_late_message_starts_the_next_run(store)
            await check_the_half_deleted_parent_does_not_act(store)
            await check_only_the_same_message_repeats_the_keys(store)
            await check_the_loop_drops_a_repeat(store)
