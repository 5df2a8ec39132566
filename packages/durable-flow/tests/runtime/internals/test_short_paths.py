"""A workflow pays only for what it uses.

The tests count the Python frames of the runtime that are entered or resumed, which neither load nor
the version of Python changes much. Each bound leaves room above the count.
"""

import inspect
import sys
from collections import Counter
from functools import partial

import pytest
from counting import FOLDERS, is_in_heartbeat

from durable_conformance.clock import ManualClock
from durable_conformance.memory import Memory, MemoryDurable
from durable_core import Finished, Retry
from durable_core._values.step_functions import is_async
from durable_flow.runtime import Worker, result, start
from durable_flow.runtime._engine import interception, versions
from durable_flow.runtime._engine.cancellation import relay, shields
from durable_flow.runtime._engine.children import children
from durable_flow.runtime._engine.failures import unread
from durable_flow.runtime._engine.records import step_events
from durable_flow.runtime._engine.steps import cancellable, late, steps
from durable_flow.runtime._engine.waits import side_waits
from durable_flow.runtime._steps import transactions


async def fetch() -> int:
    return 1


def compute() -> int:
    return 1


async def calls_of(steps, effect=fetch, **options):
    """Counts the calls of a worker that runs one workflow of so many steps, by module."""
    calls = Counter()

    async def body(run):
        return sum([await run.step(f"step {number}", effect, **options) for number in range(steps)])

    def note(frame, event, _):
        path = frame.f_code.co_filename
        if event == "call" and path.startswith(FOLDERS) and not is_in_heartbeat(frame):
            calls[frame.f_globals["__name__"]] += 1

    store = MemoryDurable(memory=Memory(ManualClock()))
    worker = Worker(store)
    await start(store, "w/first")  # for imports, and for what is cached per function and type
    await worker.settle(body)
    await start(store, "w/counted")
    profile = sys.getprofile()
    sys.setprofile(note)
    try:
        await worker.settle(body)
    finally:
        sys.setprofile(profile)
    assert await result(store, "w/counted") == Finished(steps)
    return calls


async def calls_per_step(effect=fetch, **options):
    few = await calls_of(10, effect, **options)
    many = await calls_of(30, effect, **options)
    return (many.total() - few.total()) / 20


async def test_a_workflow_of_one_step_takes_few_calls():
    assert 0 < (await calls_of(1)).total() < 750


@pytest.mark.parametrize(
    ("effect", "most"), [(fetch, 150), (compute, 190)], ids=["async def", "def"]
)
@pytest.mark.parametrize("options", [{}, {"retry": Retry(attempts=3)}], ids=["plain", "retry"])
async def test_one_more_step_takes_few_calls(effect, most, options):
    assert 0 < await calls_per_step(effect, **options) < most


async def test_a_plain_workflow_runs_nothing_of_the_features_that_it_does_not_use():
    calls = await calls_of(3, retry=Retry(attempts=3))
    assert steps.__name__ in calls
    for feature in (cancellable, children, interception, step_events, transactions, versions):
        assert feature.__name__ not in calls


@pytest.mark.parametrize("options", [{}, {"cancellable": True}], ids=["step", "as a job"])
async def test_a_plain_pass_builds_no_part_that_few_workflows_need(options):
    calls = await calls_of(3, **options)
    assert steps.__name__ in calls
    for part in (late, relay, shields, side_waits, unread):
        assert part.__name__ not in calls


def test_a_def_that_is_marked_as_async_does_not_count_as_plain():
    def returns_coroutine():
        return fetch()

    assert not is_async(returns_coroutine)
    inspect.markcoroutinefunction(returns_coroutine)
    assert is_async(returns_coroutine)
    assert is_async(partial(returns_coroutine))
