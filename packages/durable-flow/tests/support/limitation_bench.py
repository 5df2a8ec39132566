"""The fixtures of the tests of known limitations."""

from datetime import timedelta

import pytest
from settling import caching_in_settle
from shop import Shop

from durable_flow.runtime import WorkflowCache


@pytest.fixture
def shop():
    return Shop()


@pytest.fixture(params=["replayed", "cached"])
async def policy(request):
    if request.param == "replayed":
        yield None
        return
    cached = WorkflowCache(min_records=0, defer_cleanup=True, max_idle=timedelta(weeks=1))
    async with caching_in_settle(cached):
        yield cached
