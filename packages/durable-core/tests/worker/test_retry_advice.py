"""What a library can tell the worker about a failure: that it is final, how long to wait, and which
result caused it.
"""

from datetime import timedelta

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, Retry, Run, Worker, result, start, status

SOON = Retry(first=timedelta(milliseconds=1), attempts=3)
LONG = timedelta(minutes=1)


def marked(**marks) -> Exception:
    error = ConnectionError("refused")
    vars(error).update(marks)
    return error


@pytest.mark.parametrize("retry", [None, Retry()])
async def test_an_exception_that_is_marked_final_is_not_retried(retry) -> None:
    """RUN-RETRY-FINAL"""

    async def refuse() -> None:
        raise ExceptionGroup("all", [marked(durable_final=True)])

    async def body(run: Run) -> None:
        await run.step("ask", refuse, retry=retry)

    async with MemoryDurable() as store:
        await start(store, "job/1")
        await Worker(store).settle({"job": body})
        assert (await status(store, "job/1")).state == "failed"


def test_a_group_waits_as_long_as_any_of_its_exceptions_asks() -> None:
    group = ExceptionGroup(
        "some", [marked(durable_final=True), marked(retry_after=5), marked(retry_after=120)]
    )
    assert Retry().again_in(1, group) >= timedelta(seconds=120)


async def test_rejected_results_count_as_failures_and_not_as_progress() -> None:
    """RUN-REJECT"""
    asked = []

    async def ask() -> None:
        asked.append(True)

    async def body(run: Run) -> None:
        attempt = 1
        while f"ask {attempt}" in run.rejections:
            attempt += 1
        await run.step(f"ask {attempt}", ask)
        run.rejections.add(f"ask {attempt}", attempt)
        raise ConnectionError("malformed")

    async with MemoryDurable() as store, Worker(store, retry=SOON).running({"job": body}):
        await start(store, "job/1")
        assert isinstance(await result(store, "job/1", wait=LONG), Failed)
    assert len(asked) == 3


async def test_a_result_that_the_body_has_acted_on_is_not_rejected() -> None:
    """RUN-REJECT"""
    passes = []

    async def nothing() -> None:
        pass

    async def body(run: Run) -> bool:
        passes.append(True)
        await run.step("ask", nothing)
        run.rejections.add("ask", 1)
        await run.step("fall back", nothing)
        if len(passes) == 1:
            raise ConnectionError("something else")
        return "ask" in run.rejections

    async with MemoryDurable() as store, Worker(store, retry=SOON).running({"job": body}):
        await start(store, "job/1")
        assert await result(store, "job/1", wait=LONG) == Finished(False)
