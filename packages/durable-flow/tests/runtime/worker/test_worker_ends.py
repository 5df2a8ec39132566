"""What a worker does between the end of a pass and the store's acknowledgement."""

import asyncio
from contextlib import suppress
from datetime import timedelta
from unittest import mock

import pytest
from shop import HOUR, Shop

from durable_core import Cancelled, Failed, Finished, GiveUp, StepFailed, keys
from durable_flow.runtime import cancel, send, start, status
from durable_flow.runtime.worker._endings.decisions import Fail
from durable_flow.runtime.worker._failures.crash_loops import CrashLoopDetector


@pytest.fixture
def shop():
    return Shop()


async def child(run):
    return 1


async def refuse(run):
    raise GiveUp("secret")


@pytest.mark.parametrize("late", [[], ["late"]])
async def test_a_parent_that_messages_start_reads_a_message_before_it_ends(shop, late):
    """RUN-SEND-UNREAD, RUN-RECEIVE-NONE: or else it records that there was none."""
    unsent = list(late)

    async def parent(run):
        (first,) = await run.receive("first", str, after=None)
        with suppress(StepFailed):  # so that the parent's end still concerns the child
            await run.child("child", "refuse/1", returns=int)
        others = await run.pending("others", str, after=first.key)
        if unsent:
            await send(shop.store, "parent/1", unsent.pop())
        return [one.value for one in others]

    await send(shop.store, "parent/1", "first", start=None)
    await shop.settle([parent, refuse])
    assert await shop.result("parent/1") == Finished(late)
    assert keys.READ + "others" in await shop.store.checkpointer.load("parent/1")


async def test_a_message_gets_its_own_run_after_a_start_with_the_same_input(shop):
    """RUN-SEND-UNREAD"""

    async def index(run):
        await run.step("note", shop.note, await run.input(int))

    await start(shop.store, "index/1", 7)
    await send(shop.store, "index/1", "changed", start=7)
    await shop.settle([index])
    assert shop.log == [7, 7]


async def test_a_child_that_has_lost_its_claim_does_not_tell_its_parent(shop):
    """RUN-CHILD: another pass may end differently."""

    async def parent(run):
        return await run.child("child", "child/1", returns=int)

    await start(shop.store, "parent/1")
    with mock.patch.object(shop.store, "renew", return_value=None):
        await shop.settle([parent, child])
    assert await shop.result("parent/1") is None
    await shop.settle([parent, child], after=HOUR)
    assert await shop.result("parent/1") == Finished(1)


@pytest.mark.parametrize("has_begun_cleanup", [False, True])
async def test_a_cancelled_workflow_that_kills_its_process_fails_only_in_its_cleanup(
    shop, has_begun_cleanup
):
    """RUN-CANCEL-FAILED"""

    async def order(run):
        try:
            await run.awaiting("paid", bool)
        except Cancelled:
            await run.sleep("undo", HOUR)
            raise

    await start(shop.store, "order/1")
    await shop.settle([order])
    await cancel(shop.store, "order/1", "unwanted")
    if has_begun_cleanup:
        await shop.settle([order])
    with mock.patch.object(CrashLoopDetector, "admit", return_value=Fail("it crashes", None)):
        await shop.settle([order], after=2 * HOUR)
    expected = Failed("it crashes") if has_begun_cleanup else Failed("unwanted", cancelled=True)
    assert await shop.result("order/1") == expected


async def test_the_warning_of_a_skipped_cleanup_obeys_log_messages(shop, caplog):
    await start(shop.store, "refuse/1")
    await cancel(shop.store, "refuse/1")
    await shop.settle([refuse], log_messages=False)
    assert "before it receives the cancellation: GiveUp" in caplog.text
    assert "secret" not in caplog.text


async def test_the_log_warns_if_a_cancellation_during_a_failure_may_be_missed(
    shop, monkeypatch, caplog
):
    fail = shop.store.fail

    async def fail_and_go_down(*arguments, **options):
        await fail(*arguments, **options)
        monkeypatch.setattr(shop.store.checkpointer, "load", mock.Mock(side_effect=OSError))

    monkeypatch.setattr(shop.store, "fail", fail_and_go_down)
    await start(shop.store, "refuse/1")
    await shop.settle([refuse])
    assert "refuse/1: if it was cancelled while it failed, cancel it again: OSError" in caplog.text


async def test_a_waiting_workflow_shows_the_first_of_its_failures_in_the_background(shop):
    """RUN-CAUGHT-BACKGROUND"""

    async def remind() -> None:
        raise OSError("no mail")

    async def order(run):
        tasks = [asyncio.create_task(run.step(key, remind)) for key in ("first", "second")]
        await run.sleep("wait", timedelta(days=1))
        await asyncio.gather(*tasks)

    await start(shop.store, "order/1")
    await shop.settle([order])
    assert (await status(shop.store, "order/1")).reason.startswith("step 'first': OSError")
