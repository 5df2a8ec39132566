"""A skipped request shows why it had failed, and waits for nothing."""

import json

import pytest
import vault
from bank import HOUR
from desk import text_of
from outage import Outage

import durable_core
from durable_core import Retry
from durable_flow import entity
from durable_flow.runtime import Worker, cancel


@entity(name="payout", steps=False)
def payout(_request, message: dict[str, str]) -> str:
    return message["iban"]


async def views_of(desk, request):
    return await desk.cli("show", request), text_of(await desk.page(f"workflow?id={request}"))


async def test_a_request_without_steps_keeps_its_error_and_was_not_interrupted(desk):
    await payout.send(desk.store, 7, {}, once="bad")
    for _ in range(3):
        await Worker(desk.store).settle({"payout": payout})
        desk.clock.advance(HOUR)
    await cancel(desk.store, "payout/7/bad")
    await Worker(desk.store).settle({"payout": payout})

    for view in await views_of(desk, "payout/7/bad"):
        assert "skipped" in view
        assert "KeyError: 'iban'" in view
        assert 'return message["iban"]' in view
        assert "interrupted" not in view


async def test_a_step_that_was_given_up_does_not_count_down_to_its_retry(desk, bank):
    await bank.hold_up("retried")
    page = text_of(await desk.page("workflow?id=account/7/bad"))
    assert ", until " in page
    await cancel(desk.store, "account/7/bad", give_up="charge")
    await bank.work()
    page = text_of(await desk.page("workflow?id=account/7/bad"))
    assert ", until " not in page


async def test_twin_a_request_that_has_recovered_shows_no_error(desk, bank):
    await bank.hold_up("before")
    bank.down.clear()
    await desk.cli("retry", "account/7/bad")
    await bank.work()
    for view in await views_of(desk, "account/7/bad"):
        assert "ConnectionError" not in view


@pytest.mark.slow
async def test_each_store_keeps_the_error_also_under_encryption(url):
    async with durable_core.open(url, codec=vault.codec) as store:
        worker = Worker(store, retry=Retry(attempts=1))
        await payout.send(store, 7, {}, once="bad")
        await worker.settle({"payout": payout})
        await cancel(store, "payout/7/bad")
        await worker.settle({"payout": payout})
        shown = await Outage(store, "--store", url, "--app", "vault:codec").cli(
            "show payout/7/bad --json"
        )
    assert json.loads(shown)["request"]["last_failure"]["reason"] == "KeyError: 'iban'"
