"""Changed code follows its history, or stops without acting."""

import asyncio
from datetime import timedelta

import pytest

from durable_core import Completed, Finished, GiveUp, Retry
from durable_core.errors import HistoryLeft
from durable_core.keys import OUTCOME

DAY = timedelta(days=1)


def version(shop, *calls):
    """A name is a step, unless it begins with a verb. A tuple is a gather."""

    async def order(run):
        try:
            for call in calls:
                match call if isinstance(call, tuple) else call.split():
                    case ["return"]:
                        return None
                    case ["fail"]:
                        raise GiveUp("a new check has failed")
                    case ["now"]:
                        await run.now("now")
                    case ["sleep", name]:
                        await run.sleep(name, timedelta(0))
                    case ["await", name]:
                        await run.awaiting(name, bool)
                    case [name]:
                        await shop.step(run, name)
                    case names:
                        await asyncio.gather(*(shop.step(run, name) for name in names))
        except HistoryLeft:
            shop.done.append("handler")
        await run.awaiting("go", bool)

    return order


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (["a", "b"], ["a", "renamed"]),
        (["a", "b"], ["renamed", "b"]),
        (["a", "b"], ["a", "added", "b"]),
        (["a", "b"], ["a", "sleep added", "b"]),
        (["a", "b"], ["a", "await added", "b"]),
        (["a", "b"], ["a", "sleep b"]),
        (["a", "b"], ["a", "a", "b"]),
        (["a", "b"], ["a", "return"]),
        (["a", "b"], ["a", "fail"]),
        (["a"], ["now", "renamed"]),
        ([("a", "b")], [("renamed", "b")]),
        ([("a", "b")], [("a", "renamed")]),
    ],
    ids=str,
)
async def test_a_result_that_lies_ahead_holds_the_workflow_until_a_rollback(shop, old, new):
    await shop.settle(version(shop, *old))
    await shop.signal("go", True)
    for _ in range(3):
        assert await shop.settle(version(shop, *new), after=DAY, retry=Retry(attempts=1)) is None
        assert (await shop.listed()).reason.startswith("HistoryLeft")
    assert await shop.settle(version(shop, *old), after=DAY) == Finished(None)
    assert shop.done == ["a", "b"][: len(shop.done)]


@pytest.mark.parametrize(
    "old", [["removed", "a"], ["a", "removed"], ["a", "removed", "sleep nap"]], ids=str
)
async def test_a_removed_step_holds_up_no_workflow_that_is_past_it(shop, old):
    await shop.settle(version(shop, *old))
    await shop.signal("go", True)
    new = [call for call in old if call != "removed"]
    assert await shop.settle(version(shop, *new)) == Finished(None)


async def test_an_early_answer_does_not_lie_ahead(shop):
    await shop.store.arrive(shop.id, "go", True)
    assert await shop.settle(version(shop, "a")) == Finished(None)


async def test_a_recorded_cleanup_passes_nothing(shop):
    is_deployed = False

    async def order(run):
        try:
            if is_deployed:
                raise KeyError("adress")
            await shop.step(run, "ship")
        finally:
            await shop.step(run, "unlock")
        await run.awaiting("go", bool)

    await shop.settle(order)
    is_deployed = True
    assert await shop.replay(order) is None
    assert "held at 'ship'" in (await shop.listed()).reason


async def test_a_fix_does_not_ship_while_the_refund_for_its_bug_is_under_way(shop):
    is_fixed = False

    async def order(run):
        try:
            if not is_fixed:
                raise KeyError("adress")
            await shop.step(run, "ship")
        except KeyError:
            await shop.step(run, "refund", retry=Retry(DAY, DAY))

    shop.fails["refund"] = 1
    await shop.settle(order)
    is_fixed = True
    assert await shop.settle(order, after=DAY) is None
    assert "held at 'refund'" in (await shop.listed()).reason
    assert shop.done == []


async def test_resume_raises_for_a_renamed_step(shop):
    await shop.resume(version(shop, "a"))
    with pytest.raises(HistoryLeft, match="held at 'a'"):
        await shop.resume(version(shop, "renamed"))


async def test_resume_does_not_run_a_finished_workflow(shop):
    await shop.store.checkpointer.supply(shop.id, OUTCOME, "done")
    assert await shop.resume(version(shop, "added")) == Completed("done")


# Patches


def patching(*before):
    async def order(run):
        is_new = await run.patched("review")
        for key in before:
            await run.awaiting(key, bool)
        return is_new, await run.patched("review")

    return order


async def test_a_new_workflow_is_patched_despite_its_early_answers(shop):
    await shop.store.arrive(shop.id, "approved", True)
    assert await shop.settle(patching("approved")) == Finished([True, True])


@pytest.mark.parametrize("passed", ["a", "now", "sleep nap"])
async def test_a_workflow_that_has_recorded_a_later_call_is_not_patched(shop, passed):
    async def patched(run):
        is_new = await run.patched("review")
        await version(shop, passed)(run)
        return is_new

    await shop.settle(version(shop, passed))
    await shop.signal("go", True)
    assert await shop.settle(patched) == Finished(False)


async def test_a_workflow_that_has_read_an_answer_is_not_patched(shop):
    await shop.store.arrive(shop.id, "approved", True)
    await shop.settle(version(shop, "await approved"))
    await shop.signal("go", True)
    assert await shop.settle(patching("approved", "go")) == Finished([False, False])
