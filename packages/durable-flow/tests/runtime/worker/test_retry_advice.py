"""What a library can tell the worker about a failure: that it is final, how long to wait, and which
result caused it.
"""

from datetime import timedelta

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import Failed, Finished, Retry
from durable_flow.runtime import Run, Worker, result, start, status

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


@pytest.mark.parametrize("asked", [120, "120", " 120\r\n", "120.0", timedelta(minutes=2)])
def test_retry_after_is_a_number_a_text_or_a_timedelta(asked) -> None:
    assert 120 <= Retry().again_in(1, marked(retry_after=asked)).total_seconds() <= 180


@pytest.mark.parametrize("asked", ["9" * 5000, timedelta.max], ids=["text", "timedelta"])
def test_a_huge_retry_after_is_cut(asked) -> None:
    assert Retry().again_in(1, marked(retry_after=asked)) == Retry().most


@pytest.mark.parametrize(
    "asked", ["Fri, 01 Jan 2027 08:00:00 GMT", "", ".", "inf", "-9", "²", "9.1.27", None, -LONG]
)
def test_twin_a_retry_after_that_is_no_duration_is_ignored(asked) -> None:
    assert Retry().again_in(1, marked(retry_after=asked)) <= Retry().first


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


async def fail_once_with(error, retry, **options) -> None:
    async def post() -> None:
        raise error

    async with MemoryDurable() as store:
        await start(store, "hook/1", **options)
        await Worker(store).settle({"hook": lambda run: run.step("post", post, retry=retry)})


@pytest.mark.parametrize("asked", [3600, float("inf")])
@pytest.mark.parametrize(("retry", "policy"), [(Retry(), "its"), (None, "the worker's")])
async def test_the_log_says_when_retry_after_is_cut(retry, policy, asked, caplog) -> None:
    await fail_once_with(marked(retry_after=asked), retry)
    _, warning = caplog.messages
    assert f"retry_after={asked}, which is cut to 600 s" in warning
    assert warning.endswith(f"raise `most` in {policy} Retry")


@pytest.mark.parametrize(
    ("asked", "retry"), [(600, None), (600, Retry()), (3600, Retry(attempts=1))]
)
async def test_twin_no_other_failure_blames_most(asked, retry, caplog) -> None:
    await fail_once_with(marked(retry_after=asked), retry, deadline=LONG)
    assert len(caplog.messages) == 1
