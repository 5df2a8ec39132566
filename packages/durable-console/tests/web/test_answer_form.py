"""The form for an answer that is a class has an input for each field."""

import html
import re
from dataclasses import dataclass
from datetime import date
from typing import Literal

import pytest

from asking import ask, console
from durable_conformance.memory import MemoryDurable
from durable_core import Finished
from durable_flow.runtime import Worker, result, start


@dataclass
class Decision:
    approved: bool
    key: str
    until: date | None
    amount: int = 10
    way: Literal["<b>card", "bank"] = "bank"


FILLED = {
    "field:approved": "true",
    "field:key": "12",
    "field:until": "",
    "field:amount": "",
    "field:way": '"<b>card"',
}


async def refund(run):
    return await run.awaiting("reply", date if run.workflow == "day" else Decision)


@pytest.fixture
async def store():
    store = MemoryDurable()
    for workflow in ("refund", "day"):
        await start(store, workflow)
    await Worker(store).settle(refund)
    return store


async def send(store, fields):
    site = console(store, may_write=True)
    page = (await ask(site, "/workflow?id=refund")).text
    hidden = dict(re.findall(r'<input type="hidden" name="(\w+)" value="([^"]*)"', page))
    return await ask(site, "/answer", hidden | fields, origin="http://localhost:8090")


async def test_the_form_shows_each_field_and_what_it_takes(store):
    site = console(store, may_write=True)
    page = (await ask(site, "/workflow?id=refund")).text
    assert re.findall(r'<(input|select) name="field:(\w+)"( required)?', page) == [
        ("select", "approved", " required"),
        ("input", "key", " required"),
        ("input", "until", ""),
        ("input", "amount", ""),
        ("select", "way", ""),
    ]
    assert "a date such as 2026-12-25" in page
    assert "<b>card" not in page
    assert "shape:" not in page
    assert "a date such as 2026-12-25" in (await ask(site, "/workflow?id=day")).text


@pytest.mark.parametrize(
    ("wrong", "why"),
    [
        ({"field:until": "25.12.2026"}, "'until' has to be a date such as 2026-12-25"),
        pytest.param(
            {"field:amount": "ten"}, "'amount' has to be a whole number", marks=pytest.mark.slow
        ),
        pytest.param({"field:approved": ""}, "'approved' is missing", marks=pytest.mark.slow),
        pytest.param(
            {"field:other": "1"}, "no longer waits for these fields", marks=pytest.mark.slow
        ),
    ],
)
async def test_a_wrong_field_is_named_and_the_corrected_form_counts(store, wrong, why):
    assert why in html.unescape((await send(store, FILLED | wrong)).text)
    assert (await send(store, FILLED)).status == 303
    await Worker(store).settle(refund)
    assert await result(store, "refund", Decision) == Finished(
        Decision(True, "12", None, 10, "<b>card")
    )
