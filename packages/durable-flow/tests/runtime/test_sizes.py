"""Size limits, and an `each` with many items."""

import asyncio
import itertools
import subprocess
import sys
from dataclasses import dataclass
from datetime import timedelta

import pytest

import durable_core
import durable_flow.runtime
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core import (
    Cancelled,
    Failed,
    Finished,
    Retry,
    SizeLimits,
    StepFailed,
    TooLarge,
    set_limits,
)
from durable_core.backend import sizes
from durable_core.codec import Coding, JsonCodec
from durable_core.engines.stores import thresholds
from durable_flow.runtime import Again, Worker, answer, cancel, result, revive, send, signal, start
from probe import Effect

DAY = timedelta(days=1)


def limited(**limits):
    store = MemoryDurable()
    set_limits(store, SizeLimits(**limits))
    return store


async def ended(store, body):
    await start(store, "w/1")
    await Worker(store).settle(body)
    return await result(store, "w/1")


async def same(number) -> int:
    return number


async def test_a_value_past_the_limit_is_refused_with_both_numbers(tmp_path):
    """RUN-SIZE: `open` takes the limits, and bytes count, not characters."""
    url = f"sqlite:///{tmp_path}/shop.db"
    async with durable_core.open(url, limits=SizeLimits(value=1_000)) as store:
        await start(store, "w/1", "x" * 998)
        with pytest.raises(
            TooLarge, match=r"'input' of workflow 'w/2'.*1,002.*1,000.*a reference to it"
        ):
            await start(store, "w/2", "é" * 500)
        assert await store.checkpointer.load("w/2") == {}
        set_limits(store, SizeLimits(value=10))
        assert await store.checkpointer.load("w/1") == {"input": "x" * 998}


@dataclass
class Pages:
    texts: list[str]


@pytest.mark.parametrize("wrap", [list, Pages, lambda texts: {"a": [texts] * 1_000}])
def test_a_value_that_repeats_a_part_is_refused_before_it_is_encoded(wrap):
    with pytest.raises(TooLarge, match="at least"):
        Coding(None, str).encode("w", "k", wrap(["x" * 1_000_000] * 300))


@pytest.mark.parametrize("value", ["", 0, [], {}, [[], {}], {"a": {"b": [1, "c", None]}}, ["é"]])
def test_the_estimate_is_never_above_the_size(value):
    assert thresholds.least_size(value) <= len(JsonCodec().encode(value))


def test_no_limit_raises_what_the_server_holds():
    coding = Coding(None, str)
    coding.capacity = 100
    with pytest.raises(TooLarge, match="202 bytes, and the server holds 100"):
        coding.encode("w", "life:order:1", "x" * 200)


async def test_a_step_whose_result_is_too_large_never_runs_again():
    """RUN-SIZE-STEP: neither by its retry, nor on the next pass of a body that goes on."""
    store, effect = limited(value=20), Effect("x" * 100)

    async def body(run):
        try:
            await run.step("large", effect, retry=Retry(first=timedelta(microseconds=1)))
        except StepFailed as failed:
            await run.awaiting("go", bool)
            return failed.kind

    assert await ended(store, body) is None
    await answer(store, "w/1", "go", True)
    assert await ended(store, body) == Finished("TooLarge")
    assert effect.runs == 1


async def test_a_step_whose_result_is_too_large_does_not_run_again_at_a_revival():
    """RUN-SIZE-STEP: the workflow has not caught the failure, so nothing else records it."""
    store, effect = limited(value=20), Effect("x" * 100)

    async def body(run):
        await run.step("large", effect)

    for _ in range(2):
        assert "TooLarge" in (await ended(store, body)).reason
        assert await revive(store, "w/1")
    assert effect.runs == 1


async def test_a_step_that_publishes_too_much_is_a_recorded_failure():
    store = limited(value=20)
    failed = await ended(store, lambda run: run.tell("large", "x" * 100))
    assert "102 bytes, and the limit is 20" in failed.reason
    assert "fork the workflow before this step" in failed.reason
    assert "failed:large" in await store.checkpointer.load("w/1")


async def test_endless_children_are_refused():
    failed = await ended(
        limited(items=5), lambda run: run.children("page", "w", itertools.count(), returns=int)
    )
    assert "at least 6 items" in failed.reason


async def test_an_outcome_that_is_too_large_fails_at_once():
    async def body(run):
        return "x" * 100

    failed = await ended(limited(value=20), body)
    assert "the result of workflow 'w/1'" in failed.reason


@pytest.mark.parametrize(("items", "count"), [(range(9), "9"), (itertools.count(), "at least 6")])
async def test_too_many_items_are_refused_before_any_step(items, count):
    effect = Effect(1)
    failed = await ended(limited(items=5), lambda run: run.each("page", effect, items))
    assert f"it has {count} items, and the limit is 5" in failed.reason
    assert effect.runs == 0


