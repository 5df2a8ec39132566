"""What the tests of the engine share."""

import math
from collections.abc import AsyncGenerator
from datetime import timedelta

import pytest
from settling import caching_in_settle
from tuning import tune  # noqa: F401 - a fixture

from durable_flow.runtime import WorkflowCache
from probe import Probe, probing


@pytest.fixture(autouse=True)
def _steady_passes(tune) -> None:  # noqa: F811
    """Keeps the speed of the machine from deciding when a pass yields to other tasks."""
    tune(time_slice=math.inf)


@pytest.fixture
async def probe() -> AsyncGenerator[Probe]:
    """A checkpointer whose calls can be counted, held and broken; the test fails when it leaves
    tasks or complaints behind.
    """
    async with probing() as opened:
        yield opened


@pytest.fixture(params=["replayed", "cached"])
async def policy(request):
    """The `cache` of a test's workers: none, and then one that also works in `settle`."""
    if request.param == "replayed":
        yield None
    else:
        cached = WorkflowCache(min_records=0, defer_cleanup=True, max_idle=timedelta(weeks=1))
        async with caching_in_settle(cached):
            yield cached
