"""Follows the remedies of docs/how-to/types.md and docs/how-to/testing.md."""

import asyncio
import re

import pytest
from pydantic import BaseModel

from durable_conformance.testing import crash_everywhere
from durable_flow import Finished, Run, Worker, workflow
from durable_flow import open as open_store
from examples.tests.pages import GUIDE, Page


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


@pytest.mark.slow
def test_an_undo_before_the_charge_passes_the_check():
    page = Page("testing")
    text = (GUIDE / "testing.md").read_text("utf-8")
    pattern = r"(@workflow\nasync def purchase.*?as saga:\n)(.*?)( +saga\.undo.*?\n)(.*?\n)\n"
    ((head, before, undo, after),) = re.findall(pattern, text, re.DOTALL)
    exec(head + undo + before + after, page)
    check = page["refunded_unless_shipped"]
    asyncio.run(crash_everywhere(page["purchase"], value="ada", check=check))
