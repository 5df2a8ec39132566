"""A saga that a release stored stays on its side of `Saga.finish`."""

from conformance.compatibility import finishes
from conformance.compatibility.cases import cases_of
from conformance.compatibility.finishes import Shop
from conformance.compatibility.test_stored_in_flight import ends_of, restored
from durable_core import Finished
from durable_flow._saga.finish_records import finishes_in
from durable_flow._saga.records import noted_open
from durable_flow.runtime import Worker, cancel, signal

APPROVED, WITHDRAWN = finishes.BEFORE
ACCEPTED, REJECTED = finishes.RETRYING

SHIPS = ["ship", "mail"]
UNDOES = ["refund", "release"]

# For each workflow: the stored answers of `finish`, and the effects that are left for this code.
STATES = {
    APPROVED: ([], SHIPS),
    WITHDRAWN: ([], UNDOES),
    finishes.BROKEN: ([], UNDOES),
    ACCEPTED: (["pending"], SHIPS),
    REJECTED: (["pending"], UNDOES),
    finishes.CANCELLED: (["pending"], SHIPS),
    finishes.CUT_OFF: (["pending"], SHIPS),
    finishes.SHIPPED: (["succeeded"], ["mail"]),
    finishes.REFUSED: (["refused"], ["release"]),
}


async def check_what_operators_see(store):
    for one, (answers, _) in STATES.items():
        begun = finishes_in(await store.checkpointer.load(one))
        assert [finish.answer for finish in begun] == answers, one
    owed = noted_open(await store.checkpointer.load(finishes.BROKEN))
    assert list(owed) == ["undo: release", "undo: refund"]
    assert all(block.has_finish for block in owed.values())


@cases_of("finishes")
async def test_a_cancellation_undoes_only_the_sagas_before_their_finish(fixture):
    shop = Shop()
    shop.errors[REJECTED, "ship"] = LookupError("no such address")
    async with restored(fixture) as (store, _):
        await check_what_operators_see(store)
        await signal(store, APPROVED, "approved", True)
        for one in WITHDRAWN, finishes.BROKEN, ACCEPTED, finishes.CUT_OFF, finishes.SHIPPED:
            await cancel(store, one)
        async with Worker(store).running(shop.bodies):
            ends = await ends_of(store, STATES)

    assert shop.done == {one: effects for one, (_, effects) in STATES.items()}
    for one in APPROVED, ACCEPTED, finishes.CANCELLED, finishes.CUT_OFF, finishes.SHIPPED:
        assert ends[one] == Finished("shipped"), one
    for one in REJECTED, finishes.REFUSED:
        assert ends[one] == Finished("LookupError in ship"), one
    for one in WITHDRAWN, finishes.BROKEN:
        assert ends[one].cancelled, one
