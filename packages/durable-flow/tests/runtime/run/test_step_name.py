"""A name is used once in a pass, unless it recorded nothing."""

import asyncio

import pytest

from durable_core import Blocked, Completed
from durable_core.errors import DuplicateStep, NotEncodable, NotParsed, ReservedKey
from durable_flow.runtime.run import Run
from probe import Effect, Held, Probe


async def double(number: int) -> int:
    return number * 2


async def test_step_name_twice_in_a_pass_is_an_error(probe: Probe) -> None:
    """RUN-STEP-NAME: the second step of a name runs nothing, on the first pass and on a replay."""
    effect = Effect("first", "second")

    async def body(run: Run) -> str:
        first = await run.step("a", effect, returns=str)
        with pytest.raises(DuplicateStep, match="'w' uses the name 'a' for two calls"):
            await run.step("a", effect, returns=str)
        return first

    assert await probe.advance(body) == await probe.advance(body) == Completed("first")
    assert effect.runs == 1


async def test_step_name_is_taken_while_its_effect_runs(probe: Probe) -> None:
    """RUN-STEP-NAME: two at once are two of one name, and the first is not disturbed."""
    effect = Held("done")

    async def body(run: Run) -> str:
        async with asyncio.TaskGroup() as group:
            first = group.create_task(run.step("a", effect, returns=str))
            await effect.began.wait()
            with pytest.raises(DuplicateStep):
                await run.step("a", effect, returns=str)
            effect.go.set()
        return first.result()

    assert await probe.advance(body) == Completed("done")
    assert effect.runs == 1


async def test_step_name_of_a_call_that_is_repeated_after_a_failure(probe: Probe) -> None:
    """RUN-STEP-NAME: a loop around a task group gets what was recorded, and the next item of a list
    does not.
    """
    first, second = (
        Effect("one", "another"),
        Effect(ConnectionError("1"), ConnectionError("2"), "two"),
    )

    async def body(run: Run) -> list[object]:
        results: list[object] = []
        while not results:
            try:
                async with asyncio.TaskGroup() as group:
                    done = group.create_task(run.step("a", first, [1], returns=str))
                    await done
                    failing = group.create_task(run.step("b", second, returns=str))
                results = [done.result(), failing.result()]
            except* ConnectionError:
                with pytest.raises(DuplicateStep):
                    await run.step("a", first, [2], returns=str)
        with pytest.raises(DuplicateStep):
            await run.step("a", first, [1], returns=str)
        return results

    assert await probe.advance(body) == await probe.advance(body) == Completed(["one", "two"])
    assert first.runs == 1


class Array:
    """As one of numpy, it cannot say whether it equals another one."""

    def __eq__(self, other: object) -> bool:
        raise ValueError("ambiguous")

    __hash__ = None  # type: ignore[assignment] # pyright: ignore


async def test_step_name_of_a_call_that_cannot_be_compared(probe: Probe) -> None:
    """RUN-STEP-NAME: it counts as another one."""

    async def body(run: Run) -> None:
        await run.step("a", Effect("one"), Array(), returns=str)
        with pytest.raises(ConnectionError):
            await run.step("b", Effect(ConnectionError()), returns=str)
        with pytest.raises(DuplicateStep, match="and no lambda"):
            await run.step("a", Effect("one"), Array(), returns=str)

    assert await probe.advance(body) == Completed(None)


async def test_step_name_is_one_for_steps_waits_and_clocks(probe: Probe) -> None:
    """RUN-STEP-NAME: whatever uses a name takes it."""

    async def body(run: Run) -> None:
        await run.now("a")
        with pytest.raises(DuplicateStep):
            await run.step("a", double, 1)
        with pytest.raises(DuplicateStep):
            await run.awaiting("a", str)
        with pytest.raises(DuplicateStep):
            await run.pending("a", str, after=None)

    assert await probe.advance(body) == await probe.advance(body) == Completed(None)


