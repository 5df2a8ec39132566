"""`retry=` of a step: attempts that are counted, pauses without a process, and a failure that
stands.
"""

import asyncio
from collections.abc import Awaitable, Callable
from datetime import timedelta

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Completed, Failed, Finished, Sleeping
from durable_core.contract import Pass, Recorded
from durable_core.errors import GiveUp, Misconfigured, StepFailed
from durable_flow.fork import fork
from durable_flow.runtime import Run, result, start
from durable_flow.runtime.worker import Retry, Worker
from probe import Effect, Probe

SECOND = timedelta(seconds=1)
DOWN = ConnectionError("the service hung up")
THREE = Retry(first=SECOND, most=SECOND, attempts=3)


def step(effect: Effect, retry: Retry | None = THREE) -> Callable[[Run], Awaitable[str]]:
    async def body(run: Run) -> str:
        return await run.step("ocr", effect, returns=str, retry=retry)

    return body


async def test_a_step_is_tried_again_when_it_is_due(probe: Probe) -> None:
    """RUN-STEP-RETRY: the pass sleeps after a failure, no attempt comes early, and each failure is
    a record.
    """
    effect = Effect(DOWN, DOWN, "text")
    for runs, seconds in (1, 0.4), (1, 1), (2, 1):  # the second pass comes too early
        ended = await probe.advance(step(effect))
        assert isinstance(ended, Sleeping)
        assert ended.key == "ocr"
        assert timedelta(0) < ended.due - probe.clock.now() <= SECOND
        assert effect.runs == runs
        probe.tick(seconds)
    assert await probe.advance(step(effect)) == Completed("text")
    assert await probe.keys() == ["again:1:ocr", "again:2:ocr", "ocr"]


async def test_after_the_last_attempt_the_step_has_failed_for_good(probe: Probe) -> None:
    """RUN-STEP-RETRY: the body may handle it, on every later pass as well, and also when a later
    version has no `retry`.
    """
    effect = Effect(DOWN)
    seen: list[StepFailed] = []

    def body(retry: Retry | None) -> Callable[[Run], Awaitable[str]]:
        async def handling(run: Run) -> str:
            try:
                return await step(effect, retry)(run)
            except StepFailed as failed:
                seen.append(failed)
                return "by hand"

        return handling

    for _ in range(2):
        assert isinstance(await probe.advance(body(THREE)), Sleeping)
        probe.tick(1)
    for retry in (THREE, THREE, None):
        assert await probe.advance(body(retry)) == Completed("by hand")
    assert effect.runs == 3
    assert [(failed.key, failed.kind, failed.message) for failed in seen] == [
        ("ocr", "ConnectionError", str(DOWN))
    ] * 3
    assert seen[0].__cause__ is DOWN


async def test_what_a_retry_is_not_for(probe: Probe) -> None:
    """RUN-STEP-RETRY: a declared failure is recorded at once, and an error of this library is no
    matter of time.
    """

    async def declared(run: Run) -> str:
        return await run.step(
            "ocr", Effect(DOWN), returns=str, retry=THREE, failures=(ConnectionError,)
        )

    with pytest.raises(StepFailed, match="hung up"):
        await probe.advance(declared)
    assert await probe.keys() == ["failed:ocr"]
    with pytest.raises(GiveUp):
        await Probe().advance(step(Effect(GiveUp("no use"))))

    async def once(run: Run) -> str:
        return await run.step("ocr", Effect("text"), returns=str, retry=THREE, at_most_once=True)

    with pytest.raises(Misconfigured, match="'ocr' is to run at most once, and has a `retry`"):
        await Probe().advance(once)


async def test_a_short_pause_is_waited_for_beside_a_branch_that_works() -> None:
    """RUN-STEP-RETRY: one pass does it all."""
    done = asyncio.Event()
    quick = Retry(first=timedelta(milliseconds=2), attempts=4)

    async def flaky(answers: Effect) -> object:
        value = await answers()
        done.set()
        return value

    async def slow() -> None:
        await done.wait()

    async def body(run: Run) -> object:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("slow", slow))
            text = group.create_task(
                run.step("ocr", flaky, Effect(DOWN, DOWN, "text"), retry=quick)
            )
        return text.result()

    durable = MemoryDurable()
    await start(durable, "doc/1")
    await Worker(durable).settle(body)
    assert {
        written.token for written in (await durable.checkpointer.history("doc/1")).values()
    } == {None, 1}
    assert await result(durable, "doc/1", str) == Finished("text")


async def worked(
    durable: MemoryDurable, clock: ManualClock, body: Callable[[Run], Awaitable[object]]
) -> Finished[str] | Failed:
    """Let a workflow run to its end."""
    for _ in range(10):
        await Worker(durable).settle(body)
        if (ended := await result(durable, "doc/1", str)) is not None:
            return ended
        clock.advance(SECOND)
    raise AssertionError("it has no end")


