"""Fakes without a return annotation, and what a failure without a fault is blamed on."""

from dataclasses import dataclass
from functools import wraps

import pytest
from ledgers import HOUR

from durable_conformance.testing import simulate
from durable_flow import Finished, Retry, Run, workflow


@dataclass
class Quote:
    cents: int


class Fake:
    async def quote(self):
        return Quote(5)

    def blocking_quote(self):
        return Quote(5)

    async def plain_quote(self):
        return {"cents": 5}


async def real_quote() -> Quote: ...


services = {}


@workflow
async def price(run: Run) -> int:
    quote = await run.step("quote", services["quote"], retry=Retry())
    await run.sleep("replay", HOUR)
    return quote.cents


@pytest.mark.slow
@pytest.mark.parametrize(
    "choose",
    [
        lambda fake: fake.quote,
        lambda fake: fake.blocking_quote,
        lambda fake: wraps(real_quote)(fake.plain_quote),
    ],
    ids=["async", "blocking", "twin: with the real annotation"],
)
async def test_a_wrapped_fake_needs_no_annotation(choose):
    async def scenario(sim):
        services["quote"] = choose(sim.service(Fake(), raises=TimeoutError))
        await price.start(sim.store, 1)
        assert await sim.run(until=price.id(1)) == Finished(5) or sim.cancelled

    await simulate(scenario, [price])


@pytest.mark.parametrize("is_green", [False, True])
async def test_a_cancel_does_not_hide_why_a_bare_fake_was_refused(is_green):
    async def scenario(sim):
        services["quote"] = Fake().quote
        await price.start(sim.store, 1)
        await sim.run(until=HOUR)
        await price.cancel(sim.store, 1)
        await sim.run(until=HOUR)
        assert is_green

    with pytest.raises(Exception, match="does not say what it returns") as raised:
        await simulate(scenario, [price])
    assert "datetime.now" not in str(raised.value)
