"""A test replaces the function of a step with `mock.patch`."""

import sys
import time
from dataclasses import dataclass
from decimal import Decimal
from functools import partial
from unittest import mock

import pytest

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import StepFailed
from durable_flow.runtime import Worker, in_thread, result, start
from durable_flow.runtime.execution.transactional import TransactionalStep

HERE = sys.modules[__name__]


@dataclass
class Receipt:
    total: Decimal


def plain(account: int) -> Receipt:
    raise AssertionError


async def awaited(account: int) -> Receipt:
    raise AssertionError


async def quoted(account: "int") -> "Receipt":
    raise AssertionError


class Gateway:
    async def charge(self, account: int) -> Receipt:
        raise AssertionError


class Committed(TransactionalStep):
    def __call__(self, account):
        raise AssertionError


committed = Committed(plain)

PAID = Receipt(Decimal("1.50"))
FUNCTIONS = pytest.mark.parametrize("name", ["plain", "awaited", "quoted", "committed"])
SPECS = pytest.mark.parametrize("spec", [{}, {"autospec": True}, {"spec": True}], ids=str)


async def passes_of(call):
    """Returns what a call gave on the first pass and on a replay, and how the workflow ended."""
    store, seen = MemoryDurable(), []

    async def body(run):
        seen.append(await call(run))
        await run.awaiting("never", bool)

    await start(store, "w")
    for _ in range(2):
        await store.scheduler.make_due("w")
        await Worker(store, cache=None).settle(body)
    return seen, await result(store, "w")


@FUNCTIONS
@SPECS
async def test_the_mock_is_called_once_and_its_result_keeps_its_type(name, spec, caplog):
    """RUN-VALUE-MOCK: on every pass."""
    with mock.patch.object(HERE, name, return_value=PAID, **spec) as fake:
        got = await passes_of(lambda run: run.step("charge", getattr(HERE, name), 7))
    assert got == ([PAID, PAID], None)
    fake.assert_called_once_with(7)
    assert not caplog.records


@FUNCTIONS
@SPECS
async def test_a_mock_without_a_return_value_returns_none(name, spec):
    """RUN-VALUE-MOCK: its default is another mock, which cannot be stored."""
    with mock.patch.object(HERE, name, **spec):
        got = await passes_of(lambda run: run.step("charge", getattr(HERE, name), 7))
    assert got == ([None, None], None)


@SPECS
async def test_a_crash_test_takes_mocked_steps(spec):
    async def body(run) -> list[Receipt]:
        return [
            await run.step("plain", plain, 1),
            await run.step("awaited", awaited, 2),
            await run.step("committed", committed, 3),
        ]

    with (
        mock.patch.object(HERE, "plain", return_value=PAID, **spec) as first,
        mock.patch.object(HERE, "awaited", return_value=PAID, **spec) as second,
        mock.patch.object(HERE, "committed", return_value=PAID, **spec) as third,
    ):
        assert (await crash_everywhere(body)).value == [PAID] * 3
    assert [first.call_count, second.call_count, third.call_count] == [1, 1, 1]


@SPECS
async def test_a_crash_test_finds_a_mock_that_is_called_outside_a_step(spec):
    gateway = mock.MagicMock()

    async def body(run):
        await awaited(2)
        gateway.cards.charge(3)
        await run.now("then")

    with (
        mock.patch.object(HERE, "awaited", **spec),
        pytest.raises(AssertionError, match=r"changed awaited, gateway\.cards\.charge outside"),
    ):
        await crash_everywhere(body)


async def test_each_result_of_a_side_effect_keeps_its_type():
    results = [PAID, (1, 2), [Receipt(Decimal(2))], "text"]
    fake = mock.AsyncMock(side_effect=results)
    seen, _ = await passes_of(lambda run: run.each("charge", fake, range(4), at_once=1))
    assert seen == [results, results]


@pytest.mark.parametrize("wrap", [partial, in_thread])
@pytest.mark.parametrize("spec", [{}, {"autospec": True}], ids=str)
async def test_a_mock_may_be_wrapped(wrap, spec):
    with mock.patch.object(HERE, "plain", return_value=PAID, **spec):
        seen, _ = await passes_of(lambda run: run.step("charge", wrap(plain), 7))
    assert seen == [PAID, PAID]


@SPECS
async def test_a_method_may_be_mocked(spec):
    with mock.patch.object(Gateway, "charge", return_value=PAID, **spec):
        seen, _ = await passes_of(lambda run: run.step("charge", Gateway().charge, 7))
    assert seen == [PAID, PAID]


async def test_an_argument_that_is_a_mock_is_not_taken_for_a_parser():
    fake, gateway = mock.Mock(return_value="paid"), mock.Mock()
    seen, _ = await passes_of(lambda run: run.step("charge", fake, gateway))
    assert seen == ["paid", "paid"]
    fake.assert_called_once_with(gateway)


async def test_a_mock_raises_a_recorded_failure():
    fake = mock.Mock(side_effect=KeyError)

    async def call(run):
        with pytest.raises(StepFailed) as failed:
            await run.step("charge", fake, failures=(KeyError,))
        return failed.value.kind

    assert await passes_of(call) == (["KeyError", "KeyError"], None)
    fake.assert_called_once()


async def test_a_spec_holds_the_mock_to_the_declared_type():
    with mock.patch.object(HERE, "plain", autospec=True, side_effect=[{"total": "1.50"}, 5]):
        seen, _ = await passes_of(lambda run: run.step("charge", plain, 7))
        _, ended = await passes_of(lambda run: run.step("charge", plain, 7))
    assert seen == [PAID, PAID]
    assert "NotParsed" in ended.reason


async def test_a_mock_with_attributes_is_no_result():
    fake = mock.Mock(return_value=mock.Mock(total=5))
    _, ended = await passes_of(lambda run: run.step("charge", fake))
    assert "is of type unittest.mock.Mock" in ended.reason


async def test_returns_none_gets_a_message_that_says_what_to_write():
    def notify():
        pass

    _, ended = await passes_of(lambda run: run.step("notify", notify, returns=None))
    assert "`-> None`" in ended.reason
    assert "`returns=type(None)`" in ended.reason
    got = await passes_of(lambda run: run.step("notify", notify, returns=type(None)))
    assert got == ([None, None], None)


async def test_a_builtin_is_named_and_needs_returns():
    _, ended = await passes_of(lambda run: run.step("nap", time.sleep, 0, returns=None))
    assert "sleep does not say what it returns: name the type" in ended.reason
