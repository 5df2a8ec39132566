"""`--dismiss` ends a cancelled workflow that cannot run its cleanup."""

import asyncio

import pytest

from asking import confirm
from durable_core import Cancelled, GiveUp, Retry, StepFailed
from durable_flow.runtime import Worker, result
from durable_flow.saga import Saga

ORDER = "order/1"
ONCE = Retry(attempts=1)


async def gives_up(run):
    raise GiveUp("out of stock")


async def swallows(run):
    await asyncio.gather(run.awaiting("paid", bool), return_exceptions=True)


@pytest.fixture(params=[gives_up, swallows])
async def refused(request, outage):
    async def order(run):
        try:
            await run.step("charge", outage.call, "charge")
            await request.param(run)
            await run.step("mail", outage.call, "mail")
        except Cancelled:
            await run.step("refund", outage.call, "refund")
            raise

    outage.functions["order"] = order
    await outage.fail(ORDER)
    await outage.do(f"cancel {ORDER} --yes")
    assert await outage.state(ORDER) == "failed"
    return outage


async def has_ended_without_cleanup(outage):
    return (await result(outage.store, ORDER)).cancelled and outage.done == ["charge"]


@pytest.mark.parametrize("which", [ORDER, "--state failed"])
async def test_the_command_ends_it(refused, which):
    assert f"end it: durable cancel {ORDER} --dismiss" in await refused.cli(f"show {ORDER}")
    await refused.do(f"cancel {which} --dismiss --yes")
    assert await has_ended_without_cleanup(refused)
    assert "dismissed" in await refused.cli(f"show {ORDER}")


async def test_a_plain_cancel_promises_no_end(refused):
    assert "it needs --dismiss" in await refused.do(f"cancel {ORDER} --yes")
    assert await refused.state(ORDER) == "failed"


async def test_the_page_ends_it(refused):
    page = await refused.page(f"workflow?id={ORDER}")
    assert 'name="dismiss" value="yes"' in page.partition("End it …")[0]
    fields = {"workflow": ORDER, "dismiss": "yes"}
    await confirm(refused.site, "/cancel", fields, sec_fetch_site="same-origin")
    await refused.work()
    assert await has_ended_without_cleanup(refused)


async def test_a_dismissal_says_that_it_ends_no_retry_or_wait(refused):
    assert "retries and waits go on" in await refused.do(f"cancel {ORDER} --dismiss --yes")


async def no_carrier() -> None:
    raise ConnectionError("no carrier")


async def cancel_after_mail(outage, ship):
    """Cancels an order whose failed call was followed by a mail. Its code has no bug."""

    async def order(run):
        try:
            await run.step("charge", outage.call, "charge")
            await ship(run)
        except StepFailed:
            await run.step("mail", outage.call, "mail")
            raise
        except Cancelled:
            await run.step("refund", outage.call, "refund")
            raise

    outage.functions["order"] = order
    await outage.fail(ORDER)
    await outage.do(f"cancel {ORDER} --yes")
    assert await outage.state(ORDER) == "failed"
    return outage


@pytest.fixture
async def followed(outage):
    return await cancel_after_mail(outage, lambda run: run.step("ship", no_carrier, retry=ONCE))


@pytest.fixture
async def shielded(outage):
    def ship(run):
        return asyncio.shield(run.step("ship", outage.call, "ship", retry=ONCE))

    return await cancel_after_mail(outage, ship)


async def has_refunded(outage):
    is_cancelled = (await result(outage.store, ORDER)).cancelled
    return is_cancelled and outage.done == ["charge", "mail", "refund"]


async def test_the_reason_asks_for_no_fix_and_no_cancel_that_cannot_help(followed):
    reason = (await result(followed.store, ORDER)).reason
    assert "fix the code" not in reason.lower()
    assert "cancel the workflow" not in reason
    assert "'mail' has run since the failure of 'ship'" in reason
    assert f"`durable show {ORDER}` says how to run its cleanup" in reason
    assert f"durable cancel {ORDER} --give-up ship" in await followed.cli(f"show {ORDER}")


