"""A sleep until a `datetime` ends when a release has recorded, whatever the code says now."""

from conformance.compatibility.alarms import (
    ALL,
    DISTANT,
    FAR_AHEAD,
    LONG_AGO,
    OVERDUE,
    PASSED,
    Reminders,
)
from conformance.compatibility.cases import cases_of
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow.runtime import result, signal, status


@cases_of("alarms")
async def test_sleeps_end_at_their_recorded_times(fixture):
    reminders = Reminders({PASSED: FAR_AHEAD, OVERDUE: FAR_AHEAD, DISTANT: LONG_AGO})
    async with restored(fixture) as (store, _):
        await reminders.settle(store)
        assert reminders.reminded == [OVERDUE]

        for one in ALL:
            await signal(store, one, "reply", "coming")
        await reminders.settle(store)
        assert reminders.reminded == [OVERDUE]
        for one in PASSED, OVERDUE:
            assert await result(store, one) == Finished("coming"), one

        asleep = await status(store, DISTANT)
        assert asleep.state == "sleeping"
        assert [(wait.key, wait.due) for wait in asleep.waiting] == [("appointment", FAR_AHEAD)]
