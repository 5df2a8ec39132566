"""Calls with wrong arguments are refused before anything is written."""

import asyncio

import pytest

from durable_core.errors import Misconfigured
from durable_flow.runtime.execution import call_in_loop, step_executor


async def ship() -> None:
    pass


@pytest.mark.parametrize(
    ("call", "advice"),
    [
        (lambda run: run.step(ship, "order"), "the first argument of a step is its name"),
        (lambda run: run.step("ship", asyncio.Future()), "a function that is already called"),
        (lambda run: run.child("ship", ship, 1), r"write run.child\('ship', id, input"),
        (lambda run: run.child("ship", "ship/1"), r"write run.child\('ship', id, input"),
        (lambda run: run.children("ship", ship, [1]), r"write run.children\('ship', name"),
        (lambda run: run.children("ship", "ship", [1]), r"write run.children\('ship', name"),
        (lambda run: run.children("ship", "ship", {1}, returns=int), r"children\(.* given a set"),
        (lambda run: run.reply("hello", 1), r"takes an entry that run.receive\(\) has returned"),
    ],
)
async def test_a_wrong_call_says_what_to_write(probe, call, advice):
    async def order(run):
        await call(run)

    with pytest.raises(Misconfigured, match=advice):
        await probe.advance(order)
    assert await probe.keys() == []


async def test_cancellable_has_to_be_a_bool(probe):
    with pytest.raises(TypeError, match="cancellable='no': write True"):
        await probe.advance(lambda run: run.step("ship", ship, cancellable="no"))


async def test_a_function_that_takes_its_input_is_told_to_take_the_decorator(probe):
    """RUN-BODY: also without a worker, which would refuse it at startup."""

    async def order(run, number):
        pass

    with pytest.raises(Misconfigured, match="takes more than the run"):
        await probe.advance(order)


async def test_an_error_before_the_first_call_is_not_blamed_on_the_kind_of_function(probe):
    """RUN-BODY"""
    with pytest.raises(KeyError, match="order"):
        await probe.advance(lambda run: {}["order"](run))


def test_a_step_executor_has_to_be_an_executor():
    with pytest.raises(Misconfigured, match="Executor, not int"), step_executor(8):
        pass


def test_a_decorator_s_own_runtime_error_gets_no_advice_about_loops():
    """RUN-STEP-WRAPPED"""

    def logged():
        raise RuntimeError("no logger")

    with pytest.raises(RuntimeError, match=r"^no logger$"):
        call_in_loop(logged)
