"""What a release has left open between a key and its jobs, senders and callers is completed."""

from contextlib import asynccontextmanager
from datetime import timedelta

from conformance.compatibility import parcels
from conformance.compatibility.ages import aged
from conformance.compatibility.cases import cases_of
from conformance.compatibility.parcels import CONTEXT, ERASED, PATIENCE, Depot, with_hiding_codec
from conformance.compatibility.snoozes import run_now
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow.runtime import result, revive, signal

HOUR = timedelta(hours=1)


@asynccontextmanager
async def restored_after(fixture, age):
    with aged(fixture, age) as old:
        async with restored(old, rerun=f"parcel/{ERASED}/") as opened:
            yield opened


async def events_of(store, depot, key):
    return (await depot.parcel.state(store, key)).events


async def left_of_erased_key(store):
    return [one.workflow for one in await store.workflows(prefix=f"parcel/{ERASED}/")]


async def check_the_owed_calls_are_made(store, depot):
    await depot.settle(store)
    assert depot.shipped == {parcels.OWED: (["paid"], CONTEXT)}
    assert await depot.customs.state(store, parcels.OWED) == ["paid"]


async def check_the_waiting_job_sees_the_recall(store, depot):
    assert await revive(store, depot.parcel.id(parcels.BEHIND, "recalled"))
    await depot.settle(store)
    await run_now(store, f"ship/{parcels.BEHIND}")
    await depot.settle(store)
    assert depot.shipped[parcels.BEHIND] == (["paid", "recalled"], CONTEXT)


async def check_each_courier_sends_once(store, couriers, depot):
    for key in parcels.SENT, parcels.UNRECORDED:
        await signal(store, depot.courier.id(key), "go", "yes")
        await depot.settle(couriers)
        await depot.settle(store)
        assert await result(store, depot.courier.id(key)) == Finished(None)
        assert await events_of(store, depot, key) == ["scanned"]


async def check_only_code_with_the_begun_step_ends_the_request(store, depot):
    request = depot.customs.id(parcels.MOVED, "arrived")
    assert await revive(store, request)
    await depot.settle(store, has_steps=False)
    assert "which this code leaves out" in (await result(store, request)).reason
    assert await revive(store, request)
    await depot.settle(store)
    assert await depot.customs.state(store, parcels.MOVED) == ["arrived"]


async def check_the_inbox_drops_a_hidden_repeat(store, depot):
    line = depot.parcel.id(parcels.HIDDEN)
    before = await store.checkpointer.load(line)
    await depot.parcel.send(store, parcels.HIDDEN, "scanned", once="scanned")
    assert await store.checkpointer.load(line) == before
    assert await events_of(store, depot, parcels.HIDDEN) == ["scanned"]


async def check_a_repeated_ask_completes_the_erasure(store, depot):
    reply = await depot.parcel.ask(store, ERASED, "delivered", once="delivered")
    assert reply == ["delivered"]
    assert await left_of_erased_key(store) == []


@cases_of("parcels")
async def test_jobs_senders_and_callers_continue_with_their_keys(fixture):
    depot = Depot()
    async with restored_after(fixture, HOUR) as (store, url):
        await check_the_owed_calls_are_made(store, depot)
        await check_the_waiting_job_sees_the_recall(store, depot)
        await check_only_code_with_the_begun_step_ends_the_request(store, depot)
        await check_a_repeated_ask_completes_the_erasure(store, depot)
        async with fixture.layout.open(url, parcels.COURIERS) as couriers:
            await check_each_courier_sends_once(store, couriers, depot)
        async with with_hiding_codec(fixture.layout).open(url) as hiding:
            await check_the_inbox_drops_a_hidden_repeat(hiding, depot)


@cases_of("parcels")
async def test_a_reply_that_nobody_reads_is_erased_after_its_timeout(fixture):
    depot = Depot()
    request = depot.parcel.id(ERASED, "delivered")
    async with restored_after(fixture, PATIENCE + HOUR) as (store, _):
        assert request in await left_of_erased_key(store)
        await depot.settle(store)
        assert request not in await left_of_erased_key(store)
