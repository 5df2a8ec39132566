"""`crash_everywhere` with parallel branches that share a counter or a list."""

import asyncio
import itertools
import time
from datetime import timedelta

import pytest

from durable_conformance.testing import crash_everywhere

ANSWERS = {f"go {number}": True for number in (1, 2, 3)}
PAUSES = {
    "equal sleeps": lambda run, number: run.sleep(f"pause {number}", timedelta(seconds=5)),
    "longer sleeps": lambda run, number: run.sleep(f"pause {number}", timedelta(seconds=number)),
    "shorter sleeps": lambda run, number: run.sleep(f"pause {number}", timedelta(9 - number)),
    "signals": lambda run, number: run.awaiting(f"go {number}", bool),
    "timeouts": lambda run, number: run.awaiting(
        f"never {number}", bool, timeout=timedelta(seconds=5), default=False
    ),
}


async def double(number: int) -> int:
    return 2 * number


@pytest.mark.slow
@pytest.mark.parametrize("pause", PAUSES.values(), ids=PAUSES)
async def test_branches_that_share_a_counter_and_a_list_survive(pause):
    async def body(run):
        calls = itertools.count(1)
        ended = []

        async def branch(number):
            twice = await run.step(f"double {next(calls)}", double, number)
            await pause(run, number)
            ended.append((number, await run.step(f"double {next(calls)}", double, twice)))

        await asyncio.gather(*map(branch, (1, 2, 3)))
        return ended

    survived = await crash_everywhere(body, ANSWERS)
    assert dict(survived.value) == {1: 4, 2: 8, 3: 12}


@pytest.mark.slow
@pytest.mark.parametrize("decides", ["the name", "the call", "the result"])
async def test_branches_that_depend_on_real_time_are_found(decides):
    began = time.time()

    async def body(run):
        async def branch(number):
            await run.step(f"first {number}", double, number)
            await run.sleep(f"pause {number}", timedelta(seconds=5))
            is_soon = abs(time.time() - began) < 600
            if decides == "the name":
                await run.step(f"second {number} {is_soon}", double, number)
            elif decides == "the result" or is_soon:
                await run.step(f"second {number}", double, number)
            return is_soon and decides == "the result"

        return await asyncio.gather(branch(1), branch(2))

    with pytest.raises(AssertionError, match="does not survive every crash"):
        await crash_everywhere(body)
