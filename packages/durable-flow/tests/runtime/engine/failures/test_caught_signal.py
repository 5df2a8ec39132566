"""A signal of the wrong type raises into `except` or `finally`, and a corrected one follows."""

import asyncio
from datetime import timedelta

import pytest
from combining import POLICIES, in_turn
from shop import HOUR, Shop

from durable_core import Failed, Finished, NotParsed, Retry
from durable_flow.runtime import Run, cancel, revive, signal, start


async def begin(body, **options):
    shop = Shop()
    await start(shop.store, "w")
    await signal(shop.store, "w", "paid", "yes", once="wrong")
    await shop.settle(body(shop), **options)
    return shop


async def correct(shop, body):
    await signal(shop.store, "w", "paid", True, once="right")
    await shop.settle(body(shop), HOUR)


def releasing(shop):
    async def order(run: Run):
        try:
            await run.awaiting("paid", bool)
            await run.step("ship", shop.note, "shipped")
        finally:
            await run.step("release", shop.note, "released")

    return order


async def test_a_cleanup_waits_for_the_corrected_signal():
    """RUN-CAUGHT-SIGNAL: the order is not released and then shipped."""
    shop = await begin(releasing)
    await correct(shop, releasing)
    assert await shop.result("w") == Finished(None)
    assert shop.log == ["shipped", "released"]


async def test_a_cleanup_runs_after_the_last_attempt():
    shop = await begin(releasing, retry=Retry(attempts=1))
    assert "NotParsed" in (await shop.result("w")).reason
    assert shop.log == ["released"]


async def test_a_cleanup_runs_at_a_cancellation():
    shop = await begin(releasing)
    await cancel(shop.store, "w")
    await shop.settle(releasing(shop), HOUR)
    assert (await shop.result("w")).cancelled
    assert shop.log == ["released"]


@in_turn(pytest.mark.parametrize("has_sibling", [False, True]), POLICIES)
async def test_a_corrected_signal_does_not_undo_a_rejection(has_sibling, policy):
    """RUN-CAUGHT-SIGNAL: each replay raises the same error."""

    def body(shop):
        async def order(run: Run):
            if has_sibling:
                sibling = asyncio.create_task(run.sleep("reminder", timedelta(minutes=5)))
            try:
                await run.awaiting("paid", bool, timeout=HOUR * 24, default=False)
            except NotParsed as refused:
                await run.step("reject", shop.note, "rejected")
                await run.sleep("appeal", HOUR)
                return [refused.key, refused.stored]
            finally:
                if has_sibling:
                    sibling.cancel()
            await run.step("ship", shop.note, "shipped")

        return order

    shop = await begin(body, cache=policy)
    await correct(shop, body)
    assert await shop.result("w") == Finished(["paid", "'yes'"])
    assert shop.log == ["rejected"]


async def test_a_workflow_that_reports_the_signal_and_raises_reads_the_next_when_revived():
    """RUN-CAUGHT-SIGNAL: and not before."""

    def body(shop):
        async def order(run: Run):
            try:
                return await run.awaiting("paid", bool)
            except NotParsed:
                await run.step("report", shop.note, "reported")
                raise

        return order

    shop = await begin(body)
    assert isinstance(await shop.result("w"), Failed)
    await revive(shop.store, "w", force=True)
    await correct(shop, body)
    assert await shop.result("w") == Finished(True)


async def test_a_loop_that_waits_again_gets_the_corrected_signal():
    def body(shop):
        async def order(run: Run):
            for attempt in range(5):
                try:
                    is_paid = await run.awaiting("paid", bool)
                except NotParsed:
                    await run.sleep(f"pause {attempt}", HOUR)
                else:
                    await run.sleep("pack", HOUR)
                    return [attempt, is_paid]

        return order

    shop = await begin(body)
    await correct(shop, body)
    await shop.settle(body(shop), HOUR)
    assert await shop.result("w") == Finished([1, True])
