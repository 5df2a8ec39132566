"""`limit=` of a step: how much runs at once in all processes, and how much begins in a minute."""

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Finished, Retry
from durable_core.contract import Pass
from durable_core.errors import Misconfigured
from durable_flow.limit import Limit
from durable_flow.runtime import Run, result, start
from durable_flow.runtime.worker import Worker
from durable_split import SplitDurable
from probe import Probe

ALONE = Limit("ocr", at_once=1)


def without_wait_list(durable: MemoryDurable) -> SplitDurable:
    return SplitDurable(durable.checkpointer, durable.scheduler, monotonic=durable.monotonic)


@pytest.fixture(params=["wait list", "polling"])
def store_of(request: pytest.FixtureRequest):
    return without_wait_list if request.param == "polling" else lambda durable: durable


class Service:
    """An effect that sees how many call it at once. None returns before `together` have."""

    def __init__(self, failures: int = 0, together: int = 1) -> None:
        self.failures, self.together = failures, together
        self.calls = self.at_work = self.most = 0

    async def read(self, page: int) -> int:
        """Read a page."""
        self.calls += 1
        fails = self.calls <= self.failures
        self.at_work += 1
        self.most = max(self.most, self.at_work)
        while self.most < self.together:  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        await asyncio.sleep(0.002)
        self.at_work -= 1
        if fails:
            raise ConnectionError("hung up")
        return page


def scan(service: Service, limit: Limit) -> Callable[[Run], Awaitable[int]]:
    async def body(run: Run) -> int:
        return await run.step("ocr", service.read, 1, limit=limit)

    return body


async def test_workflows_share_a_limit_and_all_come_to_their_end(store_of) -> None:
    """RUN-STEP-LIMIT: in two workers on one store never more than two effects run, each of them
    once.
    """
    durable, service = MemoryDurable(), Service(together=2)
    other = MemoryDurable(memory=durable.memory)
    body = scan(service, Limit("ocr", at_once=2))
    async with (
        asyncio.timeout(60),
        Worker(store_of(durable)).running(body),
        Worker(store_of(other)).running(body),
    ):
        for number in range(12):
            await start(durable, f"doc/{number}")
        for number in range(12):
            assert await result(
                durable, f"doc/{number}", int, wait=timedelta(minutes=1)
            ) == Finished(1)
    assert (service.most, service.calls) == (2, 12)


async def test_without_a_place_the_pass_sleeps(store_of) -> None:
    """RUN-STEP-LIMIT: no process waits for a place, and who died gives his back with his claim."""
    clock = ManualClock()
    durable, service = MemoryDurable(clock=clock), Service()
    minute = timedelta(minutes=1)
    dead = await durable.checkpointer.claim("dead", 2 * minute, minute)
    assert dead is not None
    assert await durable.checkpointer.enter(dead, "ocr, at once", "ocr", most=1) is None
    await start(durable, "doc/1")
    await Worker(store_of(durable)).settle(scan(service, ALONE))
    [listed] = [one for one in await durable.workflows() if one.workflow == "doc/1"]
    assert (listed.state, service.calls) == ("sleeping", 0)
    clock.advance(minute)
    await Worker(store_of(durable)).settle(scan(service, ALONE))
    assert await result(durable, "doc/1", int) == Finished(1)


async def test_a_step_over_the_rate_waits_for_the_next_minute(store_of) -> None:
    """RUN-STEP-LIMIT: what is over the limit waits for the next minute, every attempt counts, and
    so does whoever names it.
    """
    clock = ManualClock()
    durable, service = MemoryDurable(clock=clock), Service(failures=1)

    async def body(run: Run) -> list[int]:
        retry = Retry(first=timedelta(seconds=1), most=timedelta(seconds=1))
        first = await run.step(
            "first", service.read, 0, retry=retry, limit=Limit("ocr", per_minute=2)
        )
        limit = Limit("ocr", at_once=9, per_minute=2)
        return [first, *await run.each("page", service.read, range(1, 5), retry=retry, limit=limit)]

    await start(durable, "doc/1")
    calls = list[int]()
    for _ in range(20):
        await Worker(store_of(durable)).settle(body)
        calls.append(service.calls)
        clock.advance(timedelta(seconds=12))
    assert await result(durable, "doc/1", list[int]) == Finished(list(range(5)))
    assert all(later - earlier <= 2 for earlier, later in zip(calls, calls[5:], strict=False)), (
        calls
    )
    assert service.calls == 6


