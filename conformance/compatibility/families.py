"""Run with the code of a release: leaves options, revived families, timeouts and loops of 0.8.

    python -m conformance.compatibility.families COMMAND LAYOUT URL

work      runs the workflows into these states, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import suppress
from datetime import timedelta
from typing import Never

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, force_retry, run_command
from durable_core import Cancelled, Durable, Entry, Retry
from durable_flow import workflow
from durable_flow.inbox import Inbox
from durable_flow.runtime import Run, Worker, cancel, revive, start
from durable_flow.schedule import pause, schedule
from durable_flow.waiting import result_of

# The options of the schedule `probe`, and of the children of `SURVEY`, none of which has run.
QUEUE = "checks"
TAGS = {"site": "7"}
DEADLINE = timedelta(days=36_500)

SURVEY = "survey/open"  # some of its children have not been started
SITES = [1, 2, 3]
QUOTE = "quote/expired"  # each kind of wait has timed out

# The child of `order/KEY` is `shipment/KEY`. Both had failed.
REVIVED = "revived"  # the parent has revived the child, which waits
FOLLOWING = "following"  # the child was revived before its parent, and waits
FAILED_AGAIN = "failed-again"
REQUESTED = "requested"  # no worker has seen the parent's revival

# The cleanup of `sale/KEY` calls `repayment/KEY`, which has failed. The call is given up, and 0.8
# repeats these three states without end. Each key is also the queue of its family.
CHILD_FAILED = "child-failed"
NEW_ROUND = "new-round"  # the parent is about to revive the child
CHILD_DUE = "child-due"

_ONCE = Retry(attempts=1)
_MOMENT = timedelta(seconds=0.2)


async def probe(run: Run[Never], site: int) -> int:
    """Returns its input."""
    return site


async def survey(run: Run[Never]) -> list[int]:
    """Returns the results of children with options."""
    first = run.child("first", "probe/0", 0, returns=int, queue=QUEUE, tags=TAGS, deadline=DEADLINE)
    others = run.children(
        "others", "probe", SITES, returns=int, at_once=2, queue=QUEUE, tags=TAGS, deadline=DEADLINE
    )
    of_first, of_others = await asyncio.gather(first, others)
    return [of_first, *of_others]


async def quote(run: Run[Never]) -> list[object]:
    """Returns what four short waits got, after a signal."""
    bids: list[Entry[int]] = []
    answer = await run.awaiting("answer", str, timeout=_MOMENT, default="no answer")
    messages = await run.receive("message", int, after=None, timeout=_MOMENT)
    with suppress(TimeoutError):
        await Inbox(run, "bids", int, bids.append).until(lambda: bool(bids), timeout=_MOMENT)
    ended = await result_of(run, "survey", SURVEY, list[int], timeout=_MOMENT)
    await run.awaiting("close", bool)
    return [answer, len(messages), len(bids), ended]


async def order(run: Run[Never], key: str) -> str:
    """Returns the result of its child."""
    return await run.child("deliver", f"shipment/{key}", key, returns=str)


async def sale(run: Run[Never], key: str) -> None:
    """Calls a child when it is cancelled."""
    try:
        await run.awaiting("delivered", bool)
    except Cancelled:
        await run.child("repay", f"repayment/{key}", key, returns=str)
        raise


class Families:
    """The workflows.

    Attributes:
        failing: The keys of the families whose step fails.
        attempts: How often the step of each family has begun.
    """

    def __init__(self, *failing: str) -> None:
        self.failing = set(failing)
        self.attempts: Counter[str] = Counter()

        async def attempt(key: str) -> str:
            self.attempts[key] += 1
            if key in self.failing:
                raise ConnectionError("the service is unavailable")
            return key

        async def shipment(run: Run[Never], key: str) -> str:
            await run.step("reserve", attempt, key, retry=Retry(attempts=1, count_lost=True))
            return await run.awaiting("carrier", str)

        async def repayment(run: Run[Never], key: str) -> str:
            return await run.step("refund", attempt, key, retry=_ONCE)

        self.bodies: dict[str, Callable[[Run[Never]], Awaitable[object]]] = {
            one.__name__: workflow(one)
            for one in (probe, survey, quote, order, shipment, sale, repayment)
        }


async def _settle(store: Durable[Never], families: Families) -> None:
    await Worker(store, name="old worker").settle(families.bodies)


async def _leave_schedule(store: Durable[Never]) -> None:
    decade = timedelta(days=3650)
    await schedule(store, "probe", every=decade, input=7, queue=QUEUE, tags=TAGS, deadline=DEADLINE)
    await pause(store, "probe")
    await _settle(store, Families())


async def _leave_children_and_timeouts(store: Durable[Never]) -> None:
    await start(store, SURVEY)
    await start(store, QUOTE)
    while "survey" not in await store.checkpointer.load(QUOTE):
        await _settle(store, Families())
        await asyncio.sleep(_MOMENT.total_seconds())


async def _leave_revivals(store: Durable[Never]) -> None:
    keys = REVIVED, FOLLOWING, FAILED_AGAIN, REQUESTED
    for key in keys:
        await start(store, f"order/{key}", key)
    await _settle(store, Families(*keys))
    assert await force_retry(store, f"shipment/{FOLLOWING}")
    for key in keys:
        await _settle(store, Families(FAILED_AGAIN))
        assert await revive(store, f"order/{key}")


async def _leave_loop(store: Durable[Never], key: str, passes: int) -> None:
    """Gives a child up, and stops the worker after so many passes, or when the family rests."""
    families = Families(key)
    await start(store, f"sale/{key}", key)
    await _settle(store, families)
    await cancel(store, f"sale/{key}")
    await _settle(store, families)
    await cancel(store, f"sale/{key}", give_up="repay")
    worker = Worker(store, name="old worker", limit=1)

    async def counted_pass(run: Run[Never]) -> object:
        nonlocal passes
        passes -= 1
        try:
            return await families.bodies[run.workflow.partition("/")[0]](run)
        finally:
            if not passes:
                worker.drain()

    await worker.settle({"sale": counted_pass, "repayment": counted_pass})


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows into their states, and kills this process."""
    async with layout.open(url, queue=QUEUE) as store:
        await _leave_schedule(store)
    async with layout.open(url) as store:
        await _leave_children_and_timeouts(store)
        await _leave_revivals(store)
    for key, passes in (CHILD_FAILED, 5), (NEW_ROUND, 6), (CHILD_DUE, 7):
        async with layout.open(url, queue=key) as store:
            await _leave_loop(store, key, passes)
    die()


if __name__ == "__main__":
    run_command(work, None)
