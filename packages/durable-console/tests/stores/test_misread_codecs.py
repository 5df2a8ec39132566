"""The application's codec writes JSON too, so the default codec reads each record as nonsense."""

import json
from datetime import timedelta

import pytest

from asking import ask, console
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_console.doctor import examined
from durable_flow import GiveUp, JsonCodec, Retry, Run, Saga, Worker, workflow
from durable_flow.schedule import schedule

DAY = timedelta(days=1)
FORMS = {
    "text": (bytes.hex, bytes.fromhex),
    "object": (lambda data: {"data": data.hex()}, lambda stored: bytes.fromhex(stored["data"])),
    "list": (list, bytes),
    "number": (int.from_bytes, lambda stored: stored.to_bytes((stored.bit_length() + 7) // 8)),
}


class Codec:
    def __init__(self, form):
        self._wrap, self._unwrap = FORMS[form]

    def encode(self, value):
        return json.dumps(self._wrap(JsonCodec().encode(value).encode()))

    def decode(self, encoded):
        return JsonCodec().decode(self._unwrap(json.loads(encoded)).decode())


async def fail() -> None:
    raise ConnectionError("no answer")


@workflow
async def renewal(run: Run) -> None:
    await run.sleep("trial", DAY)
    await run.step("charge", fail, retry=Retry())


@workflow
async def parent(run: Run) -> None:
    await run.child("renew", "renewal/2", returns=object)


@workflow
async def checkout(run: Run) -> None:
    async with Saga(run) as saga:
        saga.undo("refund", fail)
        await run.now("charged")
        raise GiveUp("sold out")


@pytest.mark.parametrize("form", FORMS)
async def test_the_doctor_says_what_it_cannot_read_and_the_overview_is_shown(form):
    clock = ManualClock()
    store = MemoryDurable(clock=clock, codec=Codec(form))
    functions = [renewal, parent, checkout]
    await schedule(store, renewal, every=DAY)
    for function in functions:
        await function.start(store, 1)
    for _ in range(2):
        await Worker(store).settle(functions)
        clock.advance(DAY)
    without_codec = MemoryDurable(memory=store.memory)
    unknown = [one.said for one in await examined(without_codec) if one.verdict == "unknown"]
    assert any("--app" in said for said in unknown)
    assert (await ask(console(without_codec), "/overview")).status == 200
    assert not any("--app" in one.said for one in await examined(store))