async def test_many_steps_of_one_workflow_follow_each_other() -> None:
    """RUN-STEP-LIMIT, RUN-EACH: each goes on when the one before it has ended, and only the first
    in line asks the store.
    """
    durable, service = MemoryDurable(), Service()
    asked: list[str] = []
    enter = durable.checkpointer.enter

    async def counted(*arguments: object, **options: object) -> timedelta | None:
        asked.append("")
        return await enter(*arguments, **options)  # type: ignore[arg-type]  # pyright: ignore[reportArgumentType]

    durable.checkpointer.enter = counted  # type: ignore[method-assign]

    async def body(run: Run) -> int:
        return len(await run.each("page", service.read, range(100), at_once=4, limit=ALONE))

    await start(durable, "doc/1")
    async with asyncio.timeout(60), Worker(without_wait_list(durable)).running(body):
        assert await result(durable, "doc/1", int, wait=timedelta(minutes=1)) == Finished(100)
    assert service.most == 1
    assert len(asked) < 500


async def test_what_limits_nothing_is_refused(probe: Probe) -> None:
    """RUN-STEP-LIMIT: a limit without a number, below one, or on a store that has no places."""
    for name, most in ("ocr", None), ("ocr", 0), ("", 1):
        with pytest.raises(ValueError, match=r"limit|at least 1"):
            Limit(name, at_once=most)
    with pytest.raises(Misconfigured, match="Probe has no places"):
        await probe.advance(scan(Service(), ALONE))


async def test_crashes_change_nothing() -> None:
    """RUN-STEP-LIMIT, RUN-SETTLE: crashed after each record it ends as it did without."""
    service = Service(failures=1)

    async def body(run: Run) -> int:
        return sum(
            await run.each("page", service.read, range(4), limit=ALONE, retry=Retry(attempts=3))
        )

    assert (await crash_everywhere(body)).value == 6


async def test_a_step_that_is_cancelled_as_it_takes_its_place_keeps_none(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """RUN-STEP-LIMIT: its pass may go on for long, and others would wait for it.

    The store goes on with the cancelled call.
    """
    durable, service = MemoryDurable(), Service()
    enter, is_first = durable.checkpointer.enter, [True]

    async def late(
        holder: Pass, name: str, step: str, /, *, most: int, keep: timedelta | None = None
    ) -> timedelta | None:
        async def arrives_late() -> timedelta | None:
            await asyncio.sleep(0.05)
            return await enter(holder, name, step, most=most, keep=keep)

        if is_first:
            is_first.clear()
            return await asyncio.shield(asyncio.create_task(arrives_late()))
        return await enter(holder, name, step, most=most, keep=keep)

    monkeypatch.setattr(durable.checkpointer, "enter", late)

    async def impatient(run: Run) -> bool:
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.01):
                await run.step("ocr", service.read, 1, limit=ALONE)
        await asyncio.sleep(0.1)
        other = await durable.checkpointer.claim(
            "other", timedelta(minutes=1), timedelta(minutes=1)
        )
        assert other is not None
        return await durable.checkpointer.enter(other, "ocr, at once", "ocr", most=1) is None

    await start(durable, "doc/1")
    await Worker(without_wait_list(durable)).settle(impatient)
    assert await result(durable, "doc/1", bool) == Finished(True)