async def test_an_each_that_has_begun_goes_on_under_a_lower_limit():
    store = MemoryDurable()

    async def body(run):
        return [await run.each("page", same, iter(range(3))), await run.awaiting("go", bool)]

    await ended(store, body)
    set_limits(store, SizeLimits(items=1))
    await answer(store, "w/1", "go", True)
    assert await ended(store, body) == Finished([[0, 1, 2], True])


async def test_the_largest_number_is_no_limit():
    store = limited(value=sys.maxsize, items=sys.maxsize, records=sys.maxsize)
    assert await ended(store, lambda run: run.each("page", same, range(2))) == Finished([0, 1])


async def test_a_history_at_its_limit_begins_no_step():
    effect = Effect(1)

    async def body(run):
        for number in range(9):
            await run.step(f"step {number}", effect)

    failed = await ended(limited(records=4), body)
    assert "'step 3' of workflow 'w/1'" in failed.reason
    assert effect.runs == 3


async def test_unread_messages_and_signals_do_not_count_as_records():
    """RUN-SIZE"""
    store = limited(records=10)

    async def body(run):
        total = await run.input(int)
        for message in await run.pending("next", int, after=None, limit=3):
            total += await run.step(f"add {message.key}", same, message.value, returns=int)
        return total if total == 30 else Again(total)

    await start(store, "w/1", 0)
    for number in range(30):
        await send(store, "w/1", 1)
        await signal(store, "w/1", "later", number, once=f"signal {number}")
    await Worker(store).settle(body)
    assert await result(store, "w/1") == Finished(30)


async def test_messages_that_were_read_count_as_records():
    store = limited(records=10)

    async def body(run):
        await run.receive("all", int, after=None)
        await run.step("next", same, 1, returns=int)

    await start(store, "w/1")
    for number in range(10):
        await send(store, "w/1", number)
    await Worker(store).settle(body)
    assert "'next' of workflow 'w/1'" in (await result(store, "w/1")).reason


async def test_a_full_inbox_takes_messages_again_once_they_are_read():
    store = limited(messages=2)

    async def body(run):
        await run.receive("read", int, after=None, limit=1)
        await run.awaiting("go", bool)

    await start(store, "w/1")
    for number in range(2):
        await send(store, "w/1", number)
    with pytest.raises(TooLarge, match=r"a message of .*2 unread messages, and the limit is 2"):
        await send(store, "w/1", 2)
    await ended(store, body)
    await send(store, "w/1", 2)


async def test_large_things_get_one_warning_each(monkeypatch, caplog):
    """RUN-SIZE: and are accepted."""
    for name, number in ("LARGE_VALUE", 50), ("LONG_HISTORY", 5), ("FULL_INBOX", 3):
        monkeypatch.setattr(thresholds, name, number)
    store = MemoryDurable()
    await start(store, "w/1")
    for number in range(4):
        await send(store, "w/1", number)
    assert isinstance(
        await ended(store, lambda run: run.each("a", Effect("x" * 60), range(4))), Finished
    )
    for remedy in sizes.VALUE_REMEDY, thresholds.HISTORY_REMEDY, thresholds.INBOX_REMEDY:
        assert caplog.text.count(remedy) == 1


@pytest.mark.parametrize(("key", "name"), [("outcome:", "the result"), ("inbox:1", "a message")])
def test_a_warning_names_no_reserved_key(monkeypatch, caplog, key, name):
    monkeypatch.setattr(thresholds, "LARGE_VALUE", 50)
    Coding(None, str).encode("w/1", key, "x" * 60)
    assert f"w/1: {name} has 62 bytes" in caplog.text


async def test_serve_says_where_the_limit_of_a_worker_belongs(tmp_path):
    with pytest.raises(TypeError, match=r"Worker\(store, limit=\.\.\.\)"):
        async with durable_flow.runtime.serve(f"sqlite:///{tmp_path}/w.db", same, limit=5):
            pass


@pytest.mark.parametrize("limits", [{"value": 0}, {"items": None}, {"records": "9"}])
def test_a_limit_is_a_positive_number(limits):
    with pytest.raises((TypeError, ValueError), match="the limit for"):
        SizeLimits(**limits)


# Many items


@pytest.fixture
def narrow(tune):
    tune(tasks_of_each=4)


async def test_only_some_items_have_a_task(narrow):
    """RUN-EACH-LAZY: and `at_once` of them run."""
    tasks, running, most = [], set(), []

    async def count(number) -> int:
        running.add(number)
        tasks.append(len(asyncio.all_tasks()))
        await asyncio.sleep(0)
        most.append(len(running))
        running.remove(number)
        return number

    done = await ended(MemoryDurable(), lambda run: run.each("a", count, range(60), at_once=3))
    assert done == Finished(list(range(60)))
    assert max(tasks) < 30
    assert max(most) == 3


