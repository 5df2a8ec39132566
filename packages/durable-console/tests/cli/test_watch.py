"""`durable watch` reads each record as the engine does."""

import re

from durable_core import Finished, Retry
from durable_flow.runtime import Worker, cancel, result, revive, send, start


async def labels_of(desk):
    printed = await desk.cli("watch", "order/1")
    return [re.split("  | in ", line)[1] for line in printed.splitlines()]


async def test_a_new_round_of_attempts_has_no_line(desk):
    outages = [ConnectionError()]

    async def charge() -> None:
        if outages:
            raise outages.pop()

    async def order(run):
        await run.step("charge", charge, retry=Retry(attempts=1, count_lost=True))

    worker = Worker(desk.store, retry=Retry(attempts=1))
    await start(desk.store, "order/1")
    await worker.settle({"order": order})
    await revive(desk.store, "order/1")
    await worker.settle({"order": order})

    assert await result(desk.store, "order/1") == Finished(None)
    of_charge = [label for label in await labels_of(desk) if "charge" in label]
    assert of_charge == ["charge: attempt 1 failed", "charge"]


async def test_only_the_outcome_is_shown_as_a_cancellation(desk):
    async def order(run):
        await run.awaiting("never", bool)

    await start(desk.store, "order/1")
    await send(desk.store, "order/1", {"cancelled:": "the newsletter"})
    await cancel(desk.store, "order/1")
    await Worker(desk.store).settle({"order": order})

    assert await labels_of(desk) == ["input", "message", "cancellation requested", "cancelled"]


async def test_a_step_of_format_1_is_not_taken_for_a_new_round(desk):
    async def order(run):
        await run.step("again:charge", int, returns=int)

    await desk.store.checkpointer.supply("order/1", "life:format", 1)
    await start(desk.store, "order/1")
    await Worker(desk.store).settle({"order": order})

    assert await labels_of(desk) == ["input", "charge", "result"]
