"""A check for a cancellation that comes after its pass has ended."""

from dataclasses import replace
from unittest import mock

import pytest
from orders import HOUR, Orders, cancel_and_work

from durable_core import Failed
from durable_flow.runtime import Run
from durable_flow.runtime._engine.cancellation.cancellation import Cancellation

CANCELLED = Failed("enough", cancelled=True)


@pytest.fixture
def shop(policy):
    return Orders(policy)


async def test_a_late_check_of_a_cleanup_step_leaves_the_store_alone(shop, monkeypatch):
    """RUN-CANCEL-CLEANUP, RUN-CLOSED"""
    check, checked = Cancellation.check, []

    async def watched(self, call, **options):
        checked.append((self, replace(call)))
        return await check(self, call, **options)

    async def order(run: Run):
        try:
            await run.awaiting("paid", bool)
        finally:
            await shop.step(run, "release")

    monkeypatch.setattr(Cancellation, "check", watched)
    assert await cancel_and_work(shop, order) == CANCELLED
    cancellation, call = checked[-1]
    assert call.key == "release"
    shop.clock.advance(HOUR)  # a running pass would poll now
    with mock.patch.object(cancellation, "poll_once") as poll:
        assert await check(cancellation, call, is_protectable=True) is None
    poll.assert_not_called()
