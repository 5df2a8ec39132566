"""`run.each`: the same step for many items."""

import asyncio
from collections.abc import Callable, Sequence
from datetime import timedelta
from typing import assert_type

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Completed, Failed, Finished, Retry, Sleeping, StepFailed
from durable_flow.runtime import Run, Worker, result, start
from probe import Probe

TWICE = Retry(first=timedelta(seconds=1), attempts=2)


class Pages:
    """An effect for many pages: some of them fail so many times."""

    def __init__(self, failures: dict[int, int] | None = None) -> None:
        self.failures = failures or {}
        self.calls: list[int] = []
        self.at_work = self.most = 0

    async def read(self, page: int) -> str:
        """Read a page."""
        self.calls.append(page)
        self.at_work += 1
        self.most = max(self.most, self.at_work)
        await asyncio.sleep(0)
        self.at_work -= 1
        if self.calls.count(page) <= self.failures.get(page, 0):
            raise ConnectionError(f"page {page} hung up")
        return f"text {page}"


async def test_results_come_in_order_and_only_so_many_effects_run_at_once(probe: Probe) -> None:
    """RUN-EACH: the steps are numbered after the key, and a later pass repeats none."""
    pages = Pages()

    async def body(run: Run) -> list[str]:
        return await run.each("page", pages.read, range(9), at_once=4)

    for _ in range(2):
        assert await probe.advance(body) == Completed([f"text {page}" for page in range(9)])
    assert pages.most == 4
    assert sorted(pages.calls) == list(range(9))
    assert sorted(await probe.keys()) == [f"page {page}" for page in range(9)]


async def test_a_page_that_fails_ends_no_other(probe: Probe) -> None:
    """RUN-EACH: its error is raised when all have ended, and only this page runs again on the next
    pass.
    """
    pages = Pages({0: 1})

    async def body(run: Run) -> list[str]:
        return await run.each("page", pages.read, range(4), at_once=1)

    with pytest.raises(ConnectionError, match="page 0"):
        await probe.advance(body)
    assert pages.calls == [0, 1, 2, 3]
    assert isinstance(await probe.advance(body), Completed)
    assert pages.calls == [0, 1, 2, 3, 0]


async def test_who_waits_to_be_tried_again_takes_no_place(probe: Probe) -> None:
    """RUN-EACH, RUN-STEP-RETRY: with one place all others are read, and then the pass sleeps."""
    pages = Pages({0: 1, 1: 1})

    async def body(run: Run) -> list[str]:
        return await run.each("page", pages.read, range(5), at_once=1, retry=TWICE)

    assert isinstance(await probe.advance(body), Sleeping)
    assert pages.calls == [0, 1, 2, 3, 4]
    probe.tick(1)
    assert isinstance(await probe.advance(body), Completed)
    assert pages.calls == [0, 1, 2, 3, 4, 0, 1]


async def test_a_failure_for_good_waits_for_its_siblings(probe: Probe) -> None:
    """RUN-EACH, RUN-EACH-FAILURES: nobody is told of it while another page is still to be tried
    again.
    """
    pages = Pages({0: 9, 1: 1, 2: 9})
    told: list[str] = []

    async def raising(run: Run) -> list[str]:
        try:
            return await run.each("page", pages.read, range(4), retry=TWICE)
        except StepFailed as failed:
            told.append(failed.key)
            raise

    async def returning(run: Run) -> Sequence[str | None]:
        ended = await run.each("page", pages.read, range(4), retry=TWICE, return_failures=True)
        return [None if isinstance(one, StepFailed) else one for one in ended]

    assert isinstance(await probe.advance(raising), Sleeping)
    probe.tick(1)
    with pytest.raises(StepFailed, match="page 0 hung up"):
        await probe.advance(raising)
    assert told == ["page 0"]
    assert await probe.advance(returning) == Completed([None, "text 1", None, "text 3"])


async def test_an_error_that_another_pass_may_mend_comes_first(probe: Probe) -> None:
    """RUN-EACH: else the body would go on without a page that is still to come."""

    async def read(page: int) -> str:
        raise ValueError("unreadable") if page == 0 else ConnectionError("hung up")

    async def body(run: Run) -> object:
        return await run.each("page", read, range(2), failures=(ValueError,), return_failures=True)

    with pytest.raises(ConnectionError):
        await probe.advance(body)


@pytest.mark.parametrize("items", [[], (), iter(())])
async def test_nothing_to_do_is_done(probe: Probe, items: Sequence[int]) -> None:
    """RUN-EACH: any iterable will do, an empty one too."""

    async def body(run: Run) -> list[str]:
        return await run.each("page", Pages().read, items)

    assert await probe.advance(body) == Completed([])


async def test_who_revives_a_workflow_gives_all_failed_pages_their_attempts_again() -> None:
    """RUN-EACH, RUN-STEP-RETRY: and the healthy ones do not run again."""
    clock = ManualClock()
    durable, pages = MemoryDurable(clock=clock), Pages({0: 2, 1: 1, 2: 3})

    async def body(run: Run) -> int:
        return len(await run.each("page", pages.read, range(4), retry=TWICE))

    await start(durable, "doc/1")
    for revived in (False, True):
        if revived:
            assert isinstance(await result(durable, "doc/1", int), Failed)
            await durable.scheduler.make_due("doc/1", revive=True)
        for _ in range(3):
            await Worker(durable).settle(body)
            clock.advance(timedelta(seconds=1))
    assert await result(durable, "doc/1", int) == Finished(4)
    assert [pages.calls.count(page) for page in range(4)] == [3, 2, 4, 1]


@pytest.mark.slow
async def test_crashes_change_nothing() -> None:
    """RUN-EACH, RUN-EACH-FAILURES, RUN-SETTLE: crashed after each record it ends as it did
    without.
    """
    pages = Pages({1: 1, 2: 9, 3: 1})

    async def body(run: Run) -> int:
        ended = await run.each(
            "page", pages.read, range(6), at_once=2, retry=TWICE, return_failures=True
        )
        return sum(1 for one in ended if isinstance(one, StepFailed))

    assert (await crash_everywhere(body)).value == 1


async def types_follow_from_the_effect(run: Run, effect: Callable[[int], object]) -> None:
    """Checked by mypy and pyright, never run."""
    pages = Pages()
    assert_type(await run.each("a", pages.read, [1, 2]), list[str])
    assert_type(await run.each("b", pages.read, range(2), at_once=4, retry=TWICE), list[str])
    assert_type(
        await run.each("c", pages.read, range(2), return_failures=True), list[str | StepFailed]
    )
