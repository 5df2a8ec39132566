"""`retry --force` names each call that it repeats, and a plain retry repeats none of those."""

import pytest

from durable_core import Finished, Retry, StepFailed
from durable_flow.runtime import result

ONCE = Retry(attempts=1)


@pytest.fixture
def texts(outage):
    """What the handler of an order looks up after its refund. The lookup fails at first."""
    texts = {}

    async def order(run):
        try:
            return await run.step("ship", outage.call, "ship", retry=ONCE)
        except StepFailed:
            await run.step("refund", outage.call, "refund")
            return texts["refunded"]

    outage.functions["polite"] = order
    return texts


async def test_force_names_the_step_of_a_child_that_a_step_has_followed(outage):
    await outage.fail("notifying_order/1", "shipment/1")
    outage.down.clear()
    assert "--force" in await outage.cli("retry notifying_order/1", 1)
    said = await outage.do("retry notifying_order/1 --force --yes")
    assert "A forced retry runs 'ship' of shipment/1 again" in said
    assert "cannot help" not in said
    assert outage.done == ["notify", "ship"]


async def test_force_names_the_lost_attempt_of_such_a_child(outage):
    await outage.fail("notifying_order/1", "lost/1", cut_off=["pay"])
    said = await outage.cli("retry notifying_order/1 --force --dry-run")
    assert "lost/1 has a lost attempt" in said
    assert "A forced retry runs 'pay' of lost/1 again" in said


@pytest.mark.usefixtures("texts")
async def test_force_names_a_step_whose_handler_has_raised_another_error(outage):
    await outage.fail("polite/1")
    outage.down.clear()
    said = await outage.do("retry polite/1 --force --yes")
    assert "A forced retry runs 'ship' of polite/1 again" in said
    assert "cannot help" not in said
    assert outage.done == ["refund", "ship"]


@pytest.mark.parametrize("root", ["polite/1", "order/1"])
async def test_a_plain_retry_gets_past_a_fixed_bug_in_the_handler(outage, texts, root):
    await outage.fail(root, "polite/1")
    outage.down.clear()
    texts["refunded"] = "sorry"
    assert "no workflow is safe to retry" in await outage.cli("retry --all --yes")
    await outage.follow(await outage.cli(f"show {root}"), "retry")
    assert (await result(outage.store, root), outage.done) == (Finished("sorry"), ["refund"])


@pytest.mark.usefixtures("texts")
async def test_a_child_that_has_failed_in_its_handler_is_not_retried_alone(outage):
    await outage.fail("order/1", "polite/1")
    assert "left out polite/1" in await outage.cli("retry polite/1", 1)


async def test_a_second_cancel_says_that_only_force_runs_a_refused_cleanup(outage):
    await outage.fail("returns/1", "shipment/1")
    await outage.do("cancel returns/1 --yes")
    outage.down.clear()
    said = await outage.do("cancel returns/1 --yes")
    assert "only `durable retry --force` runs 'deliver' again" in said
    assert outage.done == ["notify"]
