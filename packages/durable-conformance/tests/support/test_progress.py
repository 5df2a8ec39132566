"""The kit judges progress and not speed, so a slow store or a busy machine fails no case."""

import asyncio
import time
from datetime import timedelta

import pytest

from durable_conformance._runner.engine import Session
from durable_conformance._store_clauses import clause
from durable_conformance._suite._common import for_each
from durable_conformance._support import progress
from durable_conformance._support.case import Case
from durable_conformance._support.context import NOW
from durable_conformance._support.expect import answers, holds
from mutants.harness import LabHarness

PATIENCE = 1.2  # seconds; a call gets a sixth of it

pytestmark = pytest.mark.slow


class Impatient(LabHarness):
    patience = timedelta(seconds=PATIENCE)
    window = timedelta(milliseconds=10)


def run(body, *, short=False, harness=Impatient):
    case = Case(clause("CKP-LOAD-EMPTY"), body, frozenset(), None, True, short, "")
    with Session(harness()) as session:
        return session.run(case)


async def block(seconds):
    time.sleep(seconds)  # noqa: ASYNC251 - as a store does that never yields


@pytest.mark.parametrize("call", [block, asyncio.sleep])
def test_a_case_may_outlast_the_patience_while_its_calls_return(call):
    async def many_calls(bench):
        for _ in range(40):
            await call(PATIENCE / 20)
            assert bench.checkpointer

    assert run(many_calls).verdict == "held"


@pytest.mark.parametrize("call", [block, asyncio.sleep])
def test_a_call_with_a_longer_limit_may_outlast_the_patience(call):
    runs = []

    async def one_large_call(bench):
        runs.append(bench)
        await answers(call(PATIENCE * 1.5), "a call", times=30)

    assert (run(one_large_call).verdict, len(runs)) == ("held", 1)


def test_finite_work_may_take_any_time(monkeypatch):
    monkeypatch.setattr(progress, "_LONGEST", 0)

    async def many_items(_bench):
        await for_each([PATIENCE / 20] * 400, asyncio.sleep)

    assert run(many_items).verdict == "held"


def test_a_case_that_seems_stuck_is_repeated_with_more_patience():
    async def one_slow_call(_bench):
        await asyncio.sleep(PATIENCE * 1.5)

    assert run(one_slow_call).verdict == "held"


def test_a_stall_of_the_process_does_not_make_an_answer_late():
    runs = []

    async def stalled():
        await block(PATIENCE / 3)
        await asyncio.sleep(0.001)

    async def one_call(bench):
        runs.append(bench)
        await answers(stalled(), "a call")

    assert (run(one_call).verdict, len(runs)) == ("held", 1)


def test_a_late_answer_is_asked_for_again_with_more_patience():
    async def one_call(bench):
        await answers(asyncio.sleep(PATIENCE / 3), "a call")

    assert run(one_call).verdict == "held"


def test_an_answer_that_never_comes_is_broken():
    async def one_call(bench):
        await answers(asyncio.Event().wait(), "a call")

    result = run(one_call)
    assert (result.verdict, result.seen) == ("broken", "no answer in 0.8 s")


def test_a_wrong_answer_is_not_asked_for_again():
    runs = []

    async def wrong_once(bench):
        runs.append(bench)
        holds(len(runs) > 1, "the right answer", "another one")

    assert run(wrong_once).verdict == "broken"


def test_the_window_grows_twice_on_a_machine_that_lags():
    async def needs_a_long_window(bench):
        await block(0.15)
        await asyncio.sleep(0.001)
        holds(bench.window >= Impatient.window * 16, "the lease lasts", "it ran out")

    assert run(needs_a_long_window, short=True).verdict == "held"


def test_a_case_that_waits_or_polls_forever_ends():
    class Hasty(LabHarness):
        patience = timedelta(seconds=0.15)

    async def waits(bench):
        await asyncio.Event().wait()

    async def polls(bench):
        while await bench.scheduler.next_delivery(NOW) is None:  # noqa: ASYNC110
            await asyncio.sleep(0.001)

    for body in waits, polls:
        result = run(body, harness=Hasty)
        assert result.verdict == "broken"
        assert result.seen.startswith("stuck")
