"""The fixture `engine`, which runs a test once on each engine, and a store with a manual clock."""

import pytest

import durable_core
import durable_flow.runtime
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable


@pytest.fixture(params=[durable_core, durable_flow.runtime], ids=["core", "flow"])
def engine(request):
    return request.param


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
def store(clock):
    return MemoryDurable(clock=clock)
