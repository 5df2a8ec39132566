"""A `numeric` from SQL reaches a `Decimal` with all its digits, or is refused."""

from dataclasses import dataclass
from decimal import Decimal

import pydantic
import pytest

from durable_core.contract import Finished
from durable_core.errors import NotParsed
from durable_core.parsing import parsed
from durable_flow import workflow
from durable_flow.runtime import Run, Worker, result

ETHER = "1.000000000000000001"


@dataclass
class Line:
    prices: list[Decimal]
    note: str


class Invoice(pydantic.BaseModel):
    total: Decimal


@pytest.fixture
def received(durable, operator):
    """Starts a workflow from SQL, and returns its input as a declared type reads it."""

    async def receive(expression, kind):
        operator.execute(f"SELECT durable_start('w', {expression})")
        return parsed("w", "input", kind, (await durable.checkpointer.load("w"))["input"])

    return receive


@pytest.mark.parametrize(
    "digits",
    [ETHER, "-12345678901234567.89", "9.000000000000001", f"0.{1:0400}"],
    ids=["fraction", "large", "16 digits", "tiny"],
)
async def test_a_decimal_gets_every_digit(received, digits):
    assert await received(f"to_jsonb({digits})", Decimal) == Decimal(digits)


async def test_so_does_one_in_a_field(received):
    line = f"""'{{"größe": {{"prices": ["2.50", {ETHER}], "note": "{ETHER}"}}}}'"""
    expected = Line([Decimal("2.50"), Decimal(ETHER)], ETHER)
    assert await received(line, dict[str, Line]) == {"größe": expected}


async def test_a_model_that_would_round_it_is_refused(received):
    with pytest.raises(NotParsed, match="more digits than a float holds"):
        await received(f"jsonb_build_object('total', {ETHER})", Invoice)


async def test_a_message_keeps_its_digits_and_a_signal_may_be_a_float(durable, operator):
    @workflow
    async def pay(run: Run) -> str:
        (price,) = await run.receive("price", Decimal, after=None)
        return f"{price.value} {await run.awaiting('share', float)}"

    operator.execute("SELECT durable_start('pay/1')")
    operator.execute(f"SELECT durable_send('pay/1', '{ETHER}')")
    operator.execute("SELECT durable_signal('pay/1', 'share', to_jsonb(1 / 3.0))")
    await Worker(durable).settle([pay])
    assert await result(durable, "pay/1") == Finished(f"{ETHER} {1 / 3}")


@pytest.mark.parametrize("kind", [float, object])
async def test_twin_a_quotient_may_be_read_as_a_float(received, kind):
    third = await received("to_jsonb(1 / 3.0)", kind)
    assert (type(third), third) == (float, 1 / 3)


async def test_twin_floats_and_integers_are_stored_as_they_are(durable, operator):
    operator.execute("SET extra_float_digits = -3")
    numbers = "[0.30000000000000004, 19.900000000000000000, 12345678901234567890]"
    operator.execute("SELECT durable_start('w', %s)", (numbers,))
    stored = operator.execute("SELECT value FROM workflow_checkpoint WHERE key = 'input'")
    assert stored.fetchall() == [(numbers,)]
