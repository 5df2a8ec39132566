"""Chapters 1 to 6 of the guide print what they show, and their programs survive faults."""

import os
import re
import sys
from datetime import timedelta
from pathlib import Path

import pytest

from durable_conformance.testing import simulate
from durable_flow import Failed, Finished, NotAsked, OtherInput, Retry, Run, workflow
from durable_flow.schedule import schedule
from examples.tests.chapters import chapter, shop_after
from examples.tests.terminal import follow

HOUR, DAY = timedelta(hours=1), timedelta(days=1)
ALL_FAULTS = ["crash", "lost reply", "outage", "cancel"]


@pytest.fixture
def shop(at_root, tmp_path):
    with shop_after(6, tmp_path) as files:
        yield files


def mails_of(sim, shop, *modules):
    """Gives the modules a new mail service that faults can strike, and returns what it sends."""
    shop.services.done.clear()
    for module in modules:
        module.send_mail = sim.service(shop.services.send_mail, raises=TimeoutError)
    return shop.services.done.values()


@pytest.mark.slow
async def test_a_quote_is_mailed_once(shop):
    quote, question = shop.quotes.quote, shop.quotes.Question

    async def scenario(sim):
        mails = mails_of(sim, shop, shop.quotes)
        for _ in range(2):
            await quote.start(sim.store, 1, question("ada", "tea"))
        with pytest.raises(OtherInput):
            await quote.start(sim.store, 1, question("ada", "jam"))
        ended = await sim.run(until=quote.id(1))
        assert ended == Finished(300) or sim.cancelled
        assert list(mails) == ["mail to ada: tea costs 300"] or (sim.cancelled and not mails)

    await simulate(scenario, [quote], fail_on_io=True)


@pytest.mark.slow
@pytest.mark.parametrize("number", range(2, 7))
def test_a_chapter_prints_what_it_shows(number, at_root, tmp_path, monkeypatch):
    url = re.search(r"export DURABLE_URL=(\S+)", chapter(1).read_text("utf-8"))[1]
    monkeypatch.setenv("DURABLE_URL", url)
    monkeypatch.setenv("PATH", str(Path(sys.executable).parent), prepend=os.pathsep)
    text = chapter(number).read_text("utf-8")
    blocks = re.findall(r"^```console\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    assert blocks
    with shop_after(number, tmp_path):
        for block in blocks:
            follow(block)


async def test_the_stock_is_counted(shop):
    async def scenario(sim):
        await shop.replay.stock.start(sim.store, 1)
        assert await sim.run(until="stock/1") == Finished(7) or sim.cancelled

    await simulate(scenario, [shop.replay.stock])


@pytest.mark.slow
async def test_a_lost_reply_sends_no_second_welcome(shop):
    async def scenario(sim):
        mails = mails_of(sim, shop, shop.twice)
        shop.twice.lost_replies[:] = [TimeoutError()]
        await shop.twice.welcome.start(sim.store, 1)
        await sim.run(until="welcome/1")
        assert list(mails) == ["mail to ada: Welcome"] or (sim.cancelled and not mails)

    await simulate(scenario, [shop.twice.welcome])


@pytest.mark.slow
async def test_a_job_with_a_key_is_sent_once(shop):
    async def scenario(sim):
        mails = mails_of(sim, shop, shop.jobs)
        for _ in range(2):
            await shop.jobs.mail.options(key=42).adelay("ada", "Thank you")
            await sim.run(until=HOUR)
        with pytest.raises(OtherInput):
            await shop.jobs.mail.options(key=42).adelay("bob", "Thank you")
        assert list(mails) == ["mail to ada: Thank you"] or (sim.cancelled and not mails)

    await simulate(scenario, [shop.jobs.mail])


@pytest.mark.slow
@pytest.mark.parametrize("item", ["tea", "unicorn"])
async def test_a_price_list_is_sent_or_the_owner_is_told(shop, item):
    sent, told = "mail to ada: tea 300", "mail to owner: ada may lack a price list"

    async def scenario(sim):
        mails = mails_of(sim, shop, shop.pricelists)
        await shop.pricelists.pricelist.adelay("ada", [item])
        await sim.run(until=HOUR)
        if item == "unicorn":
            assert list(mails) == [told]
        elif sim.cancelled:
            assert list(mails) in ([sent], [told], [sent, told])
        else:
            assert list(mails) == [sent]

    await simulate(scenario, [shop.pricelists.pricelist])


@pytest.mark.slow
async def test_each_day_gets_its_report_after_three_nights_without_a_worker(shop):
    async def scenario(sim):
        mails, days = mails_of(sim, shop, shop.nightly), set()

        async def customers_on(day):
            days.add(day)
            return ["ada"]

        shop.nightly.customers_on = customers_on
        await schedule(
            sim.store, shop.nightly.report, "30 2 * * *", zone="Europe/Berlin", missed="each"
        )
        await sim.run(until=timedelta(minutes=1))
        sim.clock.advance(3 * DAY)
        await sim.run(until=HOUR)
        assert len(set(mails)) == len(mails)
        assert len(mails) == len(days) == 3 or sim.cancelled

    await simulate(scenario, [shop.nightly.report])


@pytest.mark.slow
async def test_each_advert_is_sent_once(shop):
    async def scenario(sim):
        mails = mails_of(sim, shop, shop.limited)
        for to in "ada", "bob":
            await shop.limited.advert.adelay(to)
        await sim.run(until=HOUR)
        assert len(set(mails)) == len(mails)
        assert len(mails) == 2 or sim.cancelled

    await simulate(scenario, [shop.limited.advert])


@pytest.mark.slow
async def test_the_index_gets_the_last_edit(shop):
    async def scenario(sim):
        prices, indexed = {}, []

        async def price_of(item: str) -> int:
            indexed.append(prices[item])
            return prices[item]

        shop.search.price_of = price_of
        for cents in 300, 400:
            prices["tea"] = cents
            await shop.search.reindex.options(waiting_key="tea").adelay("tea")
            await sim.run(until=HOUR)
        assert indexed[-1:] == [400] or sim.cancelled

    await simulate(scenario, [shop.search.reindex])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("item", "answer"), [("tea", "300 cents"), ("unicorn", "Declined: unknown item")]
)
async def test_only_a_refusal_is_reported_as_one(shop, item, answer):
    async def scenario(sim):
        await shop.prices.price.start(sim.store, 1, item)
        assert await sim.run(until="price/1") == Finished(answer) or sim.cancelled

    await simulate(scenario, [shop.prices.price], fail_on_io=True)


