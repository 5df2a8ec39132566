"""What a replay raises for an exception that the workflow had caught."""

import enum
import json
import subprocess
from dataclasses import dataclass
from datetime import date
from decimal import Decimal

import httpx
import pydantic
import pytest
from orders import HOUR, Orders

from durable_core import Finished, GiveUp
from durable_core.errors import NotEncodable
from durable_flow.runtime import Run


class Reason(enum.Enum):
    FUNDS = "funds"


@dataclass
class Card:
    number: int


class Declined(Exception):
    def __new__(cls, reason, *, amount):
        return super().__new__(cls)

    def __init__(self, reason, *, amount):
        super().__init__(f"declined: {reason}")
        self.reason = reason
        self.details = {"amount": amount, 1: (b"\xff", Card(4), date(2030, 1, 1), float("inf"))}


def raised_by(function, *args):
    with pytest.raises(Exception) as caught:
        function(*args)
    return caught.value


async def replayed(error):
    """Returns what the last pass of a workflow has caught."""
    shop = Orders()
    seen = []

    async def fail() -> None:
        raise error

    async def order(run: Run):
        try:
            await run.step("fail", fail)
        except Exception as caught:
            seen.append(caught)
        await run.sleep("a while", HOUR)

    assert await shop.run(order) == Finished(None)
    assert seen[0] is error
    assert seen[-1] is not error
    return seen[-1]


@pytest.mark.parametrize(
    ("error", "attributes"),
    [
        (Exception(), ["args"]),
        (KeyError("sku"), ["args"]),
        (ConnectionRefusedError(111, "refused"), ["args", "errno", "strerror"]),
        (FileNotFoundError(2, "missing", "a.txt"), ["filename"]),
        (raised_by(b"\xff".decode), ["object", "start"]),
        (raised_by(json.loads, "{"), ["pos", "doc"]),
        (subprocess.CalledProcessError(3, ["ls"], b"out"), ["returncode", "cmd", "output"]),
        (Declined(Reason.FUNDS, amount=Decimal("1.50")), ["args", "reason", "details"]),
        (GiveUp("no"), ["reason"]),
    ],
    ids=repr,
)
async def test_class_message_and_attributes_are_replayed(error, attributes):
    """RUN-CAUGHT-CLASS: whatever the constructor takes."""
    again = await replayed(error)
    assert (type(again), str(again)) == (type(error), str(error))
    for name in attributes:
        assert getattr(again, name) == getattr(error, name)


async def test_a_response_keeps_its_status():
    """RUN-CAUGHT-CLASS: and says what it has lost."""
    response = httpx.Response(404, request=httpx.Request("GET", "http://shop.test/"))
    again = await replayed(raised_by(response.raise_for_status))
    assert (type(again), again.response.status_code) == (httpx.HTTPStatusError, 404)
    with pytest.raises(AttributeError, match="'json' was not recorded"):
        again.response.json()


async def test_a_validation_error_keeps_its_errors():
    """RUN-CAUGHT-CLASS: pydantic's class has no constructor."""
    error = raised_by(pydantic.TypeAdapter(list[int]).validate_python, ["x"])
    again = await replayed(error)
    assert (type(again), again.errors()) == (pydantic.ValidationError, error.errors())


async def test_a_group_keeps_its_members_and_their_causes():
    """RUN-CAUGHT-CLASS: also of a class that a function defines."""

    class Local(Exception):
        pass

    member = Local("one")
    member.__cause__ = KeyError("two")
    again = await replayed(ExceptionGroup("several", [member]))
    assert (type(again), again.message) == (ExceptionGroup, "several")
    assert [(type(one), type(one.__cause__)) for one in again.exceptions] == [(Local, KeyError)]


@pytest.fixture
def shop():
    return Orders()


async def test_an_exception_that_the_store_refuses_is_recorded_in_short(shop, monkeypatch):
    """RUN-CAUGHT-CLASS"""
    record = shop.store.checkpointer.record

    async def record_if_small(holder, key, value, **options):
        if len(repr(value)) > 2_000:
            raise NotEncodable("it is too large")
        return await record(holder, key, value, **options)

    monkeypatch.setattr(shop.store.checkpointer, "record", record_if_small)

    async def ship() -> None:
        raise ConnectionError("away", ["x" * 100] * 100)

    async def order(run: Run):
        try:
            await run.step("ship", ship)
        except ConnectionError as error:
            await run.sleep("pause", HOUR)
            return len(error.args)

    assert await shop.run(order) == Finished(0)
