"""The state of an entity keeps its values, whichever names a release has stored them under."""

from conformance.compatibility.cases import cases_of
from conformance.compatibility.renamed_fields import (
    HELD_UP,
    RENAMED,
    UNTOUCHED,
    Booking,
    Wallet,
    wallet,
)
from conformance.compatibility.test_stored_in_flight import restored
from durable_flow.runtime import Worker


@cases_of("renamed_fields")
async def test_no_balance_is_reset_or_renamed_twice(fixture):
    booked = {UNTOUCHED: [5, 1], RENAMED: [5, 7, 1], HELD_UP: [5, 7, 1]}
    async with restored(fixture) as (store, _):
        for key in booked:
            await wallet.send(store, key, 1, once="third")
        await Worker(store).settle([wallet])
        for key, amounts in booked.items():
            expected = Wallet(sum(amounts), [Booking(one) for one in amounts])
            assert await wallet.state(store, key) == expected, key
