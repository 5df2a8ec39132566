"""A stop signal that comes just before the timeout of a step."""

from datetime import timedelta

from stop_signals import TERM, Job, send

from durable_core import Failed

MINUTE = timedelta(minutes=1)


async def test_work_interrupted_never_holds_after_the_timeout():
    """RUN-WORK-INTERRUPTED"""
    job = Job(OSError(), timeout=MINUTE)
    async with job.running() as worker:
        await send(TERM)
        [turn] = worker._loop._turns
        turn._pass.steps.attempts["work"]._expire()
    assert isinstance(await job.outcome(), Failed)
    assert job.runs == 1
