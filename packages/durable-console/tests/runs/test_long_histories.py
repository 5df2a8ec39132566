"""The work for a run's page, and for `calls`, grows in proportion to the history."""

import sys
from datetime import timedelta

import pytest

from asking import ask, console
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core.engines.records import wait_name
from durable_flow import workflow
from durable_flow.runtime import Run, history
from durable_flow.runtime.history.signals import Signal

HOUR = timedelta(hours=1)


@workflow
async def w(run: Run) -> None:
    pass


def records_of_pass(shape, number, now):
    failed = history.Attempt("OSError", "down", number, now + HOUR / 2).as_record()
    return {
        "sleeps": {f"poll {number}": 1, f"sleep:nap {number}": (now + HOUR).isoformat()},
        "job": {f"began:{number}": {"lost": 1}, f"again:{number}:run": failed},
        "failures": {f"again:1:page {number}": failed},
        "counted": {f"began:{number}": {"lost": 1}, f"life:attempt:1:pay {number}": None},
        "checkpoints": {f"life:checkpoint:{number}:run": number},
        "children": {f"child:c {number}": f"c/{number}", f"ended:c/{number}": {"value": 1}},
        "signals": {wait_name("go", number): {"n": number}},
        "backlog": {wait_name("go", number): {"n": number}},
        "timeouts": {
            wait_name("go", 2 * number - 1): {"n": number},
            wait_name("go", 2 * number): 0,
        },
    }[shape]


async def store_with(shape, passes):
    store = MemoryDurable(clock=(clock := ManualClock()))
    await w.start(store, 1)
    signals = [Signal("go", {"n": n + 1}, has_id=True).as_message() for n in range(passes)]
    for signal in signals if shape == "backlog" else ():
        await store.deliver("w/1", signal)
    for number, signal in enumerate(signals, 1):
        if shape in ("signals", "timeouts"):
            await store.deliver("w/1", signal)
        (turn,) = await store.begin(timedelta(0), HOUR)
        now = turn.holder.at
        for key, value in records_of_pass(shape, number, now).items():
            await store.checkpointer.record(turn.holder, key, value)
        await store.pause(turn, now + HOUR)
        clock.advance(HOUR)
    return store


async def count_lines(store):
    """Returns how many of our lines the page and `calls` execute."""
    app, lines = console(store), 0

    def trace(frame, *_):
        nonlocal lines
        if not frame.f_globals.get("__name__", "").startswith("durable_"):
            return None
        lines += 1
        return trace

    await ask(app, "/workflow?id=w/1")  # compiles the templates
    before = sys.gettrace()
    sys.settrace(trace)
    try:
        page = await ask(app, "/workflow?id=w/1")
        await w.calls(store, 1)
    finally:
        sys.settrace(before)
    assert 'class="chart"' in page.text
    return lines


@pytest.mark.slow
@pytest.mark.parametrize(
    "shape",
    [
        "sleeps",
        "job",
        "failures",
        "counted",
        "checkpoints",
        "children",
        "signals",
        "backlog",
        "timeouts",
    ],
)
async def test_twice_the_history_takes_at_most_twice_the_work(shape):
    short, long = [await count_lines(await store_with(shape, passes)) for passes in (200, 400)]
    assert long < 2.15 * short
