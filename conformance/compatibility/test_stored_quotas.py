"""What a release has used of a daily quota counts for 24 hours, and its waiters go on waiting."""

from datetime import UTC, datetime, timedelta

from conformance.compatibility.ages import aged
from conformance.compatibility.cases import cases_of
from conformance.compatibility.quotas import MAIL_WAITERS, TEXT_WAITER, Outbox
from conformance.compatibility.test_stored_in_flight import restored
from durable_conformance import servers
from durable_flow.runtime import start, status

HOUR = timedelta(hours=1)


async def waiters_of(store, name):
    (limit,) = [one for one in await store.limits() if one.name == name]
    return [workflow for workflow, _ in limit.waiters]


async def users_of(store, name):
    return sorted(slot.workflow for slot in await store.kept(name))


async def start_in_order(store, outbox, *workflows):
    for one in workflows:
        await start(store, one)
        await outbox.settle(store)


async def check_used_up_quotas_admit_nobody(store, outbox):
    """Not even a waiter that is woken. The first one sleeps until the day is over."""
    for one in *MAIL_WAITERS, TEXT_WAITER:
        await store.scheduler.make_due(one)
    await start_in_order(store, outbox, "mail/new")
    assert outbox.sent == []
    assert await waiters_of(store, "mail, a day") == [*MAIL_WAITERS, "mail/new"]
    for one in MAIL_WAITERS[0], TEXT_WAITER:
        left = (await status(store, one)).due - datetime.now(UTC)
        assert HOUR / 2 < left <= HOUR, one


async def check_rest_of_a_quota_is_granted(store, outbox):
    await start_in_order(store, outbox, "fax/new-1", "fax/new-2")
    assert outbox.sent == ["fax/new-1"]
    assert await users_of(store, "fax, a day") == ["fax/new-1", "fax/sent-1", "fax/sent-2"]


async def check_new_slot_outlives_old_keys(store, url):
    """Version 0.12 lets the key of a limit expire with the last slot that it knows of."""
    with servers.Resp(url) as server:
        for key in server.call("KEYS", "*"):
            if 0 <= server.call("PTTL", key) < 2 * HOUR / timedelta(milliseconds=1):
                server.call("DEL", key)
    assert "fax/new-1" in await users_of(store, "fax, a day")


@cases_of("quotas")
async def test_a_quota_still_counts_after_23_hours(fixture):
    outbox = Outbox()
    with aged(fixture, 23 * HOUR) as recent:
        async with restored(recent) as (store, url):
            await check_used_up_quotas_admit_nobody(store, outbox)
            await check_rest_of_a_quota_is_granted(store, outbox)
            if fixture.layout.store == "redis":
                await check_new_slot_outlives_old_keys(store, url)


@cases_of("quotas")
async def test_a_quota_is_free_again_after_25_hours(fixture):
    """Nothing wakes the waiters but what the release has stored.

    They are all late, so one may be passed over as absent. [RUN-STEP-ABSENT]
    """
    outbox = Outbox()
    with aged(fixture, 25 * HOUR) as old:
        async with restored(old) as (store, _):
            await outbox.settle(store)
            (left_over,) = await waiters_of(store, "mail, a day")
            assert sorted([*outbox.sent, left_over]) == sorted([*MAIL_WAITERS, TEXT_WAITER])

            outbox.sent.clear()
            faxes = [f"fax/new-{number}" for number in range(4)]
            await start_in_order(store, outbox, *faxes)
            assert outbox.sent == faxes[:3]
