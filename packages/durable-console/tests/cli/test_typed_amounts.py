"""An amount or a duration as people type it gives the same result as its stored form."""

import html
import json
import pickle
from dataclasses import dataclass
from datetime import timedelta
from decimal import Decimal

import msgspec
import pydantic
import pytest

import durable_core
from asking import ask
from durable_conformance.memory import MemoryDurable
from durable_core.parsing import parsed
from durable_flow import BlockingClient, entity
from durable_flow.inputs._answers import read_typed
from durable_flow.inputs._stored_forms import to_store
from durable_flow.runtime import Finished, Run, Worker, result, start, status

LONG = "12345678901234567.890"
STORED = '{"order": 7, "amount": "19.90", "grace": 90}'
TYPED = '{"order": 7, "amount": 19.90, "grace": "90s"}'


@dataclass
class Refund:
    order: int
    amount: Decimal
    grace: timedelta


class Model(pydantic.BaseModel):
    amount: Decimal
    share: float = 0


class Struct(msgspec.Struct):
    amount: Decimal


REFUND = Refund(7, Decimal("19.90"), timedelta(seconds=90))

READINGS = [
    (Refund, STORED, REFUND),  # the twin
    (Refund, TYPED, REFUND),
    (Refund | None, TYPED, REFUND),
    (Refund, "{'order': 7, 'amount': 19.90, 'grace': 'PT90S',}", REFUND),
    (Decimal, "100", Decimal(100)),
    (Decimal | None, LONG, Decimal(LONG)),
    (list[Decimal], "[1, -1_000.50, .10,]", [Decimal(1), Decimal("-1000.50"), Decimal("0.10")]),
    (tuple[float, Decimal], "[1.50, 1.50]", (1.5, Decimal("1.50"))),
    (dict[str, timedelta], '{"a": "P30D"}', {"a": timedelta(days=30)}),
    (timedelta | None, '"01:30:00"', timedelta(minutes=90)),
    (Decimal | float, "19.90", 19.9),
    (Decimal | int, "100", 100),
    (timedelta | str, '"90s"', "90s"),
    (dict[str, object], '{"a": [1, 1.50, "90s"]}', {"a": [1, 1.5, "90s"]}),
    (Model, '{"amount": 19.90, "share": 0.50}', Model(amount=Decimal("19.90"), share=0.5)),
    (Struct, '{"amount": 19.90}', Struct(Decimal("19.90"))),
]


def reading(kind, by: str):
    async def refund(run: Run) -> str:
        if by == "start":
            return repr(await run.input(kind))
        if by == "answer":
            return repr(await run.awaiting("wanted", kind))
        (entry,) = await run.receive("read", kind, after=None)
        return repr(entry.value)

    return {"refund": refund}


async def outcome(desk, workflows) -> object:
    await Worker(desk.store).settle(workflows)
    ended = await result(desk.store, "refund/1")
    if isinstance(ended, Finished):
        return ended.value
    return (await status(desk.store, "refund/1")).reason


async def waiting(desk, kind, by: str = "answer"):
    await start(desk.store, "refund/1")
    await Worker(desk.store).settle(workflows := reading(kind, by))
    return workflows


@pytest.mark.parametrize(("kind", "typed", "meant"), READINGS)
@pytest.mark.parametrize("by", ["start", "send", "answer"])
async def test_a_typed_value_is_read_as_its_type(desk, by: str, kind, typed: str, meant):
    workflows = reading(kind, by) if by == "start" else await waiting(desk, kind, by)
    key = ["wanted"] if by == "answer" else []
    assert "Error" not in await desk.cli(by, "refund/1", *key, typed)
    assert await outcome(desk, workflows) == repr(meant)


async def test_a_start_can_be_repeated_and_shows_what_was_typed(desk):
    await desk.cli("start", "refund/1", TYPED)
    assert "was started before with this input" in await desk.cli("start", "refund/1", TYPED)
    assert "90s" in await desk.cli("show", "refund/1")


async def test_the_small_engine_reads_it(desk):
    async def refund(run: durable_core.Run) -> str:
        return repr(await run.input(Decimal))

    await desk.cli("start", "refund/1", "19.90")
    await durable_core.Worker(desk.store).settle({"refund": refund})
    assert await durable_core.result(desk.store, "refund/1", str) == Finished("Decimal('19.90')")


