"""The timers of an entity that a release stored fire once, at their times and in their order."""

from datetime import timedelta

from conformance.compatibility import reminders
from conformance.compatibility.ages import aged
from conformance.compatibility.cases import cases_of
from conformance.compatibility.contexts import CONTEXT
from conformance.compatibility.reminders import Clocks
from conformance.compatibility.test_stored_in_flight import restored
from durable_flow.runtime import revive, status

HOUR = timedelta(hours=1)
SKIPPED_REQUEST = f"reminder/{reminders.PUT_OFF}/timer@"  # the next firing replaces it


async def due_of(store, clocks, key):
    return (await clocks.reminder.state(store, key)).due


async def check_due_timers_fire(store, clocks):
    """Nothing wakes their keys but what the release has stored."""
    await clocks.settle(store)
    assert clocks.handled == {
        reminders.OVERDUE: ["ring"],
        reminders.CROSSED: ["early", "ring", "late"],
    }
    for key in reminders.OVERDUE, reminders.CROSSED:
        assert clocks.rings[key].arrived_at == await due_of(store, clocks, key)
    assert clocks.rings[reminders.OVERDUE].context == CONTEXT


async def check_a_message_fires_no_other_timer(store, clocks):
    for key in reminders.DISTANT, reminders.FIRED, reminders.PUT_OFF:
        await clocks.reminder.send(store, key, "late", once="late")
        await clocks.settle(store)
        assert clocks.handled[key] == ["late"], key
    distant = await status(store, clocks.reminder.id(reminders.DISTANT))
    assert distant.due == await due_of(store, clocks, reminders.DISTANT)


async def check_retried_timer_frees_its_key(store, clocks):
    assert await revive(store, await clocks.timer_request(store, reminders.FAILED))
    await clocks.settle(store)
    assert clocks.handled[reminders.FAILED] == ["ring", "late"]


@cases_of("reminders")
async def test_timers_continue_where_they_were_after_23_hours(fixture):
    clocks = Clocks()
    with aged(fixture, 23 * HOUR) as recent:
        async with restored(recent) as (store, _):
            await check_due_timers_fire(store, clocks)
            await check_a_message_fires_no_other_timer(store, clocks)
            await check_retried_timer_frees_its_key(store, clocks)


@cases_of("reminders")
async def test_a_skipped_timer_fires_with_its_idempotency_key_after_25_hours(fixture):
    clocks = Clocks()
    with aged(fixture, 25 * HOUR) as old:
        async with restored(old, rerun=SKIPPED_REQUEST) as (store, _):
            request = await clocks.timer_request(store, reminders.PUT_OFF)
            skipped = await store.checkpointer.load(request)
            await clocks.settle(store)
            assert clocks.handled[reminders.PUT_OFF] == ["ring"]
            assert clocks.rings[reminders.PUT_OFF].idempotency_key == skipped["bell"]
