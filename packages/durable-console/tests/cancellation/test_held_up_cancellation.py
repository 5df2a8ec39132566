"""`durable show` and the page say that a cancellation waits for a step, and offer the ways on."""

import asyncio
import html
from datetime import timedelta

import pytest
from click.testing import CliRunner

import durable_core
from asking import ask, confirm, console
from durable_console._cli import main
from durable_core import Cancelled, Retry
from durable_flow.runtime import Run, Worker, cancel, result, start


class Shop:
    """An order that is cancelled while its fallback is down."""

    def __init__(self, url):
        self.url = url
        self.is_down = True
        self.done = []

    async def do(self, what: str) -> None:
        if what == "ship" and self.is_down:
            raise ConnectionError
        self.done.append(what)

    async def order(self, run: Run) -> None:
        try:
            try:
                raise KeyError
            except KeyError:
                await run.step("<ship>", self.do, "ship", retry=Retry(first=timedelta(minutes=5)))
            await run.awaiting("delivered", bool)
        except Cancelled:
            await run.step("refund", self.do, "refund")
            raise

    def with_store(self, work):
        async def opened():
            async with durable_core.open(self.url) as store:
                return await work(store)

        return asyncio.run(opened())

    def settle(self):
        self.with_store(lambda store: Worker(store).settle({"order": self.order}))
        return self.with_store(lambda store: result(store, "order/1"))

    def command(self, *arguments):
        return CliRunner().invoke(main, arguments, env={"DURABLE_URL": self.url})

    def page(self, *, may_write):
        def get(store):
            return ask(console(store, may_write=may_write), "/workflow?id=order/1")

        return self.with_store(get).text

    def post(self, action, **form):
        def post(store):
            data = {"workflow": "order/1", **form}
            return confirm(console(store, may_write=True), f"/{action}", data)

        return self.with_store(post)


@pytest.fixture
def shop(tmp_path):
    shop = Shop(f"sqlite:///{tmp_path}/shop.db")
    shop.with_store(lambda store: start(store, "order/1"))
    shop.settle()
    shop.with_store(lambda store: cancel(store, "order/1"))
    assert shop.settle() is None
    return shop


def test_show_and_a_read_only_page_name_both_commands(shop):
    page = shop.page(may_write=False)
    assert "<ship>" not in page
    for shown in shop.command("show", "order/1").stdout, html.unescape(page):
        assert "cancellation waits for the cleanup step '<ship>'" in shown
        assert "durable retry order/1" in shown
        assert "durable cancel order/1 --give-up '<ship>'" in shown


def test_the_retry_runs_the_step_now(shop):
    shop.is_down = False
    assert shop.command("retry", "order/1").exit_code == 0
    assert shop.settle().cancelled
    assert shop.done == ["ship", "refund"]
    assert "waits for the cleanup" not in shop.command("show", "order/1").stdout


@pytest.mark.parametrize("which", [["order/1"], ["--prefix", "order/"]], ids=["one", "filter"])
def test_the_cli_gives_it_up(shop, which):
    planned = shop.command("cancel", *which, "--give-up", "<ship>", "--dry-run")
    assert "and give up the step '<ship>'" in planned.output
    assert shop.command("cancel", *which, "--give-up", "<ship>", "--yes").exit_code == 0
    assert shop.settle().cancelled
    assert shop.done == ["refund"]


def test_another_name_is_refused(shop):
    refused = shop.command("cancel", "order/1", "--give-up", "ship", "--yes")
    assert refused.exit_code == 1
    assert "order/1 does not wait for 'ship'" in refused.output
    assert "would wait for '<ship>'" in refused.output


@pytest.mark.slow
def test_the_page_gives_it_up(shop):
    page = shop.page(may_write=True)
    assert "Retry the step" in page
    assert '<input type="hidden" name="step" value="&lt;ship&gt;">' in page
    shop.post("cancel", step="<ship>")
    assert shop.settle().cancelled
    assert shop.done == ["refund"]


@pytest.mark.parametrize(
    ("step", "shown", "done"),
    [("<ship>", "Done: requested", ["refund"]), ("x" * 5_000, "does not wait for", [])],
    ids=["name", "long"],
)
def test_the_bulk_form_gives_it_up_or_says_why_not(shop, step, shown, done):
    async def post(store):
        site = console(store, may_write=True)
        answer = await confirm(site, "/bulk", {"action": "cancel", "count": "1", "step": step})
        async with asyncio.timeout(60):
            while shown not in answer.text:
                answer = await ask(site, "/jobs")
                await asyncio.sleep(0)

    shop.with_store(post)
    shop.settle()
    assert shop.done == done
