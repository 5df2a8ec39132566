"""Follows the remedies of docs/how-to/types.md and the `check=` of a crash test."""

from datetime import timedelta

import pytest
from pydantic import BaseModel

from durable_conformance.testing import crash_everywhere
from durable_flow import Finished, Retry, Run, Saga, Worker, workflow
from durable_flow import open as open_store


class Form(BaseModel):
    answers: list[int | bool] = [0]


@workflow
async def echo(run: Run, form: Form) -> str:
    return repr(form.answers)


async def test_only_an_assigned_field_keeps_a_value_that_equals_its_default(tmp_path):
    changed, assigned = Form(), Form()
    changed.answers[0] = False
    assigned.answers = [False]
    async with open_store(f"sqlite:///{tmp_path}/shop.db") as store:
        await echo.start(store, "changed", changed)
        await echo.start(store, "assigned", assigned)
        await Worker(store).settle(echo)
        assert await echo.result(store, "changed") == Finished("[0]")
        assert await echo.result(store, "assigned") == Finished("[False]")


async def charge(key: str) -> None: ...
async def refund(key: str) -> None: ...


@workflow
async def booking(run: Run, has_undo: bool) -> None:
    key = run.idempotency_key("charge")
    async with Saga(run) as saga:
        if has_undo:
            saga.undo("refund", refund, key)
        await run.step("charge", charge, key, retry=Retry.forever())
        await run.sleep("free cancellation", timedelta(days=14))


def refunded_if_cancelled(ended):
    if "charge" in ended.steps:
        assert isinstance(ended.result, Finished) != ("undo: refund" in ended.steps)


@pytest.mark.slow
async def test_the_check_rejects_a_saga_only_without_its_undo():
    await crash_everywhere(booking, value=True, check=refunded_if_cancelled)
    with pytest.raises(AssertionError, match="cancelled just after 'charge'"):
        await crash_everywhere(booking, value=False, check=refunded_if_cancelled)
