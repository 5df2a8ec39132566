"""The advice, `durable retry`, `revive` and the worker agree on what a retry may do."""

import json
import re
from contextlib import suppress

import pytest

from durable_console._service.recovery.advice import advise
from durable_console._service.recovery.consequences import consequences_of
from durable_console._service.recovery.forcing import describe_repeats
from durable_console._service.recovery.surveys import survey_of
from durable_core import RetryRefused, StepFailed
from durable_flow._recovery.families import Families
from durable_flow.runtime import Again, revive, status


async def advice_for(outage, workflow):
    return json.loads(await outage.cli(f"show {workflow} --json"))["recovery"]


async def is_plain_retry_offered(outage, workflow):
    actions = (await advice_for(outage, workflow))["actions"]
    advised = [action["command"] for action in actions if not action["is_alternative"]]
    return f"durable retry {workflow}" in advised


async def does_plain_retry_ship(outage, workflow):
    outage.down.clear()
    with suppress(RetryRefused):
        await revive(outage.store, workflow)
    await outage.work()
    return "ship" in outage.done


@pytest.mark.parametrize(
    ("root", "child", "retried", "is_accepted"),
    [
        ("shipment/1", None, "shipment/1", True),
        ("beside/1", None, "beside/1", True),
        ("refunding/1", None, "refunding/1", False),
        ("restocking/1", None, "restocking/1", False),
        ("numbered_shipment/1", None, "numbered_shipment/1", False),
        ("reversed_shipment/1", None, "reversed_shipment/1", False),
        ("split_steps/1", None, "split_steps/1", False),
        ("three_parcels/1", None, "three_parcels/1", True),
        ("batch/1", 3, "batch/1", True),
        ("order/1", "shipment/1", "order/1", True),
        ("order/1", "shipment/1", "shipment/1", False),
        ("order/1", "refunding/1", "order/1", False),
        ("refunding_order/1", "shipment/1", "refunding_order/1", False),
        ("resigning_order/1", "shipment/1", "resigning_order/1", False),
        ("tolerant_order/1", "shipment/1", "shipment/1", False),
        ("patient_order/1", "shipment/1", "shipment/1", False),
    ],
)
async def test_a_plain_retry_is_offered_exactly_when_the_runtime_runs_the_step_again(
    outage, root, child, retried, is_accepted
):
    await outage.fail(root, child)
    assert await is_plain_retry_offered(outage, retried) == is_accepted
    assert await does_plain_retry_ship(outage, retried) == is_accepted


async def test_the_retry_of_a_lost_attempt_needs_force(outage):
    await outage.fail("lost/1", cut_off=["pay"])
    assert not await is_plain_retry_offered(outage, "lost/1")
    with pytest.raises(RetryRefused, match="was cut off"):
        await revive(outage.store, "lost/1")
    assert await revive(outage.store, "lost/1", force=True)


async def test_nobody_advises_to_force_a_child_whose_parent_has_continued_as_new(outage):
    async def rounds(run):
        if await run.input(int) > 1:
            return await run.awaiting("stop", bool)
        with suppress(StepFailed):
            await run.child("deliver", "shipment/1", returns=object)
        return Again(2)

    outage.functions["rounds"] = rounds
    await outage.fail("rounds/1", 1)
    advice = await advice_for(outage, "shipment/1")
    assert "its parent rounds/1 has ended without it" in advice["futility"]
    assert "retry" not in [action["kind"] for action in advice["actions"]]
    with pytest.raises(RetryRefused, match="has ended without it"):
        await revive(outage.store, "shipment/1")

    outage.down.clear()
    await revive(outage.store, "shipment/1", force=True)
    await outage.work()
    assert (await outage.state("shipment/1"), outage.done) == ("failed", [])


@pytest.mark.parametrize("root", ["gives_up/1", "refunding/1", "unknown/1", "refunding_order/1"])
async def test_a_sentence_of_the_advice_has_a_flag_only_in_a_whole_command(outage, root):
    outage.down.add("pay")
    await outage.fail(root, "shipment/1")
    families, one = Families(outage.store), await status(outage.store, root)
    recovery = await advise(families, one)
    sentences = [
        *(caution.said for caution in recovery.cautions),
        *(f"{action.said} {action.effect}" for action in recovery.actions),
        *recovery.notes,
        *await consequences_of(families, "cancel", [one]),
        *(await survey_of(families, [one])).counted([one], "workflow"),
        await describe_repeats(families, one),
    ]
    assert "--" not in re.sub(rf"`durable \w+ {root}[^`]*`", "", " ".join(sentences))
