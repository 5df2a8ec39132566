"""A job with `free_form=True` gets the arguments that a release stored, with their types."""

from conformance.compatibility.cases import cases_of
from conformance.compatibility.free_forms import FAILED, FORM, UNSEEN, Exports
from conformance.compatibility.test_stored_in_flight import restored
from durable_core import Finished
from durable_flow.runtime import Worker, result, revive


@cases_of("free_forms")
async def test_free_arguments_keep_their_types(fixture):
    async with restored(fixture) as (store, _):
        assert await revive(store, FAILED)
        await Worker(store).settle([Exports().workflow])
        for job in FAILED, UNSEEN:
            assert await result(store, job) == Finished(repr(FORM))
