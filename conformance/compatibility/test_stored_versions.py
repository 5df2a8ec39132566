"""A run keeps the version with which a release has begun it."""

from conformance.compatibility.cases import cases_of
from conformance.compatibility.test_stored_in_flight import restored
from conformance.compatibility.versions import (
    CUT_OFF,
    EXCLUDING,
    FAILED,
    FIRST,
    OF_VERSION_2,
    UNSEEN,
    Shop,
)
from durable_core import Finished
from durable_flow.runtime import result, revive, signal


@cases_of("versions")
async def test_only_a_run_that_has_not_begun_takes_a_new_version(fixture):
    versions = {FIRST: 1, EXCLUDING: 1, UNSEEN: 3} | dict.fromkeys(OF_VERSION_2, 2)
    shop = Shop()
    async with restored(fixture) as (store, _):
        assert await revive(store, FAILED)
        for one in versions:
            await signal(store, one, "go", True)
        await shop.settle(store, 1, 2, 3)
        for one, version in versions.items():
            assert await result(store, one) == Finished(version), one
    assert shop.done == {one: ["charge", "pack"] for one in (FAILED, CUT_OFF, UNSEEN)}
