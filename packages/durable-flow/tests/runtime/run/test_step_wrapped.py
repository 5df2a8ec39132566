"""An async step function under a plain decorator."""

import asyncio
from functools import partial

import pytest
from plain_decorators import IN_THE_LOOP, STARTING_A_LOOP, hidden

from durable_conformance.testing import MemoryDurable, one_pass


async def loop_of_step(_number: int) -> int:
    return id(asyncio.get_running_loop())


async def runs_in_this_loop(function):
    async def body(run):
        return await run.step("step", function, 1), await run.step("partial", partial(function, 1))

    (ended, by_partial) = (await one_pass(MemoryDurable(), "w", body)).value
    here = id(asyncio.get_running_loop())
    assert (ended == here) == (by_partial == here)
    return ended == here


@pytest.mark.parametrize("decorate", STARTING_A_LOOP)
async def test_a_decorator_that_starts_a_loop_gets_a_thread(decorate):
    """RUN-STEP-WRAPPED: as in a direct call."""
    assert not await runs_in_this_loop(decorate(loop_of_step))


@pytest.mark.parametrize("decorate", IN_THE_LOOP)
async def test_any_other_decorator_is_called_in_the_loop(decorate):
    """RUN-STEP-WRAPPED: also one that could do without."""
    assert await runs_in_this_loop(decorate(loop_of_step))


async def test_a_decorator_that_hides_its_loop_gets_the_remedy():
    with pytest.raises(RuntimeError, match="call the decorated function from a plain one"):
        await runs_in_this_loop(hidden(loop_of_step))
