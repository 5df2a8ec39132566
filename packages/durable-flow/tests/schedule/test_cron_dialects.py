"""Cron expressions that were copied from AWS, Quartz or Celery."""

import re
from datetime import UTC, datetime

import pytest
from shop import HOUR, Shop

from durable_flow.runtime import start, workflows
from durable_flow.schedule import Plan, State, schedule


def shop_in_april():
    shop = Shop()
    shop.clock.advance(datetime(2031, 4, 1, tzinfo=UTC) - shop.clock.now())  # a Tuesday
    return shop


@pytest.mark.parametrize(
    ("copied", "translation"),
    [
        ("0 12 * * ? *", "0 12 * * *"),
        ("cron(0 12 * * ? *)", "0 12 * * *"),
        ("0 18 ? * MON-FRI *", "0 18 * * mon-fri"),
        ("0/5 8-17 ? * 2-6 *", "0/5 8-17 * * mon-fri"),
        ("0 9 ? * 2#1 *", "0 9 * * mon#1"),
        ("0 9 ? * 2/2 *", "0 9 * * mon-sat/2"),
        ("0 9 ? * L *", "0 9 * * sat"),
        ("0 9 LW JUL ? 2031", "0 9 LW jul *"),
        ("0 9 ? * 6L", "0 9 * * friL"),
        ("0 9 ? * 3#2", "0 9 * * tue#2"),
        ("0 9 ? * 1,7", "0 9 * * sun,sat"),
        ("0 15 10 ? * 6L", "0 15 10 * * friL"),
        ("0 0 12 ? * 2-6", "0 0 12 * * mon-fri"),
        ("0 0 9 ? * L", "0 0 9 * * sat"),
        ("0 0 9 ? * 1-7", "0 0 9 * * sun-sat"),
        ("0 15 10 * * ? *", "0 15 10 * * *"),
    ],
)
async def test_a_foreign_expression_is_refused_with_its_translation(copied, translation, caplog):
    shop = Shop()
    with pytest.raises(ValueError, match=f"(AWS|Quartz).*rite {re.escape(repr(translation))}"):
        await schedule(shop.store, "report", copied)
    assert await workflows(shop.store) == []
    await schedule(shop.store, "report", translation)
    assert not caplog.messages


@pytest.mark.parametrize(
    ("copied", "interval"), [("rate(5 minutes)", "minutes=5"), (" Rate(1 day) ", "days=1")]
)
async def test_a_rate_of_aws_is_refused_with_its_interval(copied, interval):
    with pytest.raises(ValueError, match=re.escape(f"every=timedelta({interval})")):
        await schedule(Shop().store, "report", copied)


async def test_no_translation_is_recommended_that_would_be_refused():
    with pytest.raises(ValueError, match=r"AWS.*is invalid here: Bad day-of-month"):
        await schedule(Shop().store, "report", "0 9 15W * ? *")


@pytest.mark.parametrize(
    ("cron", "days", "advice"),
    [
        ("0 22 1-7 * sat", "Tue 2031-04-01, Wed 2031-04-02", "sat#1"),
        ("* * * 20 * Monday", "Mon 2031-04-07, Mon 2031-04-14, Sun 2031-04-20", "Celery"),
        ("0 9 ? * 2-6", "Fri 2031-04-04. ", "'0 9 * * mon-fri'"),
    ],
)
async def test_an_ambiguous_expression_is_accepted_with_its_next_days(cron, days, advice, caplog):
    await schedule(shop_in_april().store, "report", cron)
    (warning,) = caplog.messages
    assert all(part in warning for part in ("schedule:report", days, advice))


@pytest.mark.parametrize(
    "cron",
    [
        *("0 9 * * 2-6", "0 9 * * 5L", "0 9 ? * 0-4", "0 9 ? * 1-7", "0 9 ? * mon#2", "@weekly"),
        *("0 9 1 * ?", "0 9 */2 * mon", "0 0 9 * * ?", "0 0 9 ? * MON-FRI"),
    ],
)
async def test_twin_an_expression_with_one_meaning_is_accepted_silently(cron, caplog):
    await schedule(Shop().store, "report", cron)
    assert not caplog.messages


async def test_a_stored_expression_that_is_refused_now_keeps_its_days():
    async def report(run): ...

    shop = shop_in_april()
    due = datetime(2031, 4, 26, 9, tzinfo=UTC)  # the last Saturday
    state = State(Plan("0 9 ? * 6L", "UTC", "each"), due)
    await start(shop.store, "schedule:report", state.to_store())
    await shop.settle({"report": report}, 61 * 24 * HOUR)
    runs = [one.workflow[:17] for one in await workflows(shop.store, prefix="report/")]
    assert runs == ["report/2031-04-26", "report/2031-05-31"]
