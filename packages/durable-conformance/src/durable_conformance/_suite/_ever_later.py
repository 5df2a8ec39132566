"""Repeats a large call, and interrupts it later each time, until it has returned."""

from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import suppress
from functools import partial

from durable_conformance._suite._edges import LARGE_CALL
from durable_conformance._suite._later_writes import write_after_a_kill
from durable_conformance._support.cancelling import at_each_turn
from durable_conformance._support.context import Bench
from durable_conformance._support.expect import answers
from durable_conformance._support.processes import Died
from durable_core.contract import Durable

type Call = Callable[[Durable[object]], Awaitable[object]]
type Interruptions = Callable[[Bench, Call, str, str], AsyncGenerator[str]]
"""Takes a call, its name and its workflow, and yields what has happened to it each time."""

_FIRST_KILL = 0.0005  # seconds after the call has begun
_LATER = 1.5  # each further kill waits this many times as long


async def cancellations(bench: Bench, call: Call, name: str, _workflow: str) -> AsyncGenerator[str]:
    """Repeats the call, and cancels it one event loop iteration later each time."""
    make = partial(call, await bench.open())
    for cancellation in at_each_turn():
        await answers(cancellation.interrupt(make), f"{name}, {cancellation}", times=LARGE_CALL)
        yield str(cancellation)


async def kills(bench: Bench, call: Call, name: str, workflow: str) -> AsyncGenerator[str]:
    """Repeats the call in a new process each time, and kills the process later each time."""
    delay, has_returned = _FIRST_KILL, False

    async def returns(through: Durable[object]) -> bool:
        with suppress(Died):
            await call(through)
            return True
        return False

    while not has_returned:
        process = await answers(bench.process(), "a new process that opens the store", times=6)
        await process.durable.delete(bench.workflow())  # warms up: a first call takes longer
        process.die_in_next_call(after=delay)
        has_returned = await answers(returns(process.like(bench.durable)), name, times=LARGE_CALL)
        await process.aclose()
        await write_after_a_kill(bench, workflow, name)
        yield f"killed after {delay * 1000:.1f} ms"
        delay *= _LATER
