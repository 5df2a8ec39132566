"""A suspension, or a lost claim, that a body hides."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress

import pytest

from durable_core import Blocked, Completed
from durable_core.errors import Fenced
from durable_flow.runtime.run import Run
from probe import Effect, Held, Probe, passes


async def gathered(run: Run) -> str:
    await asyncio.gather(run.awaiting("a", str), run.awaiting("b", str), return_exceptions=True)
    return "ok"


async def waited(run: Run) -> str:
    await asyncio.wait([asyncio.create_task(run.awaiting(key, str)) for key in "ba"])
    return "ok"


async def grouped(run: Run) -> str:
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.awaiting("a", str))
            group.create_task(run.awaiting("b", str))
    except BaseException:
        return "ok"
    return "unreached"


async def excepted(run: Run) -> str:
    other = asyncio.create_task(run.awaiting("b", str))
    try:
        return await run.awaiting("a", str)
    except BaseException:
        other.cancel()
        return "ok"


@pytest.mark.parametrize("body", [gathered, waited, grouped, excepted])
async def test_suspend_noted_however_a_body_hides_it(
    probe: Probe, body: Callable[[Run], Awaitable[str]]
) -> None:
    """RUN-SUSPEND-NOTED: the workflow still waits for both, on every pass, and ends when it has its
    answers.
    """
    assert await passes(probe, body, 2) == [Blocked(("a", "b"), ())] * 2
    await probe.supply_now("a", "yes")
    await probe.supply_now("b", "yes")
    assert isinstance(await probe.advance(body), Completed)


async def test_suspend_noted_a_body_that_wants_the_first_of_two_need_not_read_it(
    probe: Probe,
) -> None:
    """RUN-SUSPEND-NOTED: it knows which one came, and that is enough for it."""

    async def body(run: Run) -> str:
        approved, refused = (
            asyncio.create_task(run.awaiting(key, bool)) for key in ("approved", "refused")
        )
        done, _ = await asyncio.wait((approved, refused), return_when=asyncio.FIRST_COMPLETED)
        return "approved" if approved in done else "refused"

    assert await passes(probe, body, 2) == [Blocked(("approved", "refused"), ())] * 2
    await probe.supply_now("refused", True)
    assert await probe.advance(body) == Completed("refused")


async def test_suspend_noted_keeps_what_siblings_recorded(probe: Probe) -> None:
    """RUN-SUSPEND-NOTED: a result that does not count undoes nothing."""
    step = Effect("done")

    async def body(run: Run) -> str:
        await asyncio.gather(
            run.awaiting("a", str), run.step("x", step, returns=str), return_exceptions=True
        )
        return "ok"

    assert await passes(probe, body, 2) == [Blocked(("a",), ())] * 2
    assert await probe.keys() == ["x"]
    assert step.runs == 1


async def fenced_gathered(run: Run) -> str:
    await asyncio.gather(run.step("x", Effect("done"), returns=str), return_exceptions=True)
    return "ok"


async def fenced_excepted(run: Run) -> str:
    try:
        return await run.step("x", Effect("done"), returns=str)
    except BaseException:
        return "ok"


async def fenced_grouped(run: Run) -> str:
    try:
        async with asyncio.TaskGroup() as group:
            group.create_task(run.step("x", Effect("done"), returns=str))
            await run.awaiting("a", str)
    except BaseException:
        pass
    return "ok"


@pytest.mark.parametrize("body", [fenced_gathered, fenced_excepted, fenced_grouped])
async def test_suspend_noted_a_lost_claim_that_a_body_hides_is_no_fault_of_its_workflow(
    probe: Probe, body: Callable[[Run], Awaitable[str]]
) -> None:
    """RUN-SUSPEND-NOTED: the workflow is alive in another pass, and this one completes nothing."""
    holder = await probe.take()
    await probe.inner.discard("w")
    with pytest.raises(Fenced, match=r"'x'|'life:order:1'"):  # whichever it writes first
        await probe.advance(body, holder=holder)
    assert await probe.keys() == []


async def test_suspend_noted_a_lost_claim_stops_the_calls_beside_it(probe: Probe) -> None:
    """RUN-SUSPEND-NOTED: waits and effects are cancelled, also when it is the body's own."""
    sibling, own = Held("sibling"), Held("own")
    seen: list[type[BaseException]] = []

    async def held(run: Run) -> None:
        try:
            await run.awaiting("a", str)
        except BaseException as error:
            seen.append(type(error))
            raise

    async def losing(run: Run) -> None:
        await sibling.began.wait()
        await own.began.wait()
        await probe.inner.discard("w")
        await run.step("x", Effect("done"), returns=str)

    async def body(run: Run) -> str:
        tasks = [
            asyncio.create_task(call)
            for call in (held(run), run.step("y", sibling, returns=str), losing(run))
        ]
        await run.step("z", own, returns=str)
        return repr(tasks)

    with pytest.raises(Fenced):
        await probe.advance(body)
    assert seen == [asyncio.CancelledError]
    assert (sibling.ending, own.ending) == ("cancelled", "cancelled")


async def test_suspend_noted_a_body_that_fails_after_the_suspension_has_failed(
    probe: Probe,
) -> None:
    """RUN-SUSPEND-NOTED: only a return is refused; an exception of the body's own is its
    failure.
    """

    async def body(run: Run) -> None:
        try:
            await run.awaiting("a", str)
        finally:
            raise KeyError("cleanup")

    with pytest.raises(KeyError):
        await probe.advance(body)


async def test_suspend_noted_a_failure_before_the_suspension_is_free_to_be_handled(
    probe: Probe,
) -> None:
    """RUN-SUSPEND-NOTED: waits that were withdrawn before the pass suspended do not stand."""

    async def body(run: Run) -> str:
        wait = asyncio.create_task(run.awaiting("a", str))
        with suppress(ValueError):
            await run.step("x", Effect(ValueError("no")), returns=str)
        wait.cancel()
        await asyncio.wait((wait,))
        return "handled"

    assert await probe.advance(body) == Completed("handled")