async def test_who_revives_a_workflow_gives_the_step_all_its_attempts_again() -> None:
    """RUN-STEP-RETRY: "run it again" is of use once the service is back."""
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    effect = Effect(*[DOWN] * 5, "text")
    await start(durable, "doc/1")
    assert isinstance(await worked(durable, clock, step(effect)), Failed)
    assert effect.runs == 3
    await durable.scheduler.make_due("doc/1", revive=True)
    assert await worked(durable, clock, step(effect)) == Finished("text")
    assert effect.runs == 6


async def test_a_store_that_is_away_when_a_workflow_is_to_be_given_up_ends_no_worker() -> None:
    """RUN-STEP-RETRY, RUN-WORK: the workflow has failed a little later, and can be revived all the
    same.
    """
    durable, effect = MemoryDurable(lease=timedelta(milliseconds=400)), Effect(DOWN)
    record, refused = durable.checkpointer.record, list[str]()

    async def away(
        holder: Pass, key: str, value: object, /, *, took: timedelta | None = None
    ) -> Recorded:
        if key == "again:2:ocr" and len(refused) < 5:  # for longer than a lease
            refused.append(key)
            raise ConnectionError("away")
        return await record(holder, key, value, took=took)

    durable.checkpointer.record = away  # type: ignore[method-assign]
    await start(durable, "doc/1")
    async with asyncio.timeout(30), Worker(durable).running(step(effect, Retry(attempts=1))):
        assert isinstance(await result(durable, "doc/1", str, wait=timedelta(minutes=1)), Failed)
    assert refused
    assert effect.runs == 1
    assert list(await durable.checkpointer.load("doc/1")) == ["input", "again:1:ocr", "again:2:ocr"]


async def test_a_failure_that_the_body_acted_on_stands() -> None:
    """RUN-STEP-RETRY: what was refunded is not shipped after all, whoever revives the workflow."""
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)
    ship, refund = Effect(DOWN), Effect(None)

    async def body(run: Run) -> None:
        try:
            await run.step("ship", ship, retry=THREE)
        except StepFailed:
            await run.step("refund", refund)
            raise

    await start(durable, "doc/1")
    for _ in range(2):
        assert isinstance(await worked(durable, clock, body), Failed)
        await durable.scheduler.make_due("doc/1", revive=True)
    assert (ship.runs, refund.runs) == (3, 1)


async def test_operators_see_why_a_workflow_sleeps(caplog: pytest.LogCaptureFixture) -> None:
    """RUN-STEP-RETRY, RUN-WORK-LOG: the store has the reason and the traceback, and the log a line
    for each attempt.
    """
    durable = MemoryDurable(clock=ManualClock())
    await start(durable, "doc/1")
    await Worker(durable).settle({"doc": step(Effect(DOWN))})
    [listed] = await durable.workflows()
    assert (listed.state, listed.reason) == (
        "retrying",
        "step 'ocr': ConnectionError: the service hung up",
    )
    failure = await durable.failure("doc/1")
    assert failure is not None
    assert "in __call__" in failure.trace
    [said] = caplog.messages
    assert said.startswith(
        "doc/1: attempt 1 of 3 of step 'ocr' failed: ConnectionError: the service hung up "
        "(probe.py:"
    )
    assert said.endswith(" s")
    await start(durable, "doc/2")
    await Worker(durable, log_messages=False).settle(step(Effect(DOWN)))
    assert "hung up" not in caplog.messages[-1]


async def test_a_fork_has_the_attempts_of_steps_that_ended() -> None:
    """RUN-FORK, RUN-STEP-RETRY: a failure that was handled is handled there too; a step that is to
    run again has all attempts.
    """
    clock = ManualClock()
    durable = MemoryDurable(clock=clock)

    async def body(run: Run) -> str:
        try:
            await run.step("ocr", Effect(DOWN), retry=Retry(attempts=1))
        except StepFailed:
            await run.step("by hand", Effect(None))
        return await run.step("index", Effect(DOWN), returns=str, retry=THREE)

    await start(durable, "doc/1")
    assert isinstance(await worked(durable, clock, body), Failed)
    await fork(durable, "doc/1", "doc/2", before="index")
    assert list(await durable.checkpointer.load("doc/2")) == [
        "input",
        "again:1:ocr",
        "by hand",
        "life:fork",
    ]
    await fork(durable, "doc/1", "doc/3", before="ocr")
    assert list(await durable.checkpointer.load("doc/3")) == ["input"]


async def test_a_crash_takes_no_attempt_away() -> None:
    """RUN-STEP-RETRY, RUN-SETTLE: crashed after each record it ends as it did without."""

    async def body(run: Run) -> str:
        try:
            await run.step("never", Effect(DOWN), returns=str, retry=Retry(attempts=2))
        except StepFailed as failed:
            return await run.step("ocr", flaky, returns=str, retry=THREE) + failed.message
        return "never"

    flaky = Effect(DOWN, DOWN, "text, but ")
    assert (await crash_everywhere(body)).value == "text, but the service hung up"