async def test_a_second_cancel_names_the_command_that_runs_the_cleanup(followed):
    command = f"cancel {ORDER} --give-up ship"
    assert command in await followed.do(f"cancel {ORDER} --yes")
    await followed.do(f"{command} --yes")
    assert await has_refunded(followed)


async def test_a_forced_retry_announces_the_cancellation(followed):
    said = await followed.do(f"retry {ORDER} --force --yes")
    assert "a forced retry raises Cancelled at 'ship'" in said
    assert "A forced retry runs" not in said
    assert await has_refunded(followed)


async def test_a_forced_retry_that_runs_the_cleanup_after_a_child_is_not_called_futile(outage):
    await cancel_after_mail(outage, lambda run: run.child("ship", "shipment/1", returns=object))
    assert f"cancel {ORDER} --give-up ship" in await outage.cli(f"show {ORDER}")
    assert "left out" in await outage.cli(f"retry {ORDER}", 1)
    said = await outage.do(f"retry {ORDER} --force --yes")
    assert "a forced retry raises Cancelled at 'ship'" in said
    assert "cannot help" not in said
    assert await has_refunded(outage)


async def test_twin_only_giving_up_gets_past_such_a_child_in_a_shield(outage):
    def ship(run):
        return asyncio.shield(run.child("ship", "shipment/1", returns=object))

    await cancel_after_mail(outage, ship)
    said = await outage.do(f"retry {ORDER} --force --yes")
    assert "cannot help" in said
    assert "raises Cancelled" not in said
    await outage.do(f"cancel {ORDER} --give-up ship --yes")
    assert await has_refunded(outage)


async def advice_of_log_and_show(outage, caplog):
    caplog.clear()
    await outage.do(f"cancel {ORDER} --yes")
    (logged,) = (line for line in caplog.messages if "its cancellation is held up" in line)
    return logged, await outage.cli(f"show {ORDER}")


async def test_nothing_offers_to_force_a_step_that_would_raise_cancelled(followed, caplog):
    for said in await advice_of_log_and_show(followed, caplog):
        assert "--force" not in said
        assert "may have taken effect" not in said


async def test_a_shielded_step_is_given_up_with_a_caution_or_forced(shielded, caplog):
    for said in await advice_of_log_and_show(shielded, caplog):
        assert "'ship' may have taken effect" in said
        assert "a plain retry cannot cure" in said
        assert f"durable retry {ORDER} --force" in said
    shielded.down.clear()
    said = await shielded.do(f"retry {ORDER} --force --yes")
    assert f"A forced retry runs 'ship' of {ORDER} again" in said
    assert shielded.done == ["charge", "mail", "ship"]


async def test_a_step_past_the_point_of_no_return_is_forced_too(outage, caplog):
    async def ship(run):
        async with Saga(run) as saga:
            await saga.finish("print", outage.call, "print")
            await run.step("ship", outage.call, "ship", retry=ONCE)

    await cancel_after_mail(outage, ship)
    for said in await advice_of_log_and_show(outage, caplog):
        assert "Giving up 'ship' undoes nothing" in said
    outage.down.clear()
    assert "A forced retry runs 'ship'" in await outage.do(f"retry {ORDER} --force --yes")
    assert outage.done == ["charge", "print", "mail", "ship"]


async def test_giving_up_such_a_step_warns_and_runs_the_cleanup(shielded):
    assert "may have taken effect" in await shielded.do(f"cancel {ORDER} --give-up ship --yes")
    assert await has_refunded(shielded)


async def test_a_bug_in_the_handler_adds_no_row_for_the_cancellation(outage):
    async def order(run):
        try:
            await run.step("charge", outage.call, "charge")
            await run.awaiting("paid", bool)
        except Cancelled:
            raise KeyError("receipt") from None

    outage.functions["order"] = order
    await outage.fail(ORDER)
    await outage.cli(f"cancel {ORDER} --yes")
    await Worker(outage.store, retry=Retry.forever()).settle(outage.functions)
    shown = await outage.cli(f"show {ORDER}")
    assert "KeyError" in shown
    assert "\ncancel: " not in shown
