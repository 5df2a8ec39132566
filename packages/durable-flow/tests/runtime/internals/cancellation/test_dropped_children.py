"""When `DroppedChildren` sends a cancellation, in states that a pass is in only for a moment."""

import asyncio
from contextlib import nullcontext
from unittest import mock

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Cancelled, keys
from durable_flow.runtime import history
from durable_flow.runtime._engine.children.dropped import DroppedChildren

CHILD = "hotel/1"
LINK = history.parent_record("trip/1", "hotel", None)
STARTED = {keys.CHILD + "hotel": CHILD}
STARTING = {keys.STARTING + CHILD: "hotel"}


class Parent(dict):
    """The records of a pass that has its claim."""

    claim = mock.Mock(insist=lambda _key, work: work())
    crossing = nullcontext

    def parent_record(self, _key):
        return LINK


def pass_with(records, *, is_replaying=False, is_under_way=False):
    """Returns a double of the `Replay` of a pass in which no step has failed."""
    replay = mock.Mock(records=Parent(records), interceptor=None)
    replay.admission.record_empty_reads = mock.AsyncMock()
    replay.order.log = mock.Mock(is_replaying=is_replaying, required=0, saved=0)
    replay.calls.is_under_way.return_value = is_under_way
    replay.failures.unrecorded = mock.Mock(steps_in_view=list, due=[])
    return replay


async def drop(replay, link=LINK):
    """Drops a running child. Returns whether it is cancelled, and the drops that are left."""
    store = MemoryDurable()
    await store.checkpointer.supply(CHILD, keys.PARENT, link)
    await store.checkpointer.supply(CHILD, keys.INPUT, None)
    dropped = DroppedChildren(replay, store)
    dropped.add("hotel", CHILD)
    await asyncio.wait([dropped.stop()])
    await dropped.cancel_settled()
    return keys.CANCEL in await store.checkpointer.load(CHILD), list(dropped.pending)


@pytest.mark.parametrize("records", [STARTED, STARTING])
async def test_a_child_is_cancelled_also_if_a_crash_has_interrupted_its_start(records):
    """RUN-CHILD-CANCELLABLE"""
    assert await drop(pass_with(records)) == (True, [])


async def test_an_interrupted_start_does_not_cancel_the_child_of_another_parent():
    """RUN-CHILD-CANCELLABLE"""
    other = history.parent_record("trip/2", "hotel", None)
    assert await drop(pass_with(STARTING), other) == (False, [])


async def test_a_drop_waits_during_a_replay():
    """RUN-CHILD-CANCELLABLE: a later pass may not cancel the task."""
    assert await drop(pass_with(STARTED, is_replaying=True)) == (False, ["hotel"])


@pytest.mark.parametrize(("records", "is_under_way"), [({}, False), (STARTING, True)])
async def test_a_drop_waits_until_the_child_is_started(records, is_under_way):
    """RUN-CHILD-CANCELLABLE"""
    assert await drop(pass_with(records, is_under_way=is_under_way)) == (False, ["hotel"])


@pytest.mark.parametrize(
    ("error", "holds_up"),
    [
        (ConnectionError(), True),
        (asyncio.CancelledError(), False),
        (Cancelled("trip/1", "paid", "enough"), False),
    ],
)
def test_a_cancellation_on_its_way_is_no_failure_that_holds_up_a_drop(error, holds_up):
    """RUN-CHILD-CANCELLABLE: whatever the retry policy says."""
    replay = pass_with(STARTED)
    replay.failures.is_retried.return_value = True
    assert DroppedChildren(replay, None)._may_cause_retry(error) is holds_up
