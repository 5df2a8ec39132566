"""Workflows that wait for people: approvals, reminders, and races against a timer."""

import asyncio

from conformance.scenarios.applications.application import (
    DAY,
    HOUR,
    MINUTE,
    Applications,
    Setting,
    Story,
)
from conformance.scenarios.applications.world import Refused, service
from durable_core import Cancelled, Retry

APPLICATIONS = Applications()
application = APPLICATIONS.add
RETRY = Retry(first=MINUTE, attempts=3)
APPROVED = Setting("it is approved", signals=[(DAY + 6 * HOUR, "approved", True)])
SILENCE = Setting("nobody answers")
PAID = Setting("it is paid", signals=[(DAY, "paid", True)])


def request_is_closed(story: Story) -> None:
    assert story.did("open") == story.did("close")
    if story.did("pay"):
        assert story.came("approved") < story.began("pay")
        assert story.did("remind 0") or story.came("approved") < DAY + HOUR
    assert story.is_cancelled or story.did("pay") == (story.came("approved") < 2 * DAY)
    assert story.returned("paid") <= story.did("pay")


@application(request_is_closed, APPROVED, SILENCE, cleanups=["close"])
async def expense_with_reminders(run):
    await run.step("open", service.open)
    approval = asyncio.create_task(run.awaiting("approved", bool))
    try:
        for day in range(2):
            timer = asyncio.create_task(run.sleep(f"day {day}", DAY))
            done, _ = await asyncio.wait([approval, timer], return_when=asyncio.FIRST_COMPLETED)
            if approval in done and approval.result():
                timer.cancel()
                await run.step("pay", service.pay)
                return "paid"
            await timer
            await run.step(f"remind {day}", service.remind, day)
        return "expired"
    finally:
        approval.cancel()
        await run.step("close", service.close)


def reminded_in_time(story: Story) -> None:
    if not story.is_cancelled:
        assert min(story.ended("remind"), story.came("approved")) < DAY + HOUR
        assert "remind" not in story.ended_after("approved")
        assert story.did("sign")


@application(
    reminded_in_time,
    Setting("it takes a week", signals=[(7 * DAY, "approved", True)]),
    known_timed_break="a signal waits for the retry of a failed step that has no `retry=`",
)
async def contract_with_a_background_reminder(run):
    async def remind():
        await run.sleep("a day", DAY)
        await run.step("remind", service.remind)

    await run.step("send", service.send)
    reminding = asyncio.create_task(remind())
    try:
        await run.awaiting("approved", bool)
    finally:
        reminding.cancel()
    await run.step("sign", service.sign)
    return "signed"


def collected_only_when_overdue(story: Story) -> None:
    assert not story.did("collect") or story.effects["collect"] >= 30 * DAY
    assert story.returned("overdue") <= story.did("collect")
    assert not (story.did("collect") and story.did("thank"))
    assert not story.did("collect") or story.came("paid") > 30 * DAY


@application(collected_only_when_overdue, PAID, SILENCE)
async def invoice(run):
    await run.step("send", service.send)
    paid = asyncio.create_task(run.awaiting("paid", bool))
    due = asyncio.create_task(run.sleep("due", 30 * DAY))
    done, _ = await asyncio.wait([paid, due], return_when=asyncio.FIRST_COMPLETED)
    for task in (paid, due):
        task.cancel()
    if due in done:
        await run.step("collect", service.collect)
        return "overdue"
    await run.step("thank", service.thank)
    return "paid"


def shipped_only_when_paid(story: Story) -> None:
    assert not story.did("ship") or story.came("paid") <= story.effects["ship"] < 2 * DAY
    assert story.did("reserve") == (story.did("ship") != story.did("release"))


@application(shipped_only_when_paid, PAID, SILENCE, cleanups=["release"])
async def reservation(run):
    await run.step("reserve", service.reserve)
    is_shipped = False
    expiry = asyncio.create_task(run.sleep("expiry", 3 * DAY))
    paid = asyncio.create_task(run.awaiting("paid", bool))
    try:
        try:
            done, _ = await asyncio.wait([expiry, paid], return_when=asyncio.FIRST_COMPLETED)
        finally:
            expiry.cancel()
            paid.cancel()
        if paid not in done:
            return "expired"
        await run.step("ship", service.ship)
        is_shipped = True
        return "shipped"
    finally:
        if not is_shipped:
            await run.step("release", service.release)


def budget_is_spent_or_freed(story: Story) -> None:
    assert story.did("hold") == (story.did("buy") != story.did("free"))
    last_approval = min(story.came("finance"), story.came("approved"))
    assert not story.did("buy") or story.effects["buy"] > last_approval


@application(
    budget_is_spent_or_freed,
    Setting("both agree", signals=[(HOUR, "manager", True), (DAY + HOUR, "finance", True)]),
    Setting("one is silent", signals=[(HOUR, "manager", True)]),
    cleanups=["free"],
)
async def purchase_with_two_approvers(run):
    async def ask(who):
        await run.step(f"ask {who}", service.ask, who)
        return await run.awaiting(who, bool, timeout=2 * DAY, default=False)

    await run.step("hold", service.hold)
    is_bought = False
    try:
        if all(await asyncio.gather(ask("manager"), ask("finance"))):
            await run.step("buy", service.buy)
            is_bought = True
    finally:
        if not is_bought:
            await run.step("free", service.free)
    return "decided"


@application(budget_is_spent_or_freed, APPROVED, SILENCE, cleanups=["free"])
def plain_purchase(run):
    run.step("hold", service.hold)
    try:
        if not run.awaiting("approved", bool, timeout=2 * DAY, default=False):
            raise Refused
        run.step("buy", service.buy, retry=RETRY)
    except Refused:
        run.step("free", service.free, retry=RETRY)
        return "refused"
    except Cancelled:
        run.step("free", service.free, retry=RETRY)
        raise
    return "bought"


def one_model_is_served(story: Story) -> None:
    assert story.returned("served") <= story.did("serve")
    assert story.did("serve") <= (story.did("train") or story.did("reuse"))


@application(one_model_is_served, cleanups=["reuse"])
async def model_with_a_time_limit(run):
    try:
        async with asyncio.timeout(5):
            await run.step("train", service.train_for_long)
    except TimeoutError:
        await run.step("reuse the last", service.reuse)
    await run.sleep("night", HOUR)
    await run.step("serve", service.serve)
    return "served"


def basket_is_bought_or_put_back(story: Story) -> None:
    if story.did("check_out"):
        assert story.items("reserve") == {"tea", "milk"}
        assert not story.items("put_back")
    else:
        assert story.items("reserve") == story.items("put_back")


@application(
    basket_is_bought_or_put_back,
    Setting("two items", signals=[(10 * MINUTE, None, "tea"), (30 * MINUTE, None, "milk")]),
    cleanups=["put_back"],
)
async def basket(run):
    items, last = [], None
    try:
        while messages := await run.receive(f"after {len(items)}", str, after=last, timeout=HOUR):
            for message in messages:
                await run.step(f"reserve {message.value}", service.reserve, message.value)
                items.append(message.value)
            last = messages[-1].key
        await run.step("check out", service.check_out)
    except Cancelled:
        await run.each("put back", service.put_back, items)
        raise
    return "bought"
