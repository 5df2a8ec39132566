"""`durable show` and the page say that a saga is undone, and offer nothing that would ship."""

import asyncio
import html
from contextlib import suppress
from datetime import timedelta

import pytest

from conformance.scenarios.operators.desk import Desk
from conformance.scenarios.operators.offers import forms_in, printed_in
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import GiveUp, Retry
from durable_flow.runtime import Worker, signal, start
from durable_flow.saga import Saga, Undone

ONCE = Retry(attempts=1)
REASON = "'ship' failed: ConnectionError: <b>ship</b> is down"


class Shop:
    def __init__(self, *down, caught=(), has_bug=False):
        self.down, self.caught, self.has_bug = down, caught, has_bug
        self.done = []
        self.store = MemoryDurable(clock=ManualClock())
        self.desk = Desk(self.store.memory)
        asyncio.run(start(self.store, "order/1"))
        self.work()

    async def do(self, action: str) -> None:
        if action in self.down:
            raise ConnectionError(f"<b>{action}</b> is down")
        self.done.append(action)

    async def order(self, run):
        with suppress(*self.caught):
            async with Saga(run) as saga:
                saga.undo("unlock", self.do, "unlock")
                saga.undo("refund", self.do, "refund")
                await run.step("charge", self.do, "charge")
                await run.step("ship", self.do, "ship", retry=ONCE)
        if self.has_bug:
            raise KeyError("address")

    def work(self):
        asyncio.run(Worker(self.store, retry=ONCE).settle({"order": self.order}))
        self.shown = self.desk.run("show order/1").text
        self.page = self.desk.page_of("order/1")

    def says(self, words):
        return words in self.shown and words in html.unescape(self.page)

    @property
    def offers(self):
        return [*printed_in(self.shown), *forms_in("order/1", self.page)]


@pytest.mark.parametrize("caught", [(), (Undone,)])
def test_an_undone_run_says_why_and_offers_no_retry_or_fork(caught, caplog):
    shop = Shop("ship", caught=caught)
    assert shop.says("Its saga was undone")
    assert "was undone: …" not in shop.shown
    assert "last failure" not in shop.shown
    assert shop.says(REASON)
    assert "<b>ship" not in shop.page
    assert "durable:undo" not in shop.shown
    assert {offer.verb for offer in shop.offers} <= {"cancel", "delete"}
    assert "durable retry" not in caplog.text


def test_an_undo_that_keeps_failing_is_shown_and_can_be_given_up():
    shop = Shop("ship", "refund")
    assert shop.says(f"is being undone ({REASON}), and waits for 'undo: refund'")
    assert "'undo: refund', which will not run" in shop.desk.run("delete order/1 --dry-run").text
    printed, form = (offer for offer in shop.offers if offer.given_up)
    assert printed == form
    assert shop.desk.run(str(printed)).is_accepted
    shop.work()
    assert shop.says("was undone, without 'undo: refund'")
    assert "waits" not in shop.shown
    assert shop.done == ["charge", "unlock"]


def test_the_wait_for_a_failed_child_is_not_shown_as_a_crash():
    store = MemoryDurable(clock=ManualClock())

    async def parcel(run):
        raise GiveUp("no courier")

    async def order(run):
        async with Saga(run):
            await run.child("send", "parcel/1", returns=object, queue="post")

    async def work():
        await start(store, "order/1")
        for _ in range(4):
            await Worker(store).settle({"order": order})
            await Worker(MemoryDurable(memory=store.memory, queue="post")).settle(
                {"parcel": parcel}
            )
            store.memory.clock.advance(timedelta(seconds=30))

    asyncio.run(work())
    shown = Desk(store.memory).run("show order/1").text
    assert "Its saga was undone" in shown
    assert "interrupted" not in shown


def test_a_bug_after_the_undos_can_be_retried():
    shop = Shop("ship", caught=(Undone,), has_bug=True)
    assert [str(offer) for offer in printed_in(shop.shown)] == ["retry order/1"]


def test_a_retry_of_an_undone_run_is_refused():
    shop = Shop("ship")
    reply = shop.desk.run("retry order/1")
    assert not reply.is_accepted
    assert "left out order/1, whose saga is undone: nothing was changed" in reply.text
    assert "start a new run under a new id" in reply.text
    assert "retried" not in reply.text
    assert "order/1 failed" in shop.desk.run("show order/1").text


def test_twin_a_forced_retry_gets_to_a_handler_that_a_deploy_has_added():
    shop = Shop("ship")
    shop.caught = (Undone,)
    assert shop.desk.run("retry order/1 --force").is_accepted
    shop.work()
    assert "order/1 finished" in shop.shown
    assert shop.done == ["charge", "refund", "unlock"]


def test_cancel_of_an_undone_run_does_not_doubt_its_refund():
    assert "refund" not in Shop("ship").desk.run("cancel order/1").text


def test_cancel_names_the_undo_that_a_failed_run_owes():
    async def broken(run):
        raise KeyError("address")

    shop = Shop("ship", "refund")
    shop.order = broken
    asyncio.run(signal(shop.store, "order/1", "wake", True))
    shop.work()
    said = shop.desk.run("cancel order/1 --dry-run").text
    assert "still owes 'undo: refund'" in said
    assert "may not run" not in said


def test_fork_is_refused():
    said = Shop("ship").desk.run("fork order/1 order/2 --before ship").text
    assert "it would keep 'charge', whose saga is undone" in said


def test_twin_a_completed_saga_is_an_ordinary_run():
    shop = Shop()
    assert "saga" not in shop.shown
    assert "fork" in {offer.verb for offer in shop.offers}
