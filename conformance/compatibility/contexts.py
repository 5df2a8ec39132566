"""Run with the code of a release: leaves workflows with a context, and a schedule with an interval
and an input.

    python -m conformance.compatibility.contexts COMMAND LAYOUT URL

work      runs them until they wait, and is killed
report    prints what the release reads from the store

The fixtures hold their histories: leave the calls of the workflows as they are.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from datetime import timedelta

from conformance.compatibility.layouts import Layout
from conformance.compatibility.writing import die, run_command
from durable_flow.context import carrying, current_step
from durable_flow.runtime import Again, Run, Worker, send, start
from durable_flow.schedule import schedule

CONTEXT = {"request": "naïve ☃", "tenant": 7}
WAITING = "request/waiting"  # it has run a step
UNSEEN = "request/unseen"  # no worker of the release has seen it
BY_MESSAGE = "request/by-message"  # a message with `start=` has started it
STARTED = [WAITING, UNSEEN, BY_MESSAGE]

SCHEDULE = "digest/team"
EVERY = timedelta(minutes=1)
INPUT = {"to": "naïve ☃", "pages": [1, 2]}


def _read_context() -> dict[str, object]:
    step = current_step()
    assert step is not None
    return dict(step.context)


async def request(run: Run) -> object:
    """Returns the contexts of a step before a wait, one after it, a child, and the next run."""
    seen = await run.input(list[object])
    seen = [*seen, await run.step("first", _read_context)]
    if len(seen) > 1:
        return seen
    await run.awaiting("go", str)
    await run.pending("messages", str, after=None)  # an unread one would begin another run
    seen.append(await run.step("last", _read_context))
    seen.append(await run.child("part", f"part/{run.workflow}", returns=object))
    return Again(seen)


async def part(run: Run) -> object:
    """Returns its context."""
    return await run.step("only", _read_context)


async def digest(run: Run) -> object:
    """Returns its input."""
    return await run.input(object)


BODIES: dict[str, Callable[[Run], Awaitable[object]]] = {
    function.__name__: function for function in (request, part, digest)
}


async def work(layout: Layout, url: str) -> None:
    """Runs the workflows until they wait."""
    async with layout.open(url) as store:
        with carrying(lambda: CONTEXT):
            await start(store, WAITING, [])
            if layout.split:  # it has no `start=`
                await start(store, BY_MESSAGE, [])
            else:
                await send(store, BY_MESSAGE, "hello", start=[])
        await schedule(store, "digest", key="team", every=EVERY, input=INPUT)
        await Worker(store, name="old worker").settle(BODIES)
        die()


async def start_unseen(layout: Layout, url: str) -> None:
    """Starts a workflow while no worker runs."""
    async with layout.open(url) as store:
        with carrying(lambda: CONTEXT):
            await start(store, UNSEEN, [])


if __name__ == "__main__":
    run_command(work, [*STARTED, f"schedule:{SCHEDULE}"], start_unseen)