@pytest.mark.parametrize("at_once", [9 / 2, float("inf")])
async def test_at_once_may_be_a_float(narrow, at_once):
    def body(run):
        return run.each("page", same, range(12), at_once=at_once)

    assert await ended(MemoryDurable(), body) == Finished(list(range(12)))


async def test_items_that_wait_for_a_retry_hold_up_no_others(narrow):
    """RUN-EACH-LAZY: also if they are more than have a task otherwise."""
    clock, calls = ManualClock(), []
    store = MemoryDurable(clock=clock)

    async def flaky(number) -> int:
        calls.append(number)
        if number < 10 and calls.count(number) == 1:
            raise ConnectionError
        return number

    def body(run):
        return run.each("a", flaky, range(20), at_once=1, retry=Retry(first=timedelta(minutes=1)))

    assert await ended(store, body) is None
    assert calls == list(range(20))
    clock.advance(2 * DAY)
    assert await ended(store, body) == Finished(list(range(20)))
    assert len(calls) == 30


async def test_a_cancelled_workflow_begins_no_further_item(narrow):
    store, effect, told = MemoryDurable(), Effect(1), []

    async def body(run):
        try:
            await run.each("a", effect, range(20), at_once=1)
        except Cancelled as cancelled:
            told.append(cancelled.key)
            raise

    await start(store, "w/1")
    await cancel(store, "w/1", "stop")
    assert await ended(store, body) == Failed("stop", cancelled=True)
    assert (effect.runs, told) == (0, ["a 0"])


async def test_an_each_that_loses_a_race_begins_no_further_item(narrow):
    reached, calls = asyncio.Event(), []

    async def stuck(number) -> None:
        calls.append(number)
        if number == 7:
            reached.set()
            await asyncio.Event().wait()

    async def body(run):
        loser = asyncio.create_task(run.each("a", stuck, range(20), at_once=1))
        await run.step("winner", reached.wait, returns=bool)
        loser.cancel()
        await asyncio.wait([loser])
        return loser.cancelled()

    assert await ended(MemoryDurable(), body) == Finished(True)
    assert calls == list(range(8))


CAPPED = """
import asyncio, itertools, resource, sys, time
from datetime import timedelta
from pathlib import Path
from durable_core import Finished, open
from durable_flow.runtime import Worker, answer, result, start

resource.setrlimit(resource.RLIMIT_AS, (1_500_000_000,) * 2)
resource.setrlimit(resource.RLIMIT_CPU, (int(sys.argv[3]),) * 2)
runs = 0

async def large(kind) -> object:
    global runs
    runs += 1
    return "x" * 300_000_000 if kind == "text" else ["x" * 1_000_000] * 100_000

async def same(number: int) -> int:
    return number

async def body(run):
    kind = await run.input(str)
    if kind in ("text", "repeated"):
        await run.step("large", large, kind)
    items = range(int(kind)) if kind.isdigit() else itertools.count()
    total = sum(await run.each("item", same, items))
    await run.awaiting("go", bool)
    return total

def peak_kilobytes():
    # `ru_maxrss` would begin at the peak of the process that has started this one.
    return int(Path("/proc/self/status").read_text().split("VmHWM:")[1].split()[0])

async def main():
    async with open(sys.argv[1]) as store:
        before = peak_kilobytes()
        await start(store, "w/1", sys.argv[2])
        await Worker(store).settle({"w": body})
        if await result(store, "w/1") is None:
            await answer(store, "w/1", "go", True)
            await Worker(store).settle({"w": body})
        grown = peak_kilobytes() - before
        print(runs, grown // 1000, await result(store, "w/1"))

asyncio.run(main())
"""


def capped(folder, kind, seconds):
    command = [sys.executable, "-c", CAPPED, f"sqlite:///{folder}/capped.db", kind, str(seconds)]
    runs, megabytes, outcome = subprocess.check_output(command, text=True).split(" ", 2)
    return int(runs), int(megabytes), outcome


on_linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux enforces RLIMIT_AS")


@on_linux
@pytest.mark.slow
@pytest.mark.parametrize(("kind", "runs"), [("text", 1), ("repeated", 1), ("endless", 0)])
def test_the_default_limits_refuse_under_a_cap_on_memory_and_time(tmp_path, kind, runs):
    found, _, outcome = capped(tmp_path, kind, seconds=10)
    assert found == runs
    assert "and the limit is" in outcome


@on_linux
@pytest.mark.slow
def test_twenty_thousand_items_stay_under_a_kilobyte_each(tmp_path):
    _, megabytes, outcome = capped(tmp_path, "20000", seconds=200)
    assert outcome.startswith("Finished(value=199990000)")
    assert megabytes < 20 + 5  # ten items take five, too
