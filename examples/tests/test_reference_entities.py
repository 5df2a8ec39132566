"""The remedies for the known limitations of entities."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import partial

import pytest

from durable_conformance.testing import skip_time
from durable_flow import Run, current_request, entity
from durable_flow.runtime import cancel, delete, revive, workflows
from examples.subscriptions import billing
from examples.subscriptions.provider import Provider
from examples.tests.backups import SqliteFile

HOUR, DAY = timedelta(hours=1), timedelta(days=1)
BILLING = [billing.subscription, billing.charge, billing.mail]


@pytest.fixture
def provider(tmp_path, monkeypatch):
    monkeypatch.setattr(billing, "provider", Provider(str(tmp_path / "provider.db")))
    return billing.provider


async def test_an_invoice_is_charged_once_across_a_restore(provider, tmp_path, monkeypatch):
    monkeypatch.setattr(billing, "TRIAL", -DAY)  # so the first charge is due immediately
    shop = SqliteFile(tmp_path)

    async def subscribe():
        async with shop.running(BILLING) as (store, work):
            await billing.subscription.send(store, 1, "subscribe", once="click")
            await work()
            return [one.workflow for one in await workflows(store, prefix="charge/")]

    async with shop.running(BILLING):
        pass
    shop.back_up()
    (first_job,) = await subscribe()
    shop.restore()
    (second_job,) = await subscribe()
    assert first_job != second_job
    assert provider.done_for("1").count("charge 1") == 1


async def test_a_subscription_notices_that_its_charge_was_cancelled(provider, durable):
    await billing.subscription.send(durable, 1, "subscribe", once="click")
    await skip_time(durable, [billing.subscription, billing.mail], until=14 * DAY + HOUR)
    (job,) = await workflows(durable, prefix="charge/")
    await cancel(durable, job.workflow)
    await skip_time(durable, BILLING, until=4 * DAY)
    assert "charge 1" not in provider.done_for("1")
    assert (await billing.subscription.state(durable, 1)).status == "past due"


def shelf_that_reserves(reserved, *, has_bug):
    async def reserve(item: str) -> None:
        reserved.append(item)

    @entity
    async def shelf(run: Run, item: str, items: list[str]) -> None:
        await run.step("reserve", reserve, item)
        if has_bug and item == "tea":
            raise KeyError(item)
        items.append(item)

    return shelf


async def held_up_by_tea(store, reserved):
    shelf = shelf_that_reserves(reserved, has_bug=True)
    for item in "tea", "milk":
        await shelf.send(store, 1, item, once=item)
    await skip_time(store, [shelf], until=3 * HOUR)
    assert await shelf.state(store, 1) == []
    return shelf_that_reserves(reserved, has_bug=False)


async def test_a_request_that_is_retried_after_a_fix_repeats_no_step(durable):
    fixed = await held_up_by_tea(durable, reserved := [])
    await revive(durable, fixed.id(1, "tea"))
    await skip_time(durable, [fixed], until=HOUR)
    assert await fixed.state(durable, 1) == reserved == ["tea", "milk"]


async def test_a_failed_request_that_is_deleted_does_not_run_again(durable):
    fixed = await held_up_by_tea(durable, reserved := [])
    await delete(durable, fixed.id(1, "tea"))
    await skip_time(durable, [fixed], until=DAY)
    assert (await fixed.state(durable, 1), reserved) == (["milk"], ["tea", "milk"])


@dataclass
class Loan:
    began: datetime | None = None
    reminders: int = 0


@pytest.mark.parametrize(("is_noted", "reminders"), [(True, 1), (False, 2)])
async def test_a_timer_that_the_state_has_noted_does_not_fire_after_a_deploy(
    durable, is_noted, reminders
):
    def timers(delay, state):
        if state.began and not (is_noted and state.reminders):
            yield state.began + delay, "remind"

    async def loan(run: Run, message: str, state: Loan) -> None:
        state.began = state.began or current_request(run).arrived_at
        state.reminders += message == "remind"

    for delay in DAY, 2 * DAY:
        deployed = entity(timers=partial(timers, delay))(loan)
        await deployed.send(durable, 1, "look", once=delay.days)
        await skip_time(durable, [deployed], until=3 * DAY)
    assert (await deployed.state(durable, 1)).reminders == reminders


async def test_two_keys_that_send_to_each_other_both_go_on(durable):
    @entity
    async def peer(run: Run, message: str, heard: list[str]) -> None:
        heard.append(message)
        request = current_request(run)
        if reply := {"begin": "question", "question": "answer"}.get(message):
            request.then(peer, 3 - int(request.key), reply)

    for key in 1, 2:
        await peer.send(durable, key, "begin", once="click")
    await skip_time(durable, [peer], until=HOUR)
    for key in 1, 2:
        assert sorted(await peer.state(durable, key)) == ["answer", "begin", "question"]


@dataclass
class Visits:
    count: int = 0


@dataclass
class VisitsWithAddress(Visits):
    address: str = ""


async def test_deleting_a_key_erases_a_field_that_its_class_has_lost(durable):
    @entity(name="guest")
    async def old(run: Run, address: str, state: VisitsWithAddress) -> None:
        state.address = address

    @entity(name="guest")
    async def new(run: Run, address: str, state: Visits) -> None:
        state.count += 1

    for number, deployed in enumerate([old, new]):
        await deployed.send(durable, 1, "1 High Street", once=number)
        await skip_time(durable, [deployed], until=HOUR)
    assert await old.state(durable, 1) == VisitsWithAddress(1, "1 High Street")
    await new.delete(durable, 1)
    assert not await workflows(durable)