@pytest.mark.parametrize("is_down", [False, True])
async def test_a_workflow_continues_without_its_mail(shop, is_down):
    @workflow(retry=Retry.forever())
    async def order(run: Run) -> str:
        await shop.notices.try_to_mail(run, "receipt", "ada", "Shipped")
        return "shipped"

    async def no_mail(to: str, text: str, key: str) -> None:
        raise ConnectionError

    async def scenario(sim):
        mails = mails_of(sim, shop, shop.notices)
        if is_down:
            shop.notices.send_mail = no_mail
        await order.start(sim.store, 1)
        assert await sim.run(until="order/1") == Finished("shipped") or sim.cancelled
        assert len(mails) == (not is_down) or sim.cancelled

    await simulate(scenario, [order], skip=ALL_FAULTS if is_down else [])


@pytest.mark.slow
async def test_a_review_is_asked_for_after_a_week(shop):
    async def scenario(sim):
        mails = mails_of(sim, shop, shop.reviews)
        await shop.reviews.ask_for_review.start(sim.store, 1, "ada")
        await sim.run(until=7 * DAY - HOUR)
        assert not mails
        await sim.run(until=2 * HOUR)
        assert list(mails) == ["mail to ada: How was it?"] or (sim.cancelled and not mails)

    await simulate(scenario, [shop.reviews.ask_for_review])


@pytest.mark.parametrize(
    ("hours", "most_mails", "skip"),
    [
        (0, 1, ALL_FAULTS),
        (12, 1, ALL_FAULTS),
        pytest.param(36, 2, [], marks=pytest.mark.slow),
        (60, 3, ALL_FAULTS),
    ],
)
async def test_the_first_decision_counts_and_ends_the_reminders(shop, hours, most_mails, skip):
    discount, decide = shop.discounts.discount, shop.discounts.decide

    async def scenario(sim):
        mails = mails_of(sim, shop, shop.discounts)
        assert await decide(sim.store, 1, True) == "unknown"
        await discount.start(sim.store, 1, "ada")
        if hours:
            await sim.run(until=hours * HOUR)
        for is_approved in False, False, True:
            await decide(sim.store, 1, is_approved)
        assert await sim.run(until=discount.id(1)) == Finished("rejected") or sim.cancelled
        assert 1 <= len(mails) <= most_mails or (sim.cancelled and not mails)

    await simulate(scenario, [discount], skip=skip, fail_on_io=True)


