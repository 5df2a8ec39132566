"""A `Worker` as an object: its arguments, its name, and the bounds of what it remembers."""

import importlib.metadata
import os
import weakref
from contextvars import Context
from datetime import timedelta
from unittest import mock

import pytest

from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_core.errors import Misconfigured
from durable_flow.runtime import Worker, start
from durable_flow.runtime.worker._failures.failure_log import FailureLog
from durable_flow.runtime.worker._loop import startup
from durable_flow.runtime.worker.supervision import is_interrupted_by_stop


async def order(run):
    pass


def test_the_cache_is_no_flag():
    with pytest.raises(TypeError, match="cache must be a WorkflowCache or None, not True"):
        Worker(MemoryDurable(), cache=True)


@pytest.mark.parametrize("functions", [[], [order, order]])
async def test_a_list_needs_functions_with_names_of_their_own(functions):
    with pytest.raises(Misconfigured, match="several with names of their own"):
        await Worker(MemoryDurable()).settle(functions)


async def test_its_repr_shows_its_state():
    store = MemoryDurable()
    worker = Worker(store, name="w1", limit=3)
    await start(store, "order/1")
    shown = [repr(worker)]
    worker.observer = lambda _: shown.append(repr(worker))
    await worker.settle([order])
    worker.drain()
    assert [*shown[:2], repr(worker)] == [
        f"<Worker w1 {state}, limit 3, on {store!r}>" for state in ("idle", "at work", "drained")
    ]


def test_its_name_has_no_version_if_the_package_is_not_installed(monkeypatch):
    monkeypatch.setattr(startup, "_version_suffix", startup._version_suffix.__wrapped__)  # uncached
    missing = importlib.metadata.PackageNotFoundError
    with mock.patch("importlib.metadata.version", side_effect=missing):
        assert Worker(MemoryDurable()).name.endswith(f":{os.getpid()}")


async def test_it_remembers_a_limited_number_of_workflows_without_a_function(monkeypatch):
    monkeypatch.setattr("durable_core.engines.postponing._MAX_POSTPONED", 2)
    store = MemoryDurable(clock=ManualClock())
    for name in "abc":
        await start(store, f"{name}/1")
    worker = Worker(store)
    await worker.settle([order])
    assert (len(worker.put_off), len(worker.unknown)) == (1, 1)


@pytest.mark.slow
async def test_the_delay_grows_beside_many_workflows_without_a_function():
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    for number in range(10_001):
        await start(store, f"unknown/{number}")
    worker = Worker(store)
    for _ in range(2):
        await worker.settle([order])
        clock.advance(timedelta(seconds=60))
    assert len(worker.put_off) == 10_001
    assert min(one.until - one.since for one in worker.put_off.values()) >= 90


async def test_it_forgets_a_workflow_without_a_function_that_has_not_come_back():
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    worker = Worker(store)
    await start(store, "unknown/1")
    await worker.settle([order])
    await store.delete("unknown/1")  # as if another worker had run it
    clock.advance(timedelta(minutes=5))
    await start(store, "unknown/2")
    await worker.settle([order])
    assert list(worker.put_off) == ["unknown/2"]


def test_a_pass_keeps_a_limited_number_of_exceptions_alive(monkeypatch):
    class Refused(Exception):
        pass

    monkeypatch.setattr("durable_flow.runtime.worker._failures.failure_log._MOST_KEPT", 2)
    failures, errors = FailureLog(None, None), []
    for error in (Refused() for _ in range(3)):
        failures.keep_bound(error, Context())
        errors.append(weakref.ref(error))
    assert [error() is not None for error in errors] == [False, True, True]


def test_outside_a_step_nothing_is_interrupted_by_a_stop():
    assert is_interrupted_by_stop(OSError()) is False
