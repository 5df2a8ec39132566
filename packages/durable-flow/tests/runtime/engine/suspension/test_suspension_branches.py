"""Which branches a pass waits for: what wakes another branch, and what comes from outside the
run.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import asynccontextmanager
from datetime import timedelta

import pytest

from durable_core import Blocked, Completed
from durable_flow.runtime.run import Run
from probe import Effect, Held, Probe

Shape = Callable[[Run, str], Awaitable[object]]


async def grouped(run: Run, key: str) -> None:
    async with asyncio.TaskGroup() as group:
        group.create_task(run.awaiting(key, str))


async def gathered(run: Run, key: str) -> None:
    await asyncio.shield(asyncio.gather(run.awaiting(key, str), asyncio.sleep(0)))


async def waited(run: Run, key: str) -> None:
    done, _ = await asyncio.wait([asyncio.create_task(run.awaiting(key, str))], timeout=60)
    for task in done:
        task.result()


async def without_end(run: Run, key: str) -> None:
    await asyncio.wait_for(run.awaiting(key, str), None)


async def queued(run: Run, key: str) -> None:
    queue = asyncio.Queue[str]()

    async def feed() -> None:
        queue.put_nowait(await run.awaiting(key, str))

    async with asyncio.TaskGroup() as group:
        group.create_task(feed())
        await queue.get()


async def signalled(run: Run, key: str) -> None:
    event = asyncio.Event()

    async def feed() -> None:
        await run.awaiting(key, str)
        event.set()

    async with asyncio.TaskGroup() as group:
        group.create_task(feed())
        async with asyncio.timeout(60):
            await event.wait()


async def limited(run: Run, key: str) -> None:
    permits = asyncio.Semaphore(1)

    @asynccontextmanager
    async def place() -> AsyncGenerator[None]:
        async with permits:
            yield

    async def branch(name: str) -> None:
        async with place():
            await run.awaiting(name, str)

    async with asyncio.TaskGroup() as group:
        group.create_task(branch(key))
        group.create_task(branch("never reached"))


@pytest.mark.parametrize(
    "shape", [grouped, gathered, waited, without_end, queued, signalled, limited]
)
async def test_suspend_settle_is_prompt_when_branches_wait_for_each_other(
    probe: Probe, shape: Shape
) -> None:
    """RUN-SUSPEND-SETTLE: on every pass, whatever of asyncio a body is built with; a window would
    be a minute.
    """
    async with asyncio.timeout(30):
        for _ in range(2):
            assert "a" in (await probe.advance(lambda run: shape(run, "a"))).waiting


async def in_thread() -> None:
    await asyncio.to_thread(time.sleep, 0.01)


async def in_turns() -> None:
    for _ in range(300):
        await asyncio.sleep(0)


async def later() -> None:
    await asyncio.sleep(0.01)


async def from_outside() -> None:
    loop = asyncio.get_running_loop()
    answer = loop.create_future()
    loop.call_later(0.01, answer.set_result, None)
    await asyncio.gather(answer, in_turns())


async def through_futures() -> None:
    """An answer that one future hands to the next takes several turns of the loop, which are slow
    here.
    """
    loop = asyncio.get_running_loop()
    first: asyncio.Future[object] = loop.create_future()
    last = first
    for _ in range(5):
        last = asyncio.shield(last)

    def slow() -> None:
        if not first.done():
            first.set_result(None)
        time.sleep(0.005)
        if not last.done():
            loop.call_soon(slow)

    loop.call_later(0.01, slow)
    await last


async def behind_others() -> None:
    """Wait for a place among all workflows of the process."""
    async with PLACES:
        pass


PLACES = asyncio.Semaphore(1)


@pytest.mark.parametrize(
    "outside", [in_thread, in_turns, later, from_outside, through_futures, behind_others]
)
async def test_suspend_outside_lets_a_branch_come_back_to_the_run(
    probe: Probe, outside: Callable[[], Awaitable[None]]
) -> None:
    """RUN-SUSPEND-OUTSIDE: the branch that asks for the approval gets to ask, beside the one that
    waits for it.
    """
    ask = Effect("asked")

    async def asking(run: Run) -> None:
        await outside()
        await run.step("ask", ask, returns=str)

    async def body(run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.awaiting("approved", bool))
            group.create_task(asking(run))

    await PLACES.acquire()
    asyncio.get_running_loop().call_later(0.01, PLACES.release)
    assert await probe.advance(body) == Blocked(("approved",), ())
    assert ask.runs == 1
    await asyncio.sleep(0.02)


async def test_suspend_settle_ends_at_once_a_body_that_waits_for_a_branch_that_is_gone(
    probe: Probe,
) -> None:
    """RUN-SUSPEND-SETTLE: `queue.join()` never returns when the branch that works on the queue was
    suspended.
    """

    async def body(run: Run) -> None:
        queue = asyncio.Queue[int]()
        queue.put_nowait(1)

        async def consume() -> None:
            await queue.get()
            await run.awaiting("a", str)
            queue.task_done()

        probe.leave(consume())
        await queue.join()

    async with asyncio.timeout(30):
        assert await probe.advance(body) == Blocked(("a",), ())


async def test_step_maybe_goes_on_though_a_sibling_fails(probe: Probe) -> None:
    """RUN-STEP-MAYBE: cut off, it could never run again, and nobody would know how it ended."""
    pay, gate = Effect("paid"), probe.gate("record", "start:pay", after=True)

    async def failing() -> None:
        await gate.reached.wait()
        asyncio.get_running_loop().call_later(0.01, gate.open)
        raise ConnectionError("not now")

    async def body(run: Run, *, fails: bool) -> str:
        async with asyncio.TaskGroup() as group:
            receipt = group.create_task(run.step("pay", pay, returns=str, at_most_once=True))
            if fails:
                group.create_task(failing())
        return receipt.result()

    with pytest.raises(ExceptionGroup):
        await probe.advance(lambda run: body(run, fails=True))
    assert await probe.advance(lambda run: body(run, fails=False)) == Completed("paid")
    assert pay.runs == 1


async def test_step_maybe_that_a_sibling_left_alone_ends_with_the_pass(probe: Probe) -> None:
    """RUN-STEP-MAYBE: whoever cancels the pass does not wait for it."""
    pay = Held("paid")

    async def failing() -> None:
        await pay.began.wait()
        raise ConnectionError("not now")

    async def body(run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(
                run.step("pay", pay, returns=str, at_most_once=True, timeout=timedelta(minutes=1))
            )
            group.create_task(failing())

    task = asyncio.create_task(probe.advance(body))
    await pay.began.wait()
    for _ in range(20):
        await asyncio.sleep(0)
    assert not task.done()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert pay.ending == "cancelled"
