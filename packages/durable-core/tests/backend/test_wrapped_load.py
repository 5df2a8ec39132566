"""A wrapper or a subclass with a `load` of its own is not bypassed for an excerpt."""

import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.memory._checkpointer import MemoryCheckpointer
from durable_core.backend._excerpts import load_at_least


class Wrapper:
    def __init__(self, checkpointer):
        self._checkpointer = checkpointer

    def __getattr__(self, name):
        return getattr(self._checkpointer, name)

    async def load(self, workflow, /, *, skip=0):
        return await self._checkpointer.load(f"tenant/{workflow}", skip=skip)


class Subclass(MemoryCheckpointer):
    async def load(self, workflow, /, *, skip=0):
        return await super().load(f"tenant/{workflow}", skip=skip)


def subclassed(checkpointer):
    checkpointer.__class__ = Subclass
    return checkpointer


@pytest.mark.parametrize("wrap", [Wrapper, subclassed])
async def test_its_own_load_is_used(wrap):
    checkpointer = MemoryDurable().checkpointer
    await checkpointer.supply("tenant/w", "paid", 1)
    assert await load_at_least(wrap(checkpointer), "w", ["paid"]) == {"paid": 1}
