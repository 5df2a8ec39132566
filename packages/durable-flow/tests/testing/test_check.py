"""`crash_everywhere(..., check=)` holds the application's rule against every run."""

import asyncio
import warnings
from dataclasses import dataclass
from datetime import timedelta

import pytest

from durable_conformance.testing import Ended, crash_everywhere
from durable_core import Cancelled, Failed, Finished, Retry, StepFailed
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.runtime import Again, Run

HOUR = timedelta(hours=1)
CANCELLED = Failed("to see whether it cleans up", cancelled=True)


async def do() -> None:
    pass


async def refuse() -> None:
    raise LookupError("sold out")


def refunded_unless_shipped(ended: Ended) -> None:
    is_owed = "charge" in ended.steps and "ship" not in ended.steps
    assert ("refund" in ended.steps) == is_owed, "the customer's money"


async def order(run: Run) -> str:
    await run.step("charge", do)
    try:
        await run.sleep("pack", HOUR)
        await run.step("ship", do)
    except Cancelled:
        await run.step("refund", do)
        raise
    return "shipped"


@workflow
def plain_order(run: BlockingRun) -> str:
    run.step("charge", do)
    try:
        run.sleep("pack", HOUR)
        run.step("ship", do)
    except Cancelled:
        run.step("refund", do)
        raise
    return "shipped"


async def all_ends(body, *answers, **options) -> set[Ended]:
    ends = set()
    await crash_everywhere(body, *answers, check=ends.add, **options)
    return ends


@pytest.mark.parametrize("body", [order, plain_order])
async def test_it_gets_the_steps_and_the_result_of_each_run(body):
    """RUN-SETTLE-CHECK: also the steps from before the crash."""
    assert await all_ends(body) == {
        Ended(("charge", "ship"), Finished("shipped")),
        Ended((), CANCELLED),
        Ended(("charge", "refund"), CANCELLED),
    }


async def test_a_run_that_breaks_the_rule_is_named():
    """RUN-SETTLE-CHECK"""

    async def careless(run: Run) -> None:
        await run.step("charge", do)
        await run.sleep("pack", HOUR)
        await run.step("ship", do)

    await crash_everywhere(careless)
    said = r"cancelled just after 'charge'.*steps=\('charge',\).*the customer's money"
    with pytest.raises(AssertionError, match=said) as raised:
        await crash_everywhere(careless, check=refunded_unless_shipped)
    assert str(raised.value).count("\n- ") == 1


async def never(ended: Ended) -> bool:
    return False


@pytest.mark.parametrize("check", [lambda ended: False, never])
async def test_a_check_may_return_false_and_may_be_async(check):
    with pytest.raises(AssertionError, match="it returned False"):
        await crash_everywhere(order, check=check)


async def test_a_check_that_raises_another_error_is_told_the_run():
    with pytest.raises(ValueError) as raised:
        await crash_everywhere(order, check=lambda ended: ended.steps.index("charge") == 0)
    assert "cancelled just after 'input'" in raised.value.__notes__[0]


async def test_a_check_that_is_no_function_is_refused():
    with pytest.raises(TypeError, match="check= takes a function"):
        await crash_everywhere(order, check=True)


async def test_it_cancels_while_a_step_runs():
    """RUN-SETTLE-CHECK: and before its retry, but not in a test without a check."""
    calls = []

    async def note(what: str) -> None:
        calls.append(what)

    async def trip(run: Run) -> None:
        try:
            await run.step("flight", do)
            await run.sleep("end", HOUR)
        except Cancelled:
            await run.step("undo", note, "undo")
            raise

    await crash_everywhere(trip)
    without_check = len(calls)
    calls.clear()
    await crash_everywhere(trip, check=lambda ended: None)
    assert (without_check, len(calls)) == (3, 5)


@pytest.mark.slow
@pytest.mark.parametrize("options", [{"retry": Retry(attempts=3)}, {}])
async def test_it_cancels_while_a_step_waits_for_its_retry(options):
    """RUN-SETTLE-CHECK: its own retry or the worker's. Only then the second ends without it."""

    async def trip(run: Run) -> None:
        flight = run.step("flight", do, **options)
        results = await asyncio.gather(flight, run.step("hotel", do), return_exceptions=True)
        for result in results:
            if isinstance(result, BaseException):
                raise result

    assert Ended(("hotel",), CANCELLED) in await all_ends(trip)


async def test_a_failed_step_has_no_effect_and_a_failed_workflow_is_checked_too():
    async def body(run: Run) -> None:
        await run.step("charge", do)
        await run.step("ship", refuse, failures=(LookupError,))

    ends = set()
    with pytest.raises(StepFailed):
        await crash_everywhere(body, check=ends.add)
    failed = [end for end in ends if not end.result.cancelled]
    assert [end.steps for end in failed] == [("charge",)]
    assert "sold out" in failed[0].result.reason


async def test_the_paths_of_outages_are_checked():
    async def body(run: Run) -> None:
        try:
            await run.step("ship", do)
        except ConnectionError:
            await run.step("sorry", do)

    assert Ended(("sorry",), Finished(None)) in await all_ends(body, raise_once=True)


async def test_a_child_counts_once_it_has_finished():
    async def body(run: Run) -> None:
        await run.child("pack", "pack/1", returns=int)
        with pytest.raises(StepFailed):
            await run.child("ship", "ship/1", returns=int)

    ends = await all_ends(body, {"pack": 1, "ship": Failed("no van")})
    assert {end.steps for end in ends} == {(), ("pack",)}


@dataclass(frozen=True)
class Receipt:
    cents: int


async def test_the_result_has_the_declared_type_and_transactions_count():
    async def body(run: Run) -> Receipt:
        return Receipt(await run.transact("book", lambda data: 5, int))

    assert Ended(("book",), Finished(Receipt(5))) in await all_ends(body)


async def overlooking(run: Run) -> str:
    calls = [run.step(item, do) for item in ("flight", "hotel")]
    results = await asyncio.gather(*calls, return_exceptions=True)
    if any(isinstance(result, Exception) for result in results):
        return "not booked"
    await run.step("tickets", do)
    return "booked"


@pytest.mark.parametrize("action", ["always", "error"])
async def test_it_warns_once_of_a_cancelled_that_gather_has_hidden_and_passes(action):
    with warnings.catch_warnings(record=True) as caught:
        warnings.simplefilter(action)
        assert (await crash_everywhere(overlooking)).value == "booked"
    (warning,) = caught
    for part in ("'tickets'", "test_check.py:", "return_exceptions", "except Cancelled"):
        assert part in str(warning.message)


@pytest.mark.parametrize(("page", "expected"), [(0, Again(1)), (2, timedelta(hours=2))])
async def test_a_workflow_may_return_again_or_its_declared_result(page, expected):
    @workflow
    async def export(run: Run, page: int) -> Again[int] | timedelta:
        await run.step("write", do)
        return Again(page + 1) if page < 2 else page * HOUR

    def check(ended: Ended) -> bool:
        return ended.result in (Finished(expected), CANCELLED)

    survived = await crash_everywhere(export, value=page, check=check)
    assert survived.value == expected
