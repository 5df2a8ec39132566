"""Steps whose records are torn, have an unknown form, or would not come back as they were."""

import json
from dataclasses import asdict, dataclass

import pytest

from durable_conformance.memory import MemoryDurable
from durable_core import StepFailed, keys
from durable_core.contract import Torn
from durable_core.errors import EffectTorn, NotParsed
from durable_flow.runtime.execution import resume
from probe import ALIVE, BUDGET, Effect


async def test_a_torn_transaction_raises_and_is_not_applied_again(probe):
    async def order(run):
        await run.transact("pay", dict.clear, object)

    with pytest.raises(EffectTorn, match="WRONGTYPE"):
        await resume(probe, await probe.take(), order, records={"pay": Torn("WRONGTYPE")})
    assert probe.count("transact") == 0


async def test_a_failure_in_an_unknown_form_still_fails_its_step(probe):
    """RUN-STEP-FAILURES"""
    await probe.supply_now(keys.FAILED + "pay", "declined")
    with pytest.raises(StepFailed) as raised:
        await probe.advance(lambda run: run.step("pay", Effect(1), returns=int))
    assert (raised.value.kind, raised.value.message) == ("unknown", "'declined'")


@dataclass
class Payment:
    amount: int


@dataclass
class Refund(Payment):
    reason: str


async def test_a_result_that_would_change_is_refused_under_a_codec_without_metadata():
    """RUN-VALUE-STEP"""

    class Plain:
        decode = staticmethod(json.loads)

        def encode(self, value):
            return json.dumps(value, default=asdict)

    async def pay() -> Payment:
        return Refund(5, "late")

    store = MemoryDurable(codec=Plain()).checkpointer
    with pytest.raises(NotParsed, match="Refund"):
        await resume(store, await store.claim("w", BUDGET, ALIVE), lambda run: run.step("a", pay))
