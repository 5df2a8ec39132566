"""`run.patched` is the call that notices a cancellation."""

import pytest
from timed_family import Family
from timed_world import in_virtual_time

from durable_core import Cancelled, Finished


async def cancel_in_training(order):
    """Returns the result, and the steps that have followed "train"."""
    family = Family()
    family.durations["train"] = 10

    async def bound(run):
        await order(run, lambda action: family.step(run, action))

    family.functions["order"] = bound
    async with family.worker():
        await family.start()
        return await family.cancel(), family.done[1:]


async def report_and_release(run, step):
    if await run.patched("report"):
        await step("report")
    await step("release")


async def in_finally(run, step):
    try:
        await step("train")
    finally:
        await report_and_release(run, step)


async def in_except(run, step):
    try:
        await step("train")
        raise ValueError
    except ValueError:
        await report_and_release(run, step)


@pytest.mark.parametrize("order", [in_finally, in_except])
@in_virtual_time
async def test_a_patch_that_notices_the_cancellation_skips_no_cleanup(order):
    assert await cancel_in_training(order) == (Finished(None), ["report", "release"])


@in_virtual_time
async def test_twin_a_patch_outside_a_cleanup_lets_nothing_begin():
    async def order(run, step):
        await step("train")
        await report_and_release(run, step)

    ended, done = await cancel_in_training(order)
    assert ended.cancelled
    assert not done


@in_virtual_time
async def test_twin_a_patch_in_the_handler_of_the_cancellation_takes_the_new_branch():
    async def order(run, step):
        try:
            await step("train")
            await step("publish")
        except Cancelled:
            await report_and_release(run, step)
            raise

    ended, done = await cancel_in_training(order)
    assert ended.cancelled
    assert done == ["report", "release"]


@in_virtual_time
async def test_twin_the_step_after_a_patched_cleanup_does_not_begin():
    async def order(run, step):
        await in_finally(run, step)
        await step("publish")

    ended, done = await cancel_in_training(order)
    assert ended.cancelled
    assert "publish" not in done