async def test_a_cancelled_discount_is_closed(shop):
    discount = shop.discounts.discount

    async def scenario(sim):
        await discount.start(sim.store, 1, "ada")
        await sim.run(until=HOUR)
        await discount.cancel(sim.store, 1)
        await sim.run(until=HOUR)
        assert await shop.discounts.decide(sim.store, 1, True) == "closed"

    await simulate(scenario, [discount], skip=ALL_FAULTS)


async def test_a_discount_expires_after_two_reminders(shop):
    discount = shop.discounts.discount

    async def scenario(sim):
        mails = mails_of(sim, shop, shop.discounts)
        with pytest.raises(NotAsked) as refused:
            await discount.signal(sim.store, 1, "decision", True)
        assert refused.value.state is None
        await discount.start(sim.store, 1, "ada")
        assert await sim.run(until=discount.id(1)) == Finished("expired")
        assert ["Reminder" in mail for mail in mails] == [False, True, True]

    await simulate(scenario, [discount], skip=ALL_FAULTS)


@pytest.mark.parametrize("hours", [1, 30], ids=["in time", "late"])
async def test_a_decision_counts_without_a_reminder_if_no_worker_has_run(shop, hours):
    discount = shop.discounts.discount

    async def scenario(sim):
        mails = mails_of(sim, shop, shop.discounts)
        await discount.start(sim.store, 1, "ada")
        await sim.run(until=HOUR)
        sim.clock.advance(hours * HOUR)
        await shop.discounts.decide(sim.store, 1, True)
        sim.clock.advance(2 * DAY)
        assert await sim.run(until=discount.id(1)) == Finished("approved")
        assert list(mails) == ["mail to owner: A discount for ada?"]

    await simulate(scenario, [discount], skip=ALL_FAULTS)


async def test_no_reminder_follows_a_decision_that_came_in_an_outage_of_the_mail(shop):
    discount = shop.discounts.discount

    async def no_mail(to: str, text: str, key: str) -> None:
        raise ConnectionError

    async def scenario(sim):
        mails = mails_of(sim, shop, shop.discounts)
        await discount.start(sim.store, 1, "ada")
        await sim.run(until=DAY - HOUR)
        shop.discounts.send_mail = no_mail
        await sim.run(until=HOUR + timedelta(minutes=10))
        await shop.discounts.decide(sim.store, 1, True)
        shop.discounts.send_mail = shop.services.send_mail
        assert await sim.run(until=discount.id(1)) == Finished("approved")
        assert list(mails) == ["mail to owner: A discount for ada?"]

    await simulate(scenario, [discount], skip=ALL_FAULTS)


@pytest.mark.slow
async def test_a_delivery_is_noticed(shop):
    async def scenario(sim):
        arrival = sim.clock.now() + 2 * HOUR

        async def is_delivered(parcel: str) -> bool:
            return sim.clock.now() >= arrival

        shop.tracking.is_delivered = is_delivered
        await shop.tracking.track.start(sim.store, 1, "parcel")
        ended = await sim.run(until="track/1")
        assert ended == Finished("delivered") or (sim.cancelled and isinstance(ended, Failed))

    await simulate(scenario, [shop.tracking.track], fail_on_io=True)


@pytest.mark.slow
async def test_tracking_ends_after_three_days_if_the_carrier_never_answers(shop):
    async def is_delivered(parcel: str) -> bool:
        raise ConnectionError

    async def scenario(sim):
        shop.tracking.is_delivered = is_delivered
        started = sim.clock.now()
        await shop.tracking.track.start(sim.store, 1, "parcel")
        assert await sim.run(until="track/1") == Finished("unknown")
        assert 3 * DAY <= sim.clock.now() - started <= 3 * DAY + HOUR

    await simulate(scenario, [shop.tracking.track], skip=ALL_FAULTS)
