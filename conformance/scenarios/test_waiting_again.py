"""A workflow waits for one signal again, on every store. [RUN-AWAIT-AGAIN] [RUN-SIGNAL-LATE]"""

from datetime import timedelta

from conformance.scenarios.rotation import mostly_in_memory
from durable_core import Finished, Recorded
from durable_flow.runtime import Again, Worker, answer, result, signal, start

W = "expense/1"


async def expense(run):
    """Nine waits time out in each iteration, and the second iteration has a tenth one."""
    is_second = await run.input(bool)
    for _ in range(9):
        await run.awaiting("amount", int, timeout=timedelta(0), default=0)
    await run.awaiting("reminded", bool)
    return await run.awaiting("amount", int) if is_second else Again(True)


async def pass_reminder(durable):
    await signal(durable, W, "reminded", True)
    await Worker(durable).settle({"expense": expense})


@mostly_in_memory("deliver, is_between", [(signal, True), (signal, False), (answer, False)])
async def test_a_later_wait_gets_the_signal_of_its_iteration(durable, deliver, is_between):
    await start(durable, W, False)
    await Worker(durable).settle({"expense": expense})
    assert await signal(durable, W, "amount", 5) == Recorded(0, False)
    await pass_reminder(durable)
    if is_between:
        assert await deliver(durable, W, "amount", 7) == Recorded(0, False)
    await pass_reminder(durable)
    if not is_between:
        assert await deliver(durable, W, "amount", 7) == Recorded(7, True)
        await Worker(durable).settle({"expense": expense})
    assert await result(durable, W) == Finished(7)
    assert await deliver(durable, W, "amount", 8) == Recorded(7, False)
