"""In a browser, the overview leads to the answer and the remedy of each trouble in two clicks.

With DURABLE_SCREENSHOTS set to a folder, it leaves a picture of each page there.
"""

import asyncio
import os
import socket
import threading
from concurrent.futures import Future
from datetime import timedelta
from pathlib import Path

import pytest
import uvicorn
from bank import Bank, Deposit
from troubles import MINUTE, Office

from asking import console
from browser import MISSING
from durable_flow import Saga
from durable_flow.runtime import Worker, cancel, start, status

pytestmark = [pytest.mark.slow, pytest.mark.skipif(bool(MISSING), reason=MISSING)]
on_a_desktop = pytest.mark.parametrize("width", [1_200])

_FITS = "return document.documentElement.scrollWidth <= document.body.clientWidth"
_CUT_OFF = "return [...document.querySelectorAll(arguments[0])].some((one) => " + (
    "one.getBoundingClientRect().right > one.closest('li, tr').getBoundingClientRect().right + 1)"
)


class Operator:
    """Stages a trouble in the office, and looks for it from the overview."""

    def __init__(self, browser, url, office, loop, label):
        self.browser, self.office = browser, office
        self._url, self._loop, self._label = url, loop, label
        self._clicks = 0

    def do(self, work):
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(180)

    def open_overview(self):
        self._clicks = 0
        self.browser.open(f"{self._url}/overview")

    def click(self, selector):
        self._clicks += 1
        assert self._clicks <= 2
        self.browser.click(selector)

    def sees(self, selector, *texts):
        for text in texts:
            self.browser.wait_for(selector, text)
        assert self.browser.run(_FITS)
        assert not self.browser.run(_CUT_OFF, ".why, .names a")
        if folder := os.environ.get("DURABLE_SCREENSHOTS"):
            page = self.browser.run("return location.pathname.slice(1)")
            self.browser.picture(Path(folder, f"{self._label}-{page}.png"))


@pytest.fixture
def width():
    """That of a phone, on which a text is most likely to be cut off."""
    return 390


@pytest.fixture
def operator(request, window, width):
    started = Future()

    async def serve(listening):
        office = Office.in_memory()
        site = console(office.store, name="office", may_write=True)
        server = uvicorn.Server(uvicorn.Config(site, log_config=None, lifespan="off", ws="none"))
        started.set_result((office, server, asyncio.get_running_loop()))
        await server.serve(sockets=[listening])
        await office.close()

    with socket.create_server(("127.0.0.1", 0)) as listening:
        url = f"http://127.0.0.1:{listening.getsockname()[1]}"
        thread = threading.Thread(target=asyncio.run, args=(serve(listening),))
        thread.start()
        office, server, loop = started.result(180)
        try:
            window.look(width, 800, "light")
            window.complaints()
            yield Operator(window, url, office, loop, request.node.name)
            assert window.complaints() == []
        finally:
            server.should_exit = True
            window.open("about:blank")  # or the page would ask for a server that is gone
            thread.join(180)


def test_a_backlog_and_failures(operator):
    office = operator.office
    operator.do(office.back_up())
    office.clock.advance(6 * MINUTE)
    operator.open_overview()
    operator.sees("#name-send-mail", "the queue mail has no worker mail 2 0 0 3 0 6 min")
    operator.click("#name-send-mail td a[href$=due]")
    operator.sees(".workflows", "send/5", "send/6")
    assert "convert/7" not in operator.browser.text(".workflows")
    operator.sees(".remedy", "Start a worker with --queue mail")

    operator.open_overview()
    operator.click("#name-send-mail a[href$=failed]")
    operator.sees(".workflows", "send/3", "the mailbox is full")
    operator.click(".bulk a[href*=retry]")
    operator.sees("form button", "Retry 3 workflows")


def test_each_reason_for_not_running(operator):
    office = operator.office
    operator.do(office.start_worker("default", "web-1", 2, only=["scan", "convert"]))
    operator.do(office.run_at_limit())
    operator.do(office.run("default", "convert/1"))
    operator.do(office.enqueue("default", "convert/2", "convert/3", "covnert/1"))
    operator.do(cancel(office.store, "convert/3"))
    operator.do(office.enqueue("mail", "send/1"))
    for row, reason, remedy, cause in [
        ("scan-default", "the limit scanner is taken", "Raise the limit", "scan/1"),
        ("covnert-default", "knows the name covnert", "Check the spelling", "knows 2 names"),
        ("send-mail", "the queue mail has no worker", "--queue mail", "no worker"),
        ("convert-default", "the queue default are full", "Add a worker", "2 of 2"),
    ]:
        operator.open_overview()
        operator.sees(f"#name-{row}", reason)
        operator.click(f"#name-{row} .why")
        operator.sees(".remedy", remedy)
        operator.sees(".workflows", reason, "cancelling" if "full" in reason else "")
        operator.click(".remedy a")
        operator.sees(".entry:target, .entry[id^=worker]", cause)

    operator.do(office.store.pause_queue("mail"))
    operator.do(office.start_worker("mail", "mail-1", 1))
    office.is_repaired = True
    operator.open_overview()
    operator.click("#name-send-mail .why")
    operator.sees(".remedy", "The queue mail is paused")
    operator.click(".remedy button")
    operator.do(office.wait_for("send/1", "finished"))


