"""A step runs its effect until a result is recorded; what an effect may be."""

import functools
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import cast

import pytest

from durable_conformance.memory import MemoryEffect
from durable_core import Completed
from durable_core.errors import DurableError, Fenced, Misconfigured, NotEncodable, ReservedKey
from durable_flow.runtime.run import Run
from probe import ALIVE, Effect, Probe


def same(stored: object) -> object:
    return stored


async def double(number: int) -> int:
    return number * 2


async def test_step_runs_its_effect_until_a_result_is_recorded(probe: Probe) -> None:
    """RUN-STEP: an attempt that raised is made again, one that is recorded never."""
    effect = Effect(ConnectionError("down"), "done")

    async def body(run: Run) -> str:
        return await run.step("a", effect, returns=str)

    with pytest.raises(ConnectionError, match="down"):
        await probe.advance(body)
    assert await probe.keys() == []
    for _ in range(3):
        assert await probe.advance(body) == Completed("done")
    assert effect.runs == 2


async def test_step_hands_its_arguments_to_the_effect(probe: Probe) -> None:
    """RUN-STEP: each name in a loop records what its own arguments gave."""

    async def body(run: Run) -> list[int]:
        return [await run.step(f"item {number}", double, number) for number in range(3)]

    assert await probe.advance(body) == Completed([0, 2, 4])


async def test_step_gives_what_the_store_holds_also_on_the_pass_that_ran_the_effect(
    probe: Probe,
) -> None:
    """RUN-STEP: a tuple is a list on both passes, and the effect's own object never comes back."""
    made = ([1], 2)
    effect = Effect(made)
    seen: list[object] = []

    async def body(run: Run) -> object:
        value = await run.step("a", effect, returns=same)
        seen.append(value)
        return value

    assert await probe.advance(body) == await probe.advance(body) == Completed([[1], 2])
    made[0].append(3)
    assert seen == [[[1], 2], [[1], 2]]


async def test_step_gives_what_was_supplied_under_its_name_meanwhile(probe: Probe) -> None:
    """RUN-STEP: the first writer wins, also against the effect."""

    async def beaten() -> str:
        await probe.supply_now("a", "supplied")
        return "mine"

    async def body(run: Run) -> str:
        return await run.step("a", beaten)

    assert await probe.advance(body) == await probe.advance(body) == Completed("supplied")


async def test_step_does_not_run_an_effect_whose_value_was_supplied_before(probe: Probe) -> None:
    """RUN-STEP: a recorded name replays, whoever recorded it."""
    effect = Effect("mine")
    await probe.supply_now("a", "supplied")

    async def body(run: Run) -> str:
        return await run.step("a", effect, returns=str)

    assert await probe.advance(body) == Completed("supplied")
    assert effect.runs == 0


@pytest.mark.parametrize("landed", [False, True])
@pytest.mark.parametrize("at_most_once", [False, True])
async def test_step_kept_when_the_store_refuses_a_write_for_a_moment(
    probe: Probe, landed: bool, at_most_once: bool
) -> None:
    """RUN-STEP-KEPT: the value is at hand and the claim is held, so it is written again, and the
    effect runs once.
    """
    effect = Effect("first", "second")
    for _ in range(2):
        probe.fail("record", "a", ConnectionError("the server restarts"), after=landed)

    async def body(run: Run) -> str:
        return await run.step("a", effect, returns=str, at_most_once=at_most_once)

    assert await probe.advance(body) == await probe.advance(body) == Completed("first")
    assert effect.runs == 1


async def test_store_that_was_closed_ends_the_pass_at_once(probe: Probe) -> None:
    """RUN-STORE: the body would take that for a failure of the effect, too."""
    probe.fail("record", "a", Misconfigured("the store is closed"))

    async def body(run: Run) -> str:
        try:
            return await run.step("a", Effect("first"), returns=str)
        except Exception:
            return "paid back"

    with pytest.raises(Fenced, match="the store is closed"):
        await probe.advance(body)
    assert probe.count("record", "a") == 1


async def test_store_that_refuses_for_a_whole_window_ends_the_pass(probe: Probe) -> None:
    """RUN-STORE: the body would take that for a failure of the effect, and pay back what was
    charged.
    """
    effect = Effect("first", "second")
    for _ in range(100):
        probe.fail("record", "a", ConnectionError("the disk is gone"))

    async def body(run: Run) -> str:
        try:
            return await run.step("a", effect, returns=str)
        except Exception:
            return "paid back"

    with pytest.raises(
        Fenced, match=r"writing 'a': the store did not answer, or refused: .*the disk is gone"
    ):
        await probe.advance(body, alive=timedelta(seconds=0.6))
    assert 1 < probe.count("record", "a") < 50  # it backs off, with jitter
    probe.forget_rules()
    assert await probe.advance(body) == Completed("second")


async def test_store_that_is_away_for_a_moment_is_asked_again(probe: Probe) -> None:
    """RUN-STORE: whatever the pass asks of it; and a commit whose reply was lost counts."""
    away = ConnectionError("the server restarts")

    async def body(run: Run[MemoryEffect]) -> list[object]:
        probe.tick(ALIVE.total_seconds() + 1)
        probe.fail("load", "w from 0", away)
        probe.fail("extend", "w", away)
        first = await run.step("a", Effect("first"), returns=str)
        probe.fail("transact", "b", away, after=True)
        return [first, await run.transact("b", lambda _: "second", str)]

    assert await probe.advance(body) == await probe.advance(body) == Completed(["first", "second"])


