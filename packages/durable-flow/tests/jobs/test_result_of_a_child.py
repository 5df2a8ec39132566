"""A parent does not take the note that a job's result is not stored for that result."""

from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta

import pytest
from job_bench import Bench

from durable_core import Finished
from durable_flow import workflow
from durable_flow.runtime import Run


@dataclass
class Receipt:
    cents: int = 0


@dataclass
class CardReceipt(Receipt):
    card: str = ""


def declare(bench, annotation, value, calls):
    def charge():
        calls.append(1)
        return value

    charge.__annotations__ = {"return": annotation} if annotation else {}
    return bench.declare(charge)


def parent_of(job, is_batch, **options):
    @workflow(name="order")
    async def order(run: Run) -> str:
        with suppress(Exception):
            if is_batch:
                await run.children("charge", job.workflow, [{}], **options)
            else:
                await run.child("charge", job.workflow, 1, {}, **options)
            return "charged"
        return "refunded"

    return order


@pytest.mark.parametrize("is_batch", [False, True])
@pytest.mark.parametrize(
    ("annotation", "value"),
    [(Receipt, CardReceipt(500, "visa")), (dict[str, object], {"card": object()})],
)
def test_the_parent_waits_until_it_does_without_the_result(annotation, value, is_batch, caplog):
    bench, calls = Bench(), []
    job = declare(bench, annotation, value, calls)
    order = parent_of(job, is_batch)
    bench.start(order, 1)
    bench.settle(order, job)
    assert bench.result(order, 1) is None
    assert "give this call returns=object" in caplog.text

    bench.settle(parent_of(job, is_batch, returns=object), job, after=timedelta(minutes=1))
    assert (bench.result(order, 1), calls) == (Finished("charged"), [1])


@pytest.mark.parametrize("is_batch", [False, True])
def test_twin_a_job_without_a_return_type_may_return_anything(is_batch):
    bench = Bench()
    job = declare(bench, None, object(), [])
    order = parent_of(job, is_batch)
    bench.start(order, 1)
    bench.settle(order, job)
    assert bench.result(order, 1) == Finished("charged")
