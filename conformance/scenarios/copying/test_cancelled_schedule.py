"""The copy carries what is left of a cancelled schedule that retention has deleted."""

import pytest

import durable_core
import durable_flow.runtime
from conformance.scenarios.copying.support import copy
from durable_flow.schedule import schedule, schedules
from durable_flow.schedule._memo import note_cancellation

pytestmark = pytest.mark.slow


async def test_it_is_created_again_paused_in_the_target(old, new):
    async with durable_core.open(old) as source:
        await schedule(source, "report", "@yearly")
        # as a worker and retention do, but the copy refuses a source that has just had a worker
        await note_cancellation(source, "schedule:report")
        await source.delete("schedule:report")
        await durable_flow.runtime.start(source, "order/1")

    await copy(old, new)

    async with durable_core.open(new) as target:
        await schedule(target, "report", "@yearly")
        assert [one.paused for one in await schedules(target)] == [True]
