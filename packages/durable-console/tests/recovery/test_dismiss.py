"""`--dismiss` ends a cancelled workflow that cannot run its cleanup."""

import asyncio

import pytest

from asking import ask
from durable_core import Cancelled, GiveUp, result

ORDER = "order/1"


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
    assert 'name="dismiss" value="yes"' in page.partition('id="end"')[2]
    fields = {"workflow": ORDER, "dismiss": "yes"}
    await ask(refused.site, "/cancel", fields, sec_fetch_site="same-origin")
    await refused.work()
    assert await has_ended_without_cleanup(refused)
