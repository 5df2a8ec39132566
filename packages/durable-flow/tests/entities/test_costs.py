"""What a message costs, in Python calls of the engine."""

import asyncio
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
from counting import is_in_heartbeat
from entity_bench import DAY, Bench

import durable_conformance
import durable_core
import durable_flow
from durable_flow import entity
from durable_flow.runtime import Run, start

ENGINE = tuple(str(Path(package.__file__).parent) for package in (durable_core, durable_flow))
# The calls of the memory store are left out: it does in Python what a server does by itself.
STORE = str(Path(durable_conformance.__file__).parent)
MEASURED = 32  # messages, which are two iterations of a line


def is_in(folders, frame):
    return frame.f_code.co_filename.startswith(folders)


@contextmanager
def counting(calls):
    def note(frame, event, _):
        is_of_engine = event == "call" and is_in(ENGINE, frame) and not is_in(STORE, frame.f_back)
        if is_of_engine and not is_in_heartbeat(frame):
            calls.append(frame.f_code.co_qualname)

    profile = sys.getprofile()
    sys.setprofile(note)
    try:
        yield
    finally:
        sys.setprofile(profile)


async def calls_behind(backlog):
    """Counts the calls for some messages that have so many behind them, once a worker is warm."""
    calls, marks = [], {}

    @entity
    async def counter(run: Run, number: int, state: dict[str, int]) -> None:
        marks.setdefault(number, len(calls))
        state["last"] = number
        if number == 2 * MEASURED:
            await run.sleep("enough", DAY)

    bench = Bench(counter)
    for number in range(2 * MEASURED + backlog):
        await counter.send(bench.store, 1, number, once=number)
    with counting(calls):
        await bench.work()
    return marks[2 * MEASURED] - marks[MEASURED]


@pytest.mark.slow
async def test_a_message_makes_as_many_calls_behind_any_backlog():
    assert await calls_behind(900) < 1.03 * await calls_behind(250)


async def test_a_key_falls_idle_without_another_pass():
    """Its line is taken to start the request, and once more for the report."""

    @entity
    async def counter(run: Run, number: int, state: dict[str, int]) -> None:
        state["last"] = number

    bench = Bench(counter)
    taken, begin = [], bench.store.begin

    async def begin_counted(*arguments, **options):
        turns = await begin(*arguments, **options)
        taken.extend(turn.holder.workflow for turn in turns)
        return turns

    bench.store.begin = begin_counted
    await counter.send(bench.store, 1, 7, once=7)
    await bench.worker().settle([counter])
    assert taken == ["counter/1", "counter/1/7", "counter/1"]
    assert set(await bench.store.checkpointer.load("counter/1")) == {"life:start", "input", "life:"}


async def test_parallel_asks_do_not_read_the_records_of_all_others(monkeypatch):
    count, loaded = 40, []

    @entity
    async def stock(run: Run, amount: int, state: dict[str, int]) -> int:
        return amount

    async def reserve(run):
        await asyncio.gather(*(run.ask(f"item {one}", stock, one, 1) for one in range(count)))

    bench = Bench(reserve)  # nothing answers
    load = bench.store.checkpointer.load

    async def counted(workflow, /, *, skip=0):
        records = await load(workflow, skip=skip)
        await asyncio.sleep(0)  # as a server takes its time
        loaded.append(len(records) if workflow == "reserve/1" else 0)
        return records

    await start(bench.store, "reserve/1")
    monkeypatch.setattr(bench.store.checkpointer, "load", counted)
    await bench.work()
    assert count < sum(loaded) <= 3 * len(await load("reserve/1"))
