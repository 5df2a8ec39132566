"""A workflow is cancelled after a deploy has added a step before its recorded calls."""

from durable_conformance.memory import MemoryDurable
from durable_core import Cancelled, Failed, Worker, cancel, result, start


async def cancelled_after_deploy(*, adds_step, is_patched=False):
    """Returns the steps that have run."""
    ran = []

    async def do(name) -> None:
        ran.append(name)

    async def order(run):
        if is_deployed and adds_step and (not is_patched or await run.patched("check")):
            await run.step("check", do, "check")
        await run.step("charge", do, "charge")
        try:
            await run.awaiting("approved", bool)
        except Cancelled:
            await run.step("refund", do, "refund")
            raise

    async with MemoryDurable() as store:
        await start(store, "order/1")
        is_deployed = False
        await Worker(store).settle(order)
        is_deployed = True
        await cancel(store, "order/1")
        await Worker(store).settle(order)
        assert await result(store, "order/1") == Failed("", cancelled=True)
    return ran


async def test_the_step_does_not_begin_and_the_log_names_what_is_not_undone(caplog):
    assert await cancelled_after_deploy(adds_step=True) == ["charge"]
    [warning] = caplog.messages
    assert warning.startswith("order/1: is cancelled before its replay has reached 'charge'")


async def test_behind_a_patch_the_step_does_not_hide_the_cleanup(caplog):
    assert await cancelled_after_deploy(adds_step=True, is_patched=True) == ["charge", "refund"]
    assert not caplog.messages


async def test_unchanged_code_gets_no_warning(caplog):
    assert await cancelled_after_deploy(adds_step=False) == ["charge", "refund"]
    assert not caplog.messages