async def test_step_kept_writes_once_what_will_always_be_refused(probe: Probe) -> None:
    """RUN-STEP-KEPT: nobody waits a window for the same answer."""
    probe.fail("record", "a", DurableError("torn"))

    async def body(run: Run) -> str:
        return await run.step("a", Effect("first"), returns=str)

    with pytest.raises(DurableError, match="torn"):
        await probe.advance(body)
    assert probe.count("record", "a") == 1


async def test_step_refuses_a_value_that_cannot_be_stored(probe: Probe) -> None:
    """RUN-STEP: the refusal names workflow and key, and nothing is recorded."""

    async def body(run: Run) -> object:
        return await run.step("a", Effect({1, 2}), returns=same)

    with pytest.raises(NotEncodable, match="'a' of workflow 'w'"):
        await probe.advance(body)
    assert await probe.keys() == []


async def test_step_refuses_a_call_in_place_of_a_function(probe: Probe) -> None:
    """RUN-STEP: a coroutine says what to write instead, is closed, and leaves the name free."""
    effect = Effect("done")

    async def body(run: Run) -> str:
        # a mistake that the type checkers refuse
        call = cast("Callable[[], Awaitable[object]]", effect())
        with pytest.raises(
            Misconfigured, match="was given a function that is already called: pass the function"
        ):
            await run.step("a", call, returns=str)
        return await run.step("a", effect, returns=str)

    assert await probe.advance(body) == Completed("done")
    assert effect.runs == 1


def generator():
    yield "called"


@pytest.mark.parametrize(
    "effect", [generator, lambda: None, "name", functools.partial(lambda: None), None]
)
async def test_step_refuses_what_is_no_function_with_a_name(probe: Probe, effect: object) -> None:
    """RUN-STEP: it is not called, and the name stays free."""

    async def body(run: Run) -> str:
        with pytest.raises(Misconfigured, match="step 'a' was given"):
            # a mistake, as above
            await run.step("a", cast("Callable[[], Awaitable[object]]", effect), returns=str)
        return await run.step("a", Effect("done"), returns=str)

    assert await probe.advance(body) == Completed("done")


class Adder:
    """An object with effects for methods."""

    def __init__(self, one: int) -> None:
        self.one = one

    async def add(self, other: int) -> int:
        return self.one + other


def logged(function: Callable[[int], Awaitable[int]]) -> Callable[[int], Awaitable[int]]:
    @functools.wraps(function)
    def wrapper(number: int) -> Awaitable[int]:
        return function(number)

    return wrapper


@pytest.mark.parametrize(
    ("effect", "bound"),
    [
        (double, False),
        (functools.partial(double, 4), True),
        (Adder(4).add, False),
        (functools.partial(Adder(4).add, 4), True),
        (Effect(8), False),
        (logged(double), False),
    ],
)
async def test_step_takes_whatever_is_async(
    probe: Probe, effect: Callable[..., Awaitable[object]], bound: bool
) -> None:
    """RUN-STEP: functions, methods, partials, callable objects, and plain decorators around async
    functions are effects.
    """
    arguments = () if bound else (4,)

    async def body(run: Run) -> int:
        return await run.step("a", effect, *arguments, returns=int)

    assert await probe.advance(body) == Completed(8)


async def test_step_an_effect_may_use_steps_of_its_own(probe: Probe) -> None:
    """RUN-STEP: what an effect does through the run is recorded under its own names."""
    inner = Effect("inner")

    async def body(run: Run) -> str:
        async def outer() -> str:
            return await run.step("inner", inner, returns=str) + ", outer"

        return await run.step("outer", outer)

    assert await probe.advance(body) == await probe.advance(body) == Completed("inner, outer")
    assert await probe.results() == ["inner", "outer"]
    assert inner.runs == 1


async def test_step_keeps_the_idempotency_key_over_passes_and_tokens(probe: Probe) -> None:
    """RUN-STEP: the key for the outside depends on workflow and name alone, and no two names share
    one.
    """
    keys: list[str] = []

    async def body(run: Run) -> None:
        keys.append(run.idempotency_key("charge"))
        assert run.idempotency_key("charge") != run.idempotency_key("refund")
        with pytest.raises(ReservedKey):
            run.idempotency_key("inbox:1")

    await probe.advance(body)
    await probe.advance(body)
    other = Probe("w2")
    await other.advance(body)
    assert keys[0] == keys[1] != keys[2]
    assert len(keys[0]) == 64


async def test_step_refuses_an_option_that_there_is_not(probe: Probe) -> None:
    """ANY-VALID: a misspelt option is an error, and not a step that runs without it."""

    async def body(run: Run) -> int:
        return await run.step("a", double, 1, time_out=timedelta(seconds=1))

    with pytest.raises(TypeError, match="step 'a' was given 'time_out', which is no option"):
        await probe.advance(body)
