"""The first release's names for the methods of a scheduler and for states."""

import sys
from datetime import timedelta

import pytest

from durable_conformance.memory import MemoryDurable


async def test_a_scheduler_answers_to_its_former_method_names():
    scheduler = MemoryDurable().scheduler
    with pytest.warns(DeprecationWarning, match="is deprecated: use ") as caught:  # noqa: PT031
        await scheduler.make_ready("w")
        await scheduler.bury(await scheduler.next_ready(timedelta(0)), "why")
        assert await scheduler.buried("w") == "why"
    assert {str(one.message).split()[-1] for one in caught} == {
        "make_due",
        "next_delivery",
        "give_up",
        "given_up",
    }
    assert {one.filename for one in caught} == {__file__}
    assert not hasattr(scheduler, "make_redy")


async def test_a_former_state_is_accepted_as_a_filter():
    store = MemoryDurable()
    await store.arrive("w", "input", 1)
    with pytest.warns(DeprecationWarning, match="'ready' is deprecated: use 'due'"):
        assert [(one.workflow, one.state) for one in await store.workflows(state="ready")] == [
            ("w", "due")
        ]
    with pytest.raises(ValueError, match="state must be one of"):
        await store.workflows(state="redy")


def test_a_missing_private_attribute_of_a_scheduler_loads_no_former_names(monkeypatch):
    monkeypatch.setitem(sys.modules, "durable_core._compat.renamed", None)
    assert not hasattr(MemoryDurable().scheduler, "__deepcopy__")
