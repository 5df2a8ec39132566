"""The operations on children, slots and waiters, with records and stores that are unusual."""

from datetime import timedelta
from unittest import mock

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Finished, SizeLimits, keys
from durable_core.codec import set_limits
from durable_core.errors import Misconfigured, NotParsed
from durable_flow.runtime import history, start
from durable_flow.runtime._holds import children, slots
from durable_flow.runtime._operations import family, waiters
from durable_flow.runtime.execution.limits import Held, free_abandoned
from durable_flow.runtime.history.signals import Signal

UNREADABLE = NotParsed("child/1", "input", "", "it has another codec")
HELD = Held("lock", "stock", 1, 1)


@pytest.fixture
def store():
    return MemoryDurable()


@pytest.fixture
def unreadable(store, monkeypatch):
    monkeypatch.setattr(store.checkpointer, "load", mock.AsyncMock(side_effect=UNREADABLE))
    monkeypatch.setattr(store, "result", mock.AsyncMock(side_effect=UNREADABLE))
    return store


async def start_child(store, parent):
    await store.checkpointer.supply("child/1", keys.PARENT, history.parent_record(parent, "call"))
    await start(store, "child/1")


async def is_cancelled(store, workflow):
    return keys.CANCEL in await store.checkpointer.load(workflow)


@pytest.mark.parametrize("spared", [(), ("call",)])
async def test_a_shielded_child_is_spared_before_its_start_is_recorded(store, spared):
    await start_child(store, "parent/1")
    records = {keys.STARTING + "child/1": "call"}
    await family.cancel_children_of(store, "parent/1", records, "unwanted", spared=spared)
    assert await is_cancelled(store, "child/1") == (not spared)


async def test_a_child_whose_cleanup_has_failed_stays_failed_and_its_children_end(store):
    """RUN-CHILD-ORPHAN"""
    await start(store, "middle/1")
    (turn,) = await store.begin(timedelta(0), timedelta(minutes=1))
    await store.checkpointer.record(turn.holder, keys.CHILD + "call", "child/1")
    await store.checkpointer.record(turn.holder, keys.CANCELLED, None)
    await store.fail(turn, "the cleanup has failed", None)
    await start_child(store, "middle/1")
    await family.cancel_child(store, "middle/1", "unwanted")
    assert await is_cancelled(store, "child/1")
    assert await children.has_failed(store, "middle/1")


async def test_an_unreadable_child_does_not_keep_its_parent_from_ending(unreadable):
    records = {keys.CHILD + "call": "child/1"}
    assert not await family.cancel_children_of(unreadable, "parent/1", records, "unwanted")


async def test_an_unreadable_workflow_keeps_no_slot_taken_for_children(unreadable):
    """RUN-HOLD-CHILDREN"""
    assert not await children.is_still_held(unreadable, "stock", mock.Mock(), ["child/1"])
    assert await children.children_in_store(unreadable, "child/1") == []


async def test_a_holder_with_an_unreadable_result_has_not_failed(unreadable):
    assert await children.has_failed(unreadable, "child/1") is False


def test_a_child_whose_end_is_unreadable_may_have_left_children():
    class Undecodable(dict):
        def __getitem__(self, key):
            raise UNREADABLE

    records = Undecodable.fromkeys([keys.STARTING + "child/1", keys.ENDED + "child/1"])
    assert children.open_children(records) == ["child/1"]


async def test_a_store_that_keeps_no_slots_has_none_to_free():
    store = mock.AsyncMock(spec=["withdraw"])
    assert await slots.slots_of(store, "order/1", HELD) == []
    await slots.free(store, mock.Mock(), HELD, stays_in_line=False)
    await free_abandoned(store, mock.Mock(), HELD.slot)
    assert store.mock_calls == []


def test_a_signal_of_another_form_names_no_waiter():
    records = {keys.inbox_key(1): Signal(keys.WAITER, ["event/1"], has_id=True).as_message()}
    assert waiters.waiters_in(records, "event/1") == []


async def test_a_notice_does_not_bring_back_a_deleted_waiter_of_another_queue(store, monkeypatch):
    """RUN-WAITERS"""
    monkeypatch.setattr(waiters, "waking_queue", lambda _: "default")
    waiter = waiters.Waiter("event/1", "waiter/1", "other", keys.ENDED + "event/1", None)
    await waiters.notify(store, [waiter], Finished(1))
    assert await store.checkpointer.load("waiter/1") == {}


def test_size_limits_are_no_number(store):
    with pytest.raises(TypeError, match="limits must be a SizeLimits, not int"):
        set_limits(store, 1000)


def test_size_limits_need_a_store_that_encodes_with_coding():
    with pytest.raises(Misconfigured, match="object does not encode with"):
        set_limits(object(), SizeLimits())
