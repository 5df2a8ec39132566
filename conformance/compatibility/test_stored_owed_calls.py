"""The calls of `then` that a release has left are made once each, before the next message."""

from conformance.compatibility.cases import cases_of
from conformance.compatibility.contexts import CONTEXT
from conformance.compatibility.owed_calls import ENTRIES, MADE, OWED, PARTLY, PRICE, Sales
from conformance.compatibility.test_stored_in_flight import restored
from durable_flow.runtime import revive

DONE_WORK = f"receipt/customer/{PARTLY}/", f"shipment/customer/{PARTLY}/"


async def delete_done_work(store):
    """As retention does. A call that was made again would then run again."""
    for prefix in DONE_WORK:
        (listed,) = await store.workflows(prefix=prefix)
        assert listed.state == "finished"
        await store.delete(listed.workflow)


async def check_owed_calls_are_made(store, sales):
    """Nothing wakes the keys but what the release has stored."""
    assert await sales.customer.state(store, OWED) == ["buy"]
    assert await sales.customer.state(store, PARTLY) == ["buy"]
    await sales.settle(store)

    assert list(sales.done) == [OWED]
    assert sorted(sales.done[OWED]) == [f"receipt for {PRICE!r}", "shipment"]
    assert sales.contexts == {OWED: CONTEXT}
    for key in MADE, OWED:
        assert await sales.ledger.state(store, key) == ["sale"]
    for key in OWED, PARTLY:
        assert await sales.customer.state(store, key) == ["buy", "look", "thank"]
    assert await sales.customer.state(store, MADE) == ["buy", "thank"]


async def check_delays_hold(store):
    surveys = await store.workflows(prefix="survey/")
    assert [one.state for one in surveys] == ["sleeping"] * len([MADE, OWED, PARTLY])


async def check_the_call_waits_behind_the_failed_request(store, sales):
    assert await sales.ledger.state(store, PARTLY) == []
    assert await revive(store, sales.ledger.id(PARTLY, ENTRIES[0]))
    await sales.settle(store)
    assert await sales.ledger.state(store, PARTLY) == [*ENTRIES, "sale"]


async def check_a_repeat_makes_no_call(store, sales):
    sales.done.clear()
    for key in MADE, OWED, PARTLY:
        assert await sales.customer.ask(store, key, "buy", once="buy") == 1
    await sales.settle(store)
    assert sales.done == {}


@cases_of("owed_calls")
async def test_owed_calls_are_made_once(fixture):
    sales = Sales()
    async with restored(fixture, rerun=DONE_WORK) as (store, _):
        await delete_done_work(store)
        await check_owed_calls_are_made(store, sales)
        await check_delays_hold(store)
        await check_the_call_waits_behind_the_failed_request(store, sales)
        await check_a_repeat_makes_no_call(store, sales)
