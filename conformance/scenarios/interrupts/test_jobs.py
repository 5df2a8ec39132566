"""A cancelled `adelay` can be repeated."""

from functools import partial

import pytest

import durable_flow.runtime
from conformance.scenarios.interrupts.checks import new_key, trial
from conformance.scenarios.interrupts.interrupting import all_cancellations

pytestmark = pytest.mark.slow


@pytest.mark.parametrize(
    ("option", "kind"), [("key", "sqlite"), ("waiting_key", "postgres"), ("waiting_key", "redis")]
)
async def test_the_repeat_is_stored(option, job, observer):
    for cancellation in all_cancellations():
        async with trial(cancellation):
            enqueue = partial(job.options(**{option: new_key()}).adelay, "ada")
            await cancellation.interrupt(enqueue)
            handle = await enqueue()
            assert (await durable_flow.runtime.status(observer, handle.id)).state == "due"
