"""`crash_everywhere` also tries late signals, other orders of completion, and outages."""

import asyncio
import random
from datetime import timedelta

import pytest
from orders import Orders

from durable_conformance.testing import crash_everywhere
from durable_core import Retry
from durable_flow.runtime import Run

HOUR = timedelta(hours=1)
done = []
slipped = []


@pytest.fixture(autouse=True)
def _fresh():
    done.clear()
    slipped.clear()


async def do(what: str, seconds: float = 0) -> str:
    await asyncio.sleep(seconds)
    done.append(what)
    return what


def racing(first, second, *, slips):
    """Returns a workflow in which `first` usually wins.

    With `slips` the other path has an effect outside a step.
    """

    async def body(run):
        tasks = [asyncio.ensure_future(first(run)), asyncio.ensure_future(second(run))]
        finished, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in pending:
            task.cancel()
        winner = next(task for task in tasks if task in finished)  # after a stall, both are
        winner.result()
        if winner is tasks[1] and slips == "before":
            slipped.append("oops")
        what = "usual" if winner is tasks[0] else "other"
        await run.step(what, do, what)
        if winner is tasks[1] and slips == "after":
            slipped.append("oops")
        await run.sleep("end", HOUR)
        return what

    return body


RACES = {
    "after the next deadline": (
        lambda run: run.awaiting("paid", bool),
        lambda run: run.sleep("late", HOUR),
    ),
    "in reverse order": (
        # a step that takes no time ends before the other has begun
        lambda run: run.step("quick", do, "quick", 0.002),
        lambda run: run.step("slow", do, "slow", 0.02),
    ),
    "from the start": (
        lambda run: run.step("quick", do, "quick"),
        lambda run: run.awaiting("paid", bool),
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("said", RACES)
async def test_it_finds_a_fault_on_the_path_of_the_other_winner(said):
    """RUN-SETTLE: and says which timing leads there."""
    with pytest.raises(AssertionError, match=f"{said}.*slipped"):
        await crash_everywhere(racing(*RACES[said], slips="before"), {"paid": True})


@pytest.mark.slow
@pytest.mark.parametrize("said", RACES)
async def test_a_correct_race_passes_and_no_effect_of_the_other_path_runs(said):
    """RUN-SETTLE: a test may count what the effects did."""
    survived = await crash_everywhere(racing(*RACES[said], slips=None), {"paid": True})
    assert survived.value == "usual"
    assert "other" not in done


@pytest.mark.slow
async def test_with_explore_it_runs_the_effects_of_the_other_path():
    """RUN-SETTLE: once, and so it finds what comes after them."""
    with pytest.raises(AssertionError, match="slipped"):
        await crash_everywhere(
            racing(*RACES["after the next deadline"], slips="after"), {"paid": True}, explore=True
        )
    assert done.count("other") == 1


@pytest.mark.slow
async def test_cleanup_and_compensation_survive():
    """RUN-SETTLE: the engine acts as under a worker, and known steps do not run again."""
    shop = Orders()

    async def order(run: Run) -> str:
        await shop.step(run, "reserve", retry=Retry(attempts=2))
        try:
            await run.transact("pack", lambda _: shop.apply("pack"), str)
            try:
                return await shop.step(run, "ship")
            except ConnectionError:
                await shop.step(run, "refund")
                raise
        finally:
            await shop.step(run, "release")

    survived = await crash_everywhere(order, ignore=[shop], raise_once=True)
    assert survived.keys == ("input", "reserve", "pack", "ship", "release")
    assert (shop.tried["ship"], shop.tried["refund"]) == (1, 1)


async def test_a_loop_with_pauses_survives():
    """RUN-SETTLE: it repeats a step whose exception is recorded."""
    shop = Orders()

    async def order(run: Run) -> int:
        for number in range(3):
            try:
                await shop.step(run, "ship")
                break
            except ConnectionError:
                await run.sleep(f"pause {number}", timedelta(hours=1))
        return number

    assert (await crash_everywhere(order, ignore=[shop], raise_once=True)).value == 0


async def test_a_fault_on_the_path_of_a_failure_is_found_only_with_the_option():
    """RUN-SETTLE: no step raises by default."""
    shop = Orders()

    async def order(run: Run) -> str:
        try:
            return await shop.step(run, "ship")
        except ConnectionError:
            return await shop.step(run, f"refund {random.random()}")

    await crash_everywhere(order, ignore=[shop])
    with pytest.raises(AssertionError, match="with 'ship' raising once, crashed just after"):
        await crash_everywhere(order, ignore=[shop], raise_once=True)
