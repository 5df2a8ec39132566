"""The Django and Flask examples under gunicorn, and with their one command."""

import json
import os
import signal
import socket
import subprocess
import sys
from contextlib import ExitStack, suppress
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

import pytest

from durable_conformance.servers._server import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.name != "posix", reason="gunicorn forks")]


class Site:
    """Processes on one database, one of which serves HTTP."""

    def __init__(self, url, stack):
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        self.environment = {**os.environ, "DATABASE_URL": url, "PORT": str(self.port)}
        self.url, self.stack = url, stack

    def spawn(self, *arguments):
        command = [sys.executable, "-m", *arguments]
        process = subprocess.Popen(command, env=self.environment, start_new_session=True)
        self.stack.callback(end_group, process)
        return process

    def gunicorn(self, application):
        self.spawn("gunicorn", "--preload", "-w2", f"-b127.0.0.1:{self.port}", application)

    def wait_for_server(self):
        def accepts():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", self.port)) == 0

        wait_until(accepts, "the server listens", 90)

    def ask(self, path, form=None):
        body = None if form is None else urlencode(form).encode()
        opener = build_opener(ProxyHandler({}))
        with opener.open(f"http://127.0.0.1:{self.port}{path}", body, timeout=60) as response:
            return json.load(response)

    def shows(self, path, expected):
        wait_until(lambda: self.ask(path) == expected, f"{path} shows {expected}", 60)


def end_group(process):
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()


@pytest.fixture
def site(request, store):
    url = store
    if request.param == "postgres":
        url = request.getfixturevalue("postgres_database").replace(":", "+psycopg:", 1)
    with ExitStack() as stack:
        yield Site(url, stack)


def subscribe_pay_and_cancel(site):
    site.wait_for_server()
    for _ in range(2):
        assert site.ask("/accounts", {"email": "ada@example.com"}) == {"id": 1}
    site.shows("/accounts/1", {"is_active": True, "invoices": [{"id": 1, "is_paid": False}]})
    for _ in range(2):
        site.ask("/invoices/1/paid", {})
    site.shows("/accounts/1", {"is_active": True, "invoices": [{"id": 1, "is_paid": True}]})
    site.ask("/accounts/1/cancel", {})
    site.shows("/accounts/1", {"is_active": False, "invoices": [{"id": 1, "is_paid": True}]})
    assert site.ask("/accounts", {"email": "ada@example.com"}) == {"id": 1}  # she returns
    site.ask("/invoices/1/paid", {})  # a late repeat does not pay the new invoice
    invoices = [{"id": 1, "is_paid": True}, {"id": 2, "is_paid": False}]
    site.shows("/accounts/1", {"is_active": True, "invoices": invoices})


def order_and_pay(site):
    site.wait_for_server()
    orders = [site.ask("/orders", {"item": "book", "request_id": one})["id"] for one in "aabcda"]
    assert orders == [1, 1, 2, 3, 4, 1]
    for order in orders:
        site.ask(f"/orders/{order}/payment", {"cents": 100 + order})
    for order in orders:
        site.shows(f"/orders/{order}", {"paid": 100 + order})


@pytest.mark.parametrize("site", ["postgres"], indirect=True)
def test_django_under_gunicorn(site):
    assert site.spawn("examples.django_shop", "migrate").wait() == 0
    site.gunicorn("examples.django_shop.wsgi")
    site.spawn("examples.django_shop", "durable_worker")
    subscribe_pay_and_cancel(site)


@pytest.mark.parametrize("site", ["postgres"], indirect=True)
def test_flask_under_gunicorn(site):
    site.gunicorn("examples.flask_shop:app")
    site.wait_for_server()
    site.spawn("durable_flow.worker", "examples.flask_shop", "--store", site.url)
    order_and_pay(site)


@pytest.mark.parametrize("site", ["sqlite"], indirect=True)
@pytest.mark.parametrize(
    ("example", "use"), [("django_shop", subscribe_pay_and_cancel), ("flask_shop", order_and_pay)]
)
def test_one_command_runs_it_until_ctrl_c(site, example, use):
    process = site.spawn(f"examples.{example}")
    use(site)
    os.killpg(process.pid, signal.SIGINT)
    assert process.wait() == 0
