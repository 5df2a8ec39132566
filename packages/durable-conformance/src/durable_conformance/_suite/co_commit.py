"""In a store with one datastore, a call changes both records and wakeups, or neither."""

import asyncio
from asyncio.tasks import sleep
from collections.abc import Coroutine

from durable_conformance._suite._common import (
    co_commits,
    started,
    together,
)
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import answers, raises, same
from durable_core.contract import Delivery, Durable, Finished


async def cancelled_after(call: Coroutine[object, object, object], turns: int) -> None:
    """Starts a call, cancels it after `turns` event loop iterations, and waits for its end."""
    task = asyncio.create_task(call)
    for _ in range(turns):
        await sleep(0)
    task.cancel()
    await asyncio.wait([task])


async def still(bench: Bench) -> None:
    """Waits briefly, so that the requests of a cancelled call can complete."""
    for _ in range(20):
        await sleep(0)
    if not bench.manual:
        await sleep(0.05)


async def _both_halves(bench: Bench, workflow: str) -> tuple[Delivery | None, bool]:
    """Takes the workflow's wakeup, and returns it with whether the workflow has records.

    These are two reads, and on a busy machine the cancelled call may commit between them. So they
    are repeated while they disagree.
    """
    given, recorded = None, False
    for _ in range(20):
        if given is not None:
            await bench.scheduler.wake_at(given, given.due)
        await still(bench)
        # The take comes first, so that even a read which waits for no write comes after it.
        given = await bench.scheduler.next_delivery(NOW)
        # The cancelled call of an earlier workflow has committed only now.
        if given is not None and given.workflow != workflow:
            await bench.scheduler.done(given)
            given = None
            continue
        recorded = bool(await bench.checkpointer.load(workflow))
        if recorded == (given is not None):
            break
    return given, recorded


@shows("DUR-CO-COMMIT", when=co_commits)
async def a_cancelled_client_shows_both_or_neither(bench: Bench) -> None:
    """Wherever arrive, deliver or delete is cancelled, records and wakeup are there together or not
    at all.
    """
    for turns in range(10):
        for name in ("arrive", "deliver", "delete"):
            workflow = bench.workflow(name)
            if name == "delete":
                await bench.durable.arrive(workflow, "k", 1)
                await cancelled_after(bench.durable.delete(workflow), turns)
            elif name == "arrive":
                await cancelled_after(bench.durable.arrive(workflow, "k", 1), turns)
            else:
                await cancelled_after(bench.durable.deliver(workflow, 1), turns)
            given, recorded = await _both_halves(bench, workflow)
            what = f"{name}, cancelled after {turns} turns of the loop"
            same(
                (recorded, given is not None),
                (recorded, recorded),
                f"whether there are a record and a wakeup after {what}",
            )
            if given is not None:
                await bench.scheduler.done(given)


@shows("DUR-CO-COMMIT", when=co_commits)
async def a_cancelled_worker_shows_both_or_neither(bench: Bench) -> None:
    """A cancelled finish, pause, fail or hand_back ends both claim and delivery, or neither."""
    durable = await bench.open(lease=LONG)  # so that no lease expires during the case
    for turns in range(10):
        for name in ("finish", "pause", "fail", "hand_back"):
            workflow = await started(bench)
            (turn,) = await durable.begin(LONG, LONG)
            calls: dict[str, Coroutine[object, object, object]] = {
                "finish": durable.finish(turn, 1),
                "pause": durable.pause(turn, None),
                "fail": durable.fail(turn, "reason", LONG),
                "hand_back": durable.hand_back(turn, LONG),
            }
            for other, call in calls.items():
                if other != name:
                    call.close()
            await cancelled_after(calls[name], turns)
            await still(bench)
            released = not await bench.checkpointer.renew(turn.holder, LONG)
            # The workflow is delivered again only if the turn's delivery was acknowledged.
            await bench.scheduler.make_due(workflow)
            answered = await bench.scheduler.next_delivery(NOW) is not None
            what = f"{name}, cancelled after {turns} turns of the loop"
            recorded = "outcome:" in await bench.checkpointer.load(workflow)
            # Skip the check if the cancelled call has committed between the reads above.
            if released or await bench.checkpointer.renew(turn.holder, LONG):
                same(
                    answered,
                    released,
                    f"whether the delivery is acknowledged after {what} (claim released: "
                    f"{released})",
                )
                same(
                    recorded,
                    released and name == "finish",
                    f"whether an outcome is recorded after {what}",
                )
            await bench.durable.delete(workflow)


@shows("DUR-CO-COMMIT", when=co_commits, short=True)
async def a_cancelled_begin_loses_nothing(bench: Bench) -> None:
    """Wherever begin is cancelled, the workflow is taken and claimed, or neither: it is begun again
    within a lease.
    """
    durable = await bench.open(lease=LONG)  # so that no lease expires during the case
    for turns in range(10):
        workflow = await started(bench)
        await cancelled_after(durable.begin(NOW, LONG), turns)
        free_now = given = None
        for _ in range(20):  # the cancelled call may commit between the two reads
            await still(bench)
            free_now = await bench.checkpointer.claim(workflow, LONG, LONG)
            given = await bench.scheduler.next_delivery(NOW)
            if free_now is None and given is not None:
                await bench.scheduler.wake_at(given, given.due)
            elif free_now is not None and given is None:
                await bench.checkpointer.release(free_now)
            else:
                break
        what = f"a begin cancelled after {turns} turns of the loop"
        same(
            free_now is not None,
            given is not None,
            f"whether claim and delivery are free after {what}",
        )
        await bench.durable.delete(workflow)


@shows("DUR-CO-COMMIT", "halves", when=co_commits)
async def halves_that_share_nothing_are_refused(bench: Bench) -> None:
    """Construction refuses a checkpointer and a scheduler on two connections."""
    async with bench.harness.mismatched(bench.at) as build:

        async def built() -> object:
            return build()

        await raises(
            built(), Exception, "a durable of two halves that do not share their connection"
        )


@shows("DUR-CO-COMMIT", when=co_commits)
async def clients_and_workers_at_once_lose_nothing(bench: Bench) -> None:
    """While two workers take and finish what clients start, every workflow is finished once, with
    its own value.
    """
    other, workflows = await bench.open(), [bench.workflow() for _ in range(30)]
    finished: list[str] = []

    async def client(mine: list[str]) -> None:
        for workflow in mine:
            await bench.durable.arrive(workflow, "input", workflow)

    async def worker(durable: Durable[object]) -> None:
        while len(finished) < len(workflows):
            for turn in await durable.begin(NOW, LONG, limit=3):
                records = (
                    turn.records
                    if turn.records is not None
                    else await durable.checkpointer.load(turn.holder.workflow)
                )
                await durable.finish(turn, records["input"])
                finished.append(turn.holder.workflow)
            await sleep(0 if bench.manual else 0.001)

    await answers(
        together(
            client(workflows[::2]), client(workflows[1::2]), worker(bench.durable), worker(other)
        ),
        "two clients and two workers concurrently",
        times=3,
    )
    same(sorted(finished), sorted(workflows), "the workflows that were finished, each once")
    for workflow in workflows:
        same(await bench.durable.result(workflow), Finished(workflow), f"result of {workflow!r}")