async def test_step_name_is_free_again_when_nothing_was_recorded(probe: Probe) -> None:
    """RUN-STEP-NAME: a retry helper around a step works."""
    effect = Effect(ConnectionError("1"), ConnectionError("2"), "third")

    async def body(run: Run) -> str:
        for _ in range(2):
            try:
                return await run.step("a", effect, returns=str)
            except ConnectionError:
                continue
        return await run.step("a", effect, returns=str)

    assert await probe.advance(body) == Completed("third")


async def test_step_name_is_free_again_when_the_record_was_refused(probe: Probe) -> None:
    """RUN-STEP-NAME: a value that could not be stored recorded nothing."""
    effect = Effect(object(), "fine")

    async def body(run: Run) -> str:
        try:
            return await run.step("a", effect, returns=str)
        except NotEncodable:
            return await run.step("a", effect, returns=str)

    assert await probe.advance(body) == Completed("fine")


async def test_step_name_is_free_again_when_its_wait_was_withdrawn(probe: Probe) -> None:
    """RUN-STEP-NAME: a wait that was cancelled while held counts as never reached."""
    sibling = Held("done")

    async def body(run: Run) -> str:
        step = asyncio.create_task(run.step("b", sibling, returns=str))
        await sibling.began.wait()
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0):
                await run.awaiting("a", str)
        sibling.go.set()
        await step
        return await run.awaiting("a", str)

    assert await probe.advance(body) == Blocked(("a",), ())


async def test_step_name_stays_taken_when_the_value_is_recorded(probe: Probe) -> None:
    """RUN-STEP-NAME: a value that its parser refuses is there all the same."""

    async def body(run: Run) -> None:
        with pytest.raises(NotParsed):
            await run.step("a", double, 1, returns=str)
        with pytest.raises(DuplicateStep):
            await run.step("a", double, 1)

    assert await probe.advance(body) == await probe.advance(body) == Completed(None)


@pytest.mark.parametrize("key", ["inbox:1", "until:a", "start:a", "failed:a", "outcome:", "input"])
async def test_step_name_refuses_what_belongs_to_the_library(probe: Probe, key: str) -> None:
    """CKP-KEY-RESERVED: no call of a run takes a reserved name, and nothing runs or is recorded."""
    effect = Effect("done")

    async def body(run: Run) -> None:
        with pytest.raises(ReservedKey):
            await run.step(key, effect, returns=str)
        with pytest.raises(ReservedKey):
            await run.awaiting(key, str)
        with pytest.raises(ReservedKey):
            await run.now(key)
        with pytest.raises(ReservedKey):
            await run.receive(key, str, after=None)

    assert await probe.advance(body) == Completed(None)
    assert effect.runs == 0
    assert await probe.keys() == []


@pytest.mark.parametrize("in_each", [False, True])
async def test_step_name_of_a_call_that_was_cancelled_is_free_again(
    probe: Probe, in_each: bool
) -> None:
    """RUN-STEP-NAME: a body that tries again after a timeout gets what is recorded, though the
    timeout came just then.
    """
    runs: list[int] = []

    async def effect(number: int) -> int:
        runs.append(number)
        return number

    async def called(run: Run) -> object:
        return await run.each("a", effect, [7]) if in_each else [await run.step("a 0", effect, 7)]

    async def body(run: Run) -> object:
        writing = probe.gate("record", "a 0", after=True)
        call = asyncio.create_task(called(run))
        await writing.reached.wait()
        call.cancel()
        writing.open()
        with pytest.raises(asyncio.CancelledError):
            await call
        return await called(run)

    assert await probe.advance(body) == Completed([7])
    assert runs == [7]


async def test_step_name_in_each_is_free_again_when_another_item_failed(probe: Probe) -> None:
    """RUN-STEP-NAME, RUN-EACH: the body may try again, and runs only what is not recorded."""
    runs: list[int] = []

    async def once_in_two(number: int) -> int:
        runs.append(number)
        if runs == [0, 1]:
            raise ConnectionError
        return number

    async def body(run: Run) -> list[int]:
        with pytest.raises(ConnectionError):
            await run.each("page", once_in_two, [0, 1])
        return await run.each("page", once_in_two, [0, 1])

    assert await probe.advance(body) == Completed([0, 1])
    assert runs == [0, 1, 1]
