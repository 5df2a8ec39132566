"""`retry --force` names each call that it repeats, and a plain retry repeats none of those."""

import pytest
from desk import text_of
from outage import Outage

import durable_core
from asking import ask
from durable_core import Finished, Retry, SizeLimits, StepFailed, set_limits
from durable_flow.runtime import result
from durable_redis import LuaEffect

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


async def assert_fails_again(outage, workflow, remedy):
    done = list(outage.done)
    page = await ask(outage.site, "/revive", {"workflow": workflow, "force": "yes"})
    for said in text_of(page.text), await outage.do(f"retry {workflow} --force --yes"):
        assert "A forced retry runs" not in said
        assert "will fail again" in said
        assert remedy in said
    assert (await outage.state(workflow), outage.done) == ("failed", done)


@pytest.mark.parametrize("root", ["unknown/1", "unknown_refunding/1", "order/1"])
async def test_force_does_not_promise_a_step_whose_outcome_is_unknown(outage, root):
    await outage.fail(root, "unknown/1", cut_off=["pay"])
    await assert_fails_again(outage, root, "Record the result")


@pytest.mark.slow
async def test_force_does_not_promise_a_torn_step(own_redis):
    async def booking(run):
        script = "redis.call('SET', KEYS[1], 1) error('half')"
        ledger = store.checkpointer.hash_key("booking/1", "ledger")
        await run.transact("book", LuaEffect(script, [ledger]), returns=object)

    async with durable_core.open(own_redis.url) as store:
        outage = Outage(store, "--store", own_redis.url)
        outage.functions["booking"] = booking
        await outage.fail("booking/1")
        await assert_fails_again(outage, "booking/1", "Record the result")


@pytest.mark.parametrize("service", ["ship", "print"], ids=["declared", "too large"])
async def test_force_does_not_promise_a_step_whose_failure_is_its_result(outage, service):
    async def send() -> str:
        return await outage.call(service) * 1_000

    async def order(run):
        try:
            await run.step("send", send, failures=(ConnectionError,))
        finally:
            await run.step("refund", outage.call, "refund")

    set_limits(outage.store, SizeLimits(value=3_000))
    outage.functions["order"] = order
    await outage.fail("order/1")
    outage.down.clear()
    await assert_fails_again(outage, "order/1", "Cancel it")
