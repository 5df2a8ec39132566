"""What an effect has returned is recorded, whoever cancels the step meanwhile; for no longer than a
window.
"""

import asyncio

import pytest

from durable_core import Blocked, Completed
from durable_core.errors import Fenced
from durable_flow.runtime.run import Run
from probe import Effect, Held, Probe


async def turns(count: int = 20) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def test_step_kept_when_a_sibling_fails(probe: Probe) -> None:
    """RUN-STEP-KEPT: a task group that aborts cancels no record, and is left once the record has
    landed.
    """
    effect, gate = Effect("charged"), probe.gate("record", "charge")

    async def failing() -> None:
        await gate.reached.wait()
        asyncio.get_running_loop().call_soon(
            lambda: asyncio.get_running_loop().call_soon(gate.open)
        )
        raise ValueError("sibling")

    async def body(run: Run) -> str:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("charge", effect, returns=str))
            group.create_task(failing())
        return "unreached"

    with pytest.raises(ExceptionGroup, match="unhandled"):
        await probe.advance(body)
    assert await probe.keys() == ["charge"]
    assert effect.runs == 1


@pytest.mark.parametrize("times", [1, 3])
async def test_step_kept_however_often_the_pass_is_cancelled(probe: Probe, times: int) -> None:
    """RUN-STEP-KEPT: the cancellation is raised once the record has landed, and not before."""
    effect, gate = Effect("charged"), probe.gate("record", "charge")

    async def body(run: Run) -> str:
        return await run.step("charge", effect, returns=str)

    task = asyncio.create_task(probe.advance(body))
    await gate.reached.wait()
    for _ in range(times):
        task.cancel()
        await turns()
    assert not task.done()
    gate.open()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert await probe.keys() == ["charge"]


async def test_step_kept_when_a_timeout_of_the_body_fires(probe: Probe) -> None:
    """RUN-STEP-KEPT: a scope of the body gets its TimeoutError, and the record is there."""
    gate = probe.gate("record", "charge")

    async def charge(scope: asyncio.Timeout) -> str:
        loop = asyncio.get_running_loop()
        scope.reschedule(loop.time())
        loop.call_soon(gate.open)
        return "charged"

    async def body(run: Run) -> str:
        try:
            async with asyncio.timeout(None) as scope:
                return await run.step("charge", charge, scope)
        except TimeoutError:
            return "late"

    assert await probe.advance(body) == Completed("late")
    assert await probe.keys() == ["charge"]


async def test_step_kept_when_its_own_effect_cancels_the_step(probe: Probe) -> None:
    """RUN-STEP-KEPT: so does one that ends what is around it, because nobody else need go on."""
    gate = probe.gate("record", "ask")

    async def ask(asking: asyncio.Task[object]) -> str:
        asking.cancel()
        asyncio.get_running_loop().call_soon(gate.open)
        return "yes"

    async def body(run: Run) -> str:
        asking = asyncio.current_task()
        assert asking is not None
        try:
            return await run.step("ask", ask, asking)
        except asyncio.CancelledError:
            asking.uncancel()
            return "cancelled"

    assert await probe.advance(body) == Completed("cancelled")
    assert await probe.keys() == ["ask"]


async def test_step_kept_before_its_effect_has_returned_is_not(probe: Probe) -> None:
    """RUN-STEP-KEPT: until then the effect is cancelled, and records nothing."""
    effect = Held("charged")

    async def body(run: Run) -> str:
        return await run.step("charge", effect, returns=str)

    task = asyncio.create_task(probe.advance(body))
    await effect.began.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert effect.ending == "cancelled"
    assert await probe.keys() == []


async def test_step_kept_when_the_effect_returns_in_spite_of_the_cancellation(probe: Probe) -> None:
    """RUN-STEP-KEPT: an effect that catches the cancellation and returns has returned."""
    began = asyncio.Event()

    async def stubborn() -> str:
        began.set()
        try:
            await asyncio.get_running_loop().create_future()
        except asyncio.CancelledError:
            await turns()
        return "charged"

    async def body(run: Run) -> str:
        return await run.step("charge", stubborn)

    task = asyncio.create_task(probe.advance(body))
    await began.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert await probe.keys() == ["charge"]


async def test_step_kept_says_that_the_claim_was_lost_rather_than_that_it_was_cancelled(
    probe: Probe,
) -> None:
    """RUN-STEP-KEPT: a record that is refused while the step is cancelled is a lost claim."""
    gate = probe.gate("record", "charge")
    seen: list[BaseException] = []

    async def body(run: Run) -> str:
        try:
            return await run.step("charge", Effect("charged"), returns=str)
        except BaseException as error:
            seen.append(error)
            raise

    task = asyncio.create_task(probe.advance(body))
    await gate.reached.wait()
    await probe.inner.discard("w")
    task.cancel()
    await turns()
    gate.open()
    # whoever cancels a pass is answered with a cancellation
    with pytest.raises(asyncio.CancelledError):
        await task
    assert [type(error) for error in seen] == [Fenced]
    assert await probe.keys() == []


async def test_step_kept_of_a_failure_too(probe: Probe) -> None:
    """RUN-STEP-KEPT: a failure that is an outcome is recorded like a value."""
    gate = probe.gate("record", "failed:charge")

    async def body(run: Run) -> str:
        return await run.step(
            "charge", Effect(ValueError("declined")), returns=str, failures=(ValueError,)
        )

    task = asyncio.create_task(probe.advance(body))
    await gate.reached.wait()
    task.cancel()
    await turns()
    gate.open()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert await probe.keys() == ["failed:charge"]


async def test_step_kept_by_a_pass_that_suspends(probe: Probe) -> None:
    """RUN-STEP-KEPT: a wait of a sibling does not overtake a record."""
    gate = probe.gate("record", "charge")

    async def body(run: Run) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.awaiting("approval", bool))
            group.create_task(run.step("charge", Effect("charged"), returns=str))

    task = asyncio.create_task(probe.advance(body))
    await gate.reached.wait()
    await turns(400)
    assert not task.done()
    gate.open()
    assert await task == Blocked(("approval",), ())
    assert await probe.keys() == ["charge"]


@pytest.mark.parametrize("is_over", [False, True])
async def test_step_kept_leaves_a_cancellation_its_message(probe: Probe, is_over: bool) -> None:
    """RUN-STEP-KEPT: anyio knows its own timeouts by it, and would else take them for somebody's
    cancellation of the body.
    """
    effect = Held("done")

    async def body(run: Run) -> object:
        step = asyncio.create_task(run.step("a", effect, returns=str))
        await effect.began.wait()
        if is_over:
            writing = probe.gate("record", "a")
            effect.go.set()
            await writing.reached.wait()
            asyncio.get_running_loop().call_soon(writing.open)
        step.cancel("by a scope of anyio")
        with pytest.raises(asyncio.CancelledError) as cancelled:
            await step
        return list(cancelled.value.args)

    assert await probe.advance(body) == Completed(["by a scope of anyio"])
    assert await probe.keys() == ["a"] * is_over