async def test_a_job_reads_it(desk):
    @BlockingClient("sqlite:///unused.db").job(name="refund")
    def refund(order: int, amount: Decimal, grace: timedelta) -> str:
        return repr(Refund(order, amount, grace))

    await desk.cli("start", "refund/1", TYPED)
    await Worker(desk.store).settle([refund])
    assert await refund.workflow.result(desk.store, 1) == Finished(repr(REFUND))


async def test_an_entity_reads_it(desk):
    @entity(name="till")
    async def till(run: Run, message: Refund, booked: list[str]) -> None:
        booked.append(repr(message))

    await till.send(desk.store, 7, REFUND, once="first")
    await Worker(desk.store).settle([till])
    await desk.cli("send", "till/7", TYPED)
    await Worker(desk.store).settle([till])
    assert await till.state(desk.store, 7) == [repr(REFUND)] * 2


async def test_the_start_form_takes_it(desk):
    form = {"workflow": "refund/1", "value": TYPED}
    await ask(desk.site, "/start", form, sec_fetch_site="same-origin")
    assert await outcome(desk, reading(Refund, "start")) == repr(REFUND)


async def answer_form(desk, amount: str, grace: str) -> str:
    fields = {"field:order": "7", "field:amount": amount, "field:grace": grace}
    form = {"workflow": "refund/1", "key": "wanted", **fields}
    return html.unescape((await ask(desk.site, "/answer", form, sec_fetch_site="same-origin")).text)


@pytest.mark.parametrize("grace", ["90", "90s", "0:01:30"])
async def test_the_answer_form_takes_it_and_names_what_is_ambiguous(desk, grace: str):
    workflows = await waiting(desk, Refund)
    assert "ambiguous as a number" in await answer_form(desk, "19,90", grace)
    assert "M may be minutes or months" in await answer_form(desk, "19.90", "6M")
    await answer_form(desk, "19.90", grace)
    assert await outcome(desk, workflows) == repr(REFUND)


async def test_an_answer_needs_no_quotation_marks_and_is_not_written_if_ambiguous(desk):
    workflows = await waiting(desk, timedelta)
    assert "hours or with minutes" in await desk.cli("answer", "refund/1", "wanted", "1:30")
    assert await desk.cli("answer", "refund/1", "wanted", "1h30m") == "answered\n"
    assert await outcome(desk, workflows) == repr(timedelta(minutes=90))


@pytest.mark.parametrize(
    ("kind", "typed", "cause"),
    [
        (timedelta, '"6M"', "must be a number of seconds"),
        (Decimal, "true", "must be a Decimal"),
        (str, "19.90", "must be exactly str"),
        (float, '"90s"', "must be exactly float"),
        (Model, f'{{"amount": {LONG}}}', "more digits than a float holds"),
    ],
)
async def test_the_worker_refuses_what_it_would_have_to_guess(desk, kind, typed: str, cause: str):
    await desk.cli("start", "refund/1", typed)
    assert cause in await outcome(desk, reading(kind, "start"))


@pytest.mark.parametrize(("kind", "value"), [(Decimal, 19.9), (Decimal, 100), (timedelta, "90s")])
async def test_a_value_from_code_needs_its_stored_form(desk, kind, value):
    await start(desk.store, "refund/1", value)
    assert "NotParsed" in await outcome(desk, reading(kind, "start"))


class ExactCodec:
    """Takes no subclass of a plain type."""

    def encode(self, value: object) -> str:
        if type(value) not in (int, float, str, dict, list):
            raise TypeError(type(value))
        return json.dumps(value)

    def decode(self, encoded: str) -> object:
        return json.loads(encoded)


class PickleCodec:
    def encode(self, value: object) -> str:
        return pickle.dumps(value).hex()

    def decode(self, encoded: str) -> object:
        return pickle.loads(bytes.fromhex(encoded))


@pytest.mark.parametrize("codec", [ExactCodec(), PickleCodec()])
def test_a_custom_codec_still_takes_a_typed_number(codec):
    store = MemoryDurable(codec=codec)
    stored = store.checkpointer.roundtrip(to_store(store, read_typed("[7, 1.50]")))
    assert list(map(type, parsed("w", "input", object, stored))) == [int, float]
