"""`Filer` does not bypass a method that an application has replaced."""

from functools import wraps

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core.backend._wrappers import files

BYPASSED = ["arrive", "start_many", "finish", "restart", "pause"]


def watched(method):
    @wraps(method)
    async def call(*arguments, **options):
        return await method(*arguments, **options)

    return call


def test_a_store_files_unless_it_says_otherwise():
    class Named(MemoryDurable):
        name = "shop"

    class Sharded(MemoryDurable):
        def can_file(self):
            return False

    assert [files(kind()) for kind in (MemoryDurable, Named, Sharded)] == [True, True, False]


@pytest.mark.parametrize("name", BYPASSED)
def test_a_store_with_a_method_of_its_own_does_not_file(name):
    subclass = type("Audited", (MemoryDurable,), {name: watched(getattr(MemoryDurable, name))})
    patched = MemoryDurable()
    setattr(patched, name, watched(getattr(patched, name)))
    assert not files(subclass())
    assert not files(patched)


def test_a_store_whose_records_are_watched_does_not_file():
    store = MemoryDurable()
    store.checkpointer.record = watched(store.checkpointer.record)
    assert not files(store)


def test_a_wrapper_that_forwards_does_not_file():
    class Wrapper:
        def __getattr__(self, name):
            return getattr(store, name)

    store = MemoryDurable()
    assert not files(Wrapper())
