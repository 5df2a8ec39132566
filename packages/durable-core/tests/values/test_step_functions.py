"""What core makes of a step function without help from the full engine."""

import asyncio
from functools import wraps
from unittest import mock

import pytest

from durable_core._steps.checks import parser_of
from durable_core._steps.wrapped import is_nested_loop
from durable_core._values.step_functions import is_async
from durable_core.errors import Misconfigured


async def charge() -> int:
    return 1


@wraps(charge)
def decorated():
    return charge()


class Gateway:
    __call__ = staticmethod(decorated)


@pytest.mark.parametrize("function", [decorated, Gateway()], ids=["function", "object"])
def test_a_plain_decorator_is_async_unless_the_caller_knows_that_it_starts_a_loop(function):
    assert is_async(function)
    assert not is_async(function, lambda wrapper: wrapper is decorated)


async def test_the_refusal_of_a_second_event_loop_is_recognized():
    call = charge()
    with pytest.raises(RuntimeError) as raised:
        asyncio.run(call)
    call.close()
    assert is_nested_loop(raised.value)
    assert not is_nested_loop(RuntimeError("declined"))


@pytest.mark.parametrize(
    "function",
    [mock.Mock(), mock.AsyncMock(), mock.AsyncMock(spec=charge), mock.create_autospec(charge)],
    ids=["plain", "async", "spec", "autospec"],
)
def test_a_mock_needs_a_result_type(function):
    with pytest.raises(Misconfigured, match=r"is a mock.*durable-flow.*returns="):
        parser_of("order/1", "charge", function, None)
    assert parser_of("order/1", "charge", function, int) is int
