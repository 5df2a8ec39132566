"""In a backoff that a release has noted, arrivals use up no attempts. [RUN-WORK-ARRIVAL]"""

from datetime import timedelta

from conformance.compatibility import arrivals
from conformance.compatibility.arrivals import Billing, send_receipt
from conformance.compatibility.cases import cases_of
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow.runtime import result, send, signal, status
from durable_flow.runtime.worker._failures import throttling as _throttling


async def check_arrivals_use_no_attempt(store, billing):
    await send(store, arrivals.MESSAGED, "declined")
    await send_receipt(store, arrivals.FLOODED)
    await send_receipt(store, arrivals.REPEATED)
    await billing.settle(store)
    for one in arrivals.ALL:
        listed = await status(store, one)
        assert (listed.state, listed.attempt) == ("retrying", 3), one
        assert billing.calls[one] == ["charge"], one


async def check_runs_to_the_end(store, billing):
    billing.is_down = False
    for one in arrivals.ALL:
        await signal(store, one, "receipt", "paid")
    await billing.settle(store)
    for one in arrivals.ALL:
        assert await result(store, one) == Finished("paid"), one
        assert billing.calls[one] == ["charge", "charge"], one


@cases_of("arrivals")
async def test_noted_backoffs_keep_their_meaning(fixture, monkeypatch):
    # From 0.12 on, `FLOODED` is stored with a throttle: see `test_stored_throttles.py`.
    monkeypatch.setattr(_throttling, "_INTERVAL", timedelta(0))
    billing = Billing()
    async with restored(fixture) as (store, _):
        await check_arrivals_use_no_attempt(store, billing)
        await check_runs_to_the_end(store, billing)
