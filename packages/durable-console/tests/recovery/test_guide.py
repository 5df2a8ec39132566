"""The transcripts of the guide to recovery are what the commands print."""

import re
from pathlib import Path

import pytest
from batch_shop import Billing

from durable_core import Finished
from durable_flow import Saga
from durable_flow.runtime import result

GUIDE = Path(__file__).parents[4] / "docs/how-to/recovery.md"
TIME = r"\bnow\b|[\d.]+ (?:ms|s|min)\b(?: ago)?"


def without_times(text):
    """Also drops the widths of columns, which depend on the times."""
    return re.sub(" +", " ", re.sub(TIME, "TIME", text))


async def play(shop, heading):
    """Runs the transcripts of a section. "…" stands for any text."""
    text = GUIDE.read_text(encoding="utf-8")
    section = text.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    transcript = "".join(re.findall(r"```console\n(.*?)```", section, re.S))
    for exchange in transcript.split("$ durable ")[1:]:
        command, _, printed = exchange.partition("\n")
        pattern = ".*".join(map(re.escape, re.split("…\n?", without_times(printed))))
        said = await shop.do(command)
        assert re.fullmatch(pattern, without_times(said), re.S), said


@pytest.fixture
def shop(outage):
    async def order(run):
        await run.step("charge", outage.call, "charge")
        try:
            await run.step("ship", outage.call, "ship")
        except ConnectionError:
            await run.step("refund", outage.call, "refund")
            raise

    async def checkout(run):
        details = await run.input(dict[str, str])
        async with Saga(run) as saga:
            saga.undo("release", outage.call, "release")
            saga.undo("refund", outage.call, "refund")
            await run.step("reserve", outage.call, "reserve")
            await run.step("charge", outage.call, "charge")
            await saga.finish("ship", outage.call, details["address"])

    outage.functions |= {"order": order, "checkout": checkout, "payout": outage.functions["lost"]}
    return outage


async def test_an_outage(shop):
    for number in range(12):
        await shop.fail(f"shipment/{number}")
    await shop.fail("order/7")
    shop.down.clear()
    await play(shop, "After an outage")
    assert shop.done == ["charge", "refund"] + 12 * ["ship"]
    assert await shop.state("order/7") == "failed"


async def test_a_saga(shop):
    await shop.fail("checkout/7", {})
    await play(shop, "A saga has failed")
    assert shop.done == ["reserve", "charge", "refund", "release"]
    assert (await result(shop.store, "checkout/7")).cancelled


async def test_a_step_that_was_cut_off(shop):
    await shop.fail("payout/7", cut_off=["pay"])
    await play(shop, "A step was cut off")
    assert shop.done == ["pay"]
    assert await result(shop.store, "payout/7") == Finished("receipt 7")


async def test_a_refund_before_the_failure(shop):
    await shop.fail("order/7")
    shop.down.clear()
    await play(shop, "The workflow has refunded, and then failed")
    assert shop.done == ["charge", "refund"]
    assert (await result(shop.store, "order/7")).cancelled


@pytest.mark.slow
async def test_a_batch(outage):
    billing = Billing(outage, declined=[7], down=range(20, 40))
    outage.functions["billing"] = billing.gathered
    await outage.fail("billing/1", 40)
    billing.down.clear()
    advice = await outage.do("show billing/1")
    assert "15 children have failed like invoice/21: ConnectionError" in advice
    assert "durable cancel invoice/7" in advice
    await outage.do("cancel invoice/7 --yes")
    assert "durable supply billing/1 'bill 7' VALUE --safe" in await outage.do("show billing/1")
    await outage.do("supply billing/1 'bill 7' 0 --safe")
    assert await outage.state("billing/1") == "failed"
    await outage.do("retry billing/1")
    # As the page says, children that have failed after their parent need further retries.
    assert set(await billing.follow_advice("billing/1")) <= {"retry"}
    assert sorted(billing.charged) == [n for n in range(40) if n != 7]
    assert await outage.state("billing/1") == "finished"