async def test_steps_do_not_wait_for_one_before_them_that_was_cancelled() -> None:
    """RUN-STEP-LIMIT: only the first in line asks the store, and the others would sleep for a
    minute.
    """
    clock, service = ManualClock(), Service()
    durable = MemoryDurable(clock=clock)
    other = await durable.checkpointer.claim("other", timedelta(minutes=1), timedelta(minutes=1))
    assert other is not None
    await durable.checkpointer.enter(other, "ocr, at once", "ocr", most=1)

    async def body(run: Run) -> int:
        steps: list[asyncio.Task[int]] = []
        for name in "first", "second":
            steps.append(asyncio.create_task(run.step(name, service.read, 1, limit=ALONE)))
            for _ in range(50):
                await asyncio.sleep(0)
        steps[0].cancel()
        return await steps[1]

    await start(durable, "doc/1")
    await Worker(without_wait_list(durable)).settle(body)
    await durable.checkpointer.leave(other, "ocr, at once", "ocr")
    for _ in range(2):  # the first step may give its place back just after the second one has asked
        clock.advance(timedelta(seconds=5))
        await Worker(without_wait_list(durable)).settle(body)
    assert await result(durable, "doc/1", int) == Finished(1)


async def test_a_step_that_loses_a_race_while_it_asks_for_a_place_blames_no_timer(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    """RUN-STEP-LIMIT, RUN-ORDER-TIMER: the body has cancelled it because another call returned."""
    durable, service = MemoryDurable(), Service()
    enter, lost = type(durable.checkpointer).enter, asyncio.Event()

    async def slow_enter(*args, **options):
        await lost.wait()
        await asyncio.sleep(0.01)
        return await enter(*args, **options)

    async def body(run: Run) -> None:
        limited = asyncio.ensure_future(scan(service, ALONE)(run))
        await run.step("cache", service.read, 1)
        limited.cancel()
        lost.set()
        await asyncio.wait([limited])

    monkeypatch.setattr(type(durable.checkpointer), "enter", slow_enter)
    await start(durable, "lost while asking/1")
    await Worker(without_wait_list(durable)).settle(body)
    assert await result(durable, "lost while asking/1") == Finished(None)
    assert "timer" not in caplog.text
    assert "interrupted" not in str(await durable.checkpointer.load("lost while asking/1"))


async def test_waiters_are_served_in_order_and_woken_once() -> None:
    """RUN-STEP-FIFO: under a rate limit each workflow sleeps until its minute has come."""
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    served, passes = [], []

    async def serve(number: int) -> None:
        served.append(number)

    async def body(run: Run) -> None:
        passes.append(number := await run.input(int))
        await run.step("serve", serve, number, limit=Limit("api", at_once=2, per_minute=4))

    for number in range(40):
        await start(durable, f"call/{number}", number)
    for minute in range(1, 11):
        await Worker(durable, limit=1).settle(body)
        assert served == list(range(4 * minute))
        clock.advance(timedelta(minutes=1))
    assert len(passes) < 2.5 * 40


async def test_a_step_beside_a_running_one_notices_a_free_slot() -> None:
    """RUN-STEP-FIFO: its pass is not suspended, so no wakeup reaches it."""
    durable, service, has_read = MemoryDurable(), Service(), asyncio.Event()
    hour = timedelta(hours=1)
    other = await durable.checkpointer.claim("other", hour, hour)
    await durable.checkpointer.enter(other, "ocr, at once", "ocr", most=1)

    async def free_and_wait() -> None:
        while not (await durable.limits())[0].waiting:  # noqa: ASYNC110
            await asyncio.sleep(0)
        await durable.checkpointer.leave(other, "ocr, at once", "ocr")
        await has_read.wait()

    async def body(run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("long", free_and_wait))
            await scan(service, ALONE)(run)
            has_read.set()

    await start(durable, "doc/1")
    async with asyncio.timeout(30):
        await Worker(durable).settle(body)
    assert await result(durable, "doc/1") == Finished(None)


def test_nan_is_no_limit():
    with pytest.raises(ValueError, match="per_minute must be at least 1, got nan"):
        Limit("api", per_minute=float("nan"))