@on_a_desktop
def test_a_job_that_keeps_its_worker(operator):
    office = operator.office
    operator.do(office.start_worker("default", "web-1", 8))
    operator.do(office.start_worker("mail", "worker-2", 2))
    for queue, workflow in ("mail", "convert/9"), ("default", "convert/5"), ("mail", "convert/1"):
        operator.do(office.run(queue, workflow))
        office.clock.advance(timedelta(seconds=15))
    operator.open_overview()
    operator.sees("#workers tbody tr", "worker-2 mail 2 of 2")
    operator.click("#workers tbody a")
    operator.sees(".entry", "worker-2 full Queue mail Slots in use 2 of 2", "convert/1")
    operator.sees(".entry li", "convert/9 for ")
    operator.click(".entry li a")
    operator.sees("h1", "convert/9")
    operator.sees(".acts", "Cancel")


def test_an_overdue_schedule(operator):
    operator.do(operator.office.miss_a_schedule())
    operator.open_overview()
    operator.sees("main", "The schedule digest is overdue")
    operator.click("main a[href^=schedules]")
    operator.sees(".entry", "digest overdue", "Start a worker with --queue mail")
    operator.sees(".runs", "finished", "ended", "the template is missing")
    operator.do(operator.office.start_worker("mail", "mail-1", 2))
    operator.do(operator.office.wait_for("schedule:digest", "sleeping"))
    operator.browser.open(operator.browser.run("return location.href.split('#')[0]"))
    assert operator.browser.text("h1") == "Schedules"


@on_a_desktop
def test_an_order_that_keeps_failing_is_given_up_only_after_a_confirmation(operator):
    store, refunds = operator.office.store, []

    async def refund() -> None:
        refunds.append("order/1")

    async def ship() -> None:
        raise KeyError("postcode")

    async def order(run):
        async with Saga(run) as saga:
            saga.undo("refund", refund)
            await saga.finish("ship", ship)

    async def work():
        await Worker(store, budget=store.scheduler.lease).settle([order])
        return (await status(store, "order/1")).state

    operator.do(start(store, "order/1"))
    for _ in range(4):
        operator.office.clock.advance(60 * MINUTE)
        operator.do(work())
    operator.open_overview()
    operator.sees(".keeps-failing", "order/1 has been failing for 3 h")
    operator.click(".keeps-failing a")
    operator.sees("#recovery", "Give up ship …")
    assert "Give up the step" not in operator.browser.text("#recovery")
    operator.click("#recovery [action=cancel]:has([name=step]) button")
    operator.sees("#confirmation", "'ship' may have taken effect", "Give up the step")
    assert (operator.do(work()), refunds) == ("retrying", [])

    operator.browser.confirm()
    operator.browser.wait_for("main", "cancellation requested")
    assert (operator.do(work()), refunds) == ("finished", ["order/1"])


def test_a_key_that_is_held_up(operator):
    bank = Bank(operator.office.store)
    operator.do(bank.deposit("booked", 1_000, "booked"))
    operator.do(bank.hold_up("in step"))
    operator.do(bank.deposit("evt_" + "0123456789" * 6, 5, "<b>" + "long" * 40))
    operator.open_overview()
    operator.sees(".held-up", "The entity account/7 is held up", "the bank is down")
    operator.click(".held-up a")
    operator.sees("#state", '"cents": 1100')
    operator.sees("#backlog", "2 messages", "<b>long")
    operator.sees("#timers", "statement")
    operator.browser.click("#recovery [action=cancel] button")
    operator.sees("#confirmation", "The state does not show what its steps have done")
    operator.sees("#subjects", "Its message: Deposit", '"cents": 20')
    operator.browser.confirm()
    operator.sees(".lead", "a request of the entity account/7")
    operator.do(bank.work())
    operator.browser.click(".lead a")
    operator.sees(".lead", "Entity, idle")
    operator.sees("#state", '"cents": 1108')
    operator.browser.click(".more a")
    operator.sees(".workflows", "account/7/booked")
    operator.browser.click(".workflows a[href$=booked]")
    operator.sees("#then", "receipt/", "ledger/main")


def test_the_keys_of_an_entity(operator):
    bank = Bank(operator.office.store, operator.office.clock)
    for key in "acme/shop", "100%", "a long key " * 12, *(f"user {n:02}" for n in range(50)):
        operator.do(bank.deposit("first", 5, key=key))
    operator.do(bank.hold_up("before"))
    operator.open_overview()
    operator.click(".names a[href='runs?name=account']")
    operator.sees("#keys", "acme/shop", "held up", "the bank is down")
    operator.click("#keys .more a")
    operator.sees(".keys", "100%", "user 45")
    operator.browser.click(".more a")
    operator.browser.wait_for(".keys", "user 49")
    operator.browser.click(".keys a")
    operator.sees("#state", "cents")


def test_a_workflow_that_waits_for_a_held_up_key(operator):
    bank = Bank(operator.office.store, operator.office.clock)

    async def order(run):
        await run.ask("pay", bank.account, 7, Deposit(5, "before"))

    bank.functions["order"] = order
    operator.do(start(bank.store, "order/1"))
    operator.do(bank.work())
    operator.open_overview()
    operator.click("nav a[href=list]")
    operator.click(".workflows a[href$='order/1']")
    operator.sees("main", "for the reply of account/7/", "no reply while account/7 is held up")
