"""Calls that a body makes and never awaits."""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from datetime import timedelta

import pytest
from garbage import collecting_own_garbage

from durable_core import Completed
from durable_core.errors import Misconfigured
from durable_flow.runtime.run import Run
from probe import Effect, Probe

Call = Callable[[Run], Coroutine[object, object, object]]


CALLS: dict[str, Call] = {
    "run.step('mail', ...)": lambda run: run.step("mail", Effect("sent"), returns=str),
    "run.each('page', ...)": lambda run: run.each("page", Effect("read"), [1]),
    "run.sleep('a while', ...)": lambda run: run.sleep("a while", timedelta(days=1)),
    "run.awaiting('approved', ...)": lambda run: run.awaiting("approved", bool),
}


@pytest.mark.parametrize("name", CALLS)
async def test_await_that_is_forgotten_is_an_error(probe: Probe, name: str) -> None:
    """RUN-AWAIT: it names the call, on every pass, and Python has nothing to warn of."""

    async def body(run: Run) -> str:
        await run.step("charge", Effect("charged"), returns=str)
        _ = CALLS[name](run)
        return "done"

    with collecting_own_garbage():
        for _ in range(2):
            with pytest.raises(Misconfigured) as refused:
                await probe.advance(body)
            assert (
                str(refused.value)
                == f"the workflow function of 'w' called {name}, and never awaited it: "
                f"write `await {name}`"
            )
    assert await probe.keys() == ["charge"]


@pytest.mark.parametrize("use", [bool, str, "{}".format])
@pytest.mark.parametrize("name", [*CALLS, "run.input(...)"])
async def test_await_that_is_forgotten_is_an_error_before_the_body_goes_on(
    probe: Probe, name: str, use: Callable[[object], object]
) -> None:
    """RUN-AWAIT: a coroutine is true, so the customer would pay though nobody approved it."""
    charge = Effect("charged")

    async def body(run: Run) -> str:
        call = run.input(str) if name == "run.input(...)" else CALLS[name](run)
        return await run.step("charge", charge, returns=str) if use(call) else "refused"

    with pytest.raises(Misconfigured) as refused:
        await probe.advance(body)
    assert (
        str(refused.value)
        == f"the workflow function used the result of {name}, and never awaited it: "
        f"write `await {name}`"
    )
    assert charge.calls == []


async def test_await_leaves_a_task_its_name(probe: Probe) -> None:
    """RUN-AWAIT: what the run gives is no bare coroutine, and asyncio's own messages still say
    which call it is.
    """

    async def body(run: Run) -> str:
        task = asyncio.create_task(run.step("mail", Effect("sent"), returns=str))
        assert "Steps.step()" in repr(task)
        return await task

    assert await probe.advance(body) == Completed("sent")


async def test_await_with_the_name_given_by_its_own_name_hides_no_other_call(probe: Probe) -> None:
    """RUN-AWAIT: `key=` is as good as a first argument."""

    async def body(run: Run) -> str:
        _ = run.input(str)
        return await run.awaiting(key="approved", returns=str)

    await probe.supply("w", "approved", "yes")
    with pytest.raises(Misconfigured, match=r"called run.input\(\.\.\.\), and never awaited it"):
        await probe.advance(body)


async def test_await_by_a_task_is_enough(probe: Probe) -> None:
    """RUN-AWAIT: also by one that begins after the body returned, and by one that was cancelled
    before it began.
    """
    effect = Effect("sent")

    async def body(run: Run) -> str:
        cancelled = asyncio.create_task(run.step("never", effect, returns=str))
        cancelled.cancel()
        with suppress(asyncio.CancelledError):
            await cancelled
        probe.leave(run.step("mail", effect, returns=str))
        return "done"

    assert await probe.advance(body) == Completed("done")
    assert await probe.keys() == ["mail"]
