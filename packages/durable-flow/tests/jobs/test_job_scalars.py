"""Scalars skip the parsers, unless a parser would convert or refuse them."""

import asyncio

import pytest

from durable_core import Finished


def outcome(bench, job, stored_input):
    """Returns how a job ends that another version has started with this input."""
    store = bench.store()
    asyncio.run(store.arrive(job.workflow.id(1), "input", stored_input))
    bench.settle(job)
    return asyncio.run(store.result(job.workflow.id(1)))


@pytest.mark.parametrize("given", [{"number": True}, {"number": "7"}, {"number": 7, "b": 1}, {}])
def test_an_argument_that_does_not_fit_never_reaches_the_function(bench, given):
    calls = []

    @bench.declare
    async def count(number: int) -> None:
        calls.append(number)

    assert not isinstance(outcome(bench, count, given), Finished)
    assert calls == []


def test_an_int_for_a_float_is_converted(bench):
    @bench.declare
    async def kind(number: float) -> str:
        return type(number).__name__

    assert outcome(bench, kind, {"number": 7}) == Finished("float")


@pytest.mark.parametrize("value", [None, True, "7"])
def test_a_result_of_another_type_is_not_stored(bench, caplog, value):
    @bench.declare
    async def count() -> int:
        return value

    outcome(bench, count, {})
    assert "its return value is not stored" in caplog.text


@pytest.mark.parametrize("value", [0, -7, 2**53, 10**40])
def test_an_int_comes_back_whatever_its_size(bench, value):
    @bench.declare
    async def echo(number: int) -> int:
        return number

    assert outcome(bench, echo, {"number": value}) == Finished(value)
