"""`durable withdraw`, and `durable retry` of a cancelled job."""

import pytest
from click.testing import CliRunner

from durable_console._cli import main
from durable_core import Finished, Retry
from durable_flow import BlockingClient
from durable_flow.runtime import Worker


class Shop:
    def __init__(self, url, client):
        self.url, self.client, self.is_down = url, client, False

        @client.job(name="label", retry=Retry.forever(first=Retry().most))
        async def label() -> None:
            if self.is_down:
                raise ConnectionError

        self.label = label

    def work(self):
        self.client.call(lambda store: Worker(store, queues=["print"]).settle([self.label]))

    def enqueue(self):
        return self.label.options(key=7, queue="print").delay()

    def durable(self, line):
        result = CliRunner().invoke(main, [*line.split(), "--store", self.url])
        return result.exit_code, result.output


@pytest.fixture
def printer(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"
    with BlockingClient(url) as client:
        yield Shop(url, client)


def test_a_withdrawn_job_runs_again_only_if_it_is_named(printer):
    handle = printer.enqueue()
    assert printer.durable("withdraw label/7") == (0, "label/7 is withdrawn: it had not begun\n")
    printer.work()
    assert "`durable retry label/7 --force` runs it again" in printer.durable("show label/7")[1]
    printer.durable("retry --all --yes")
    printer.durable("retry --name label --yes")
    assert printer.durable("retry label/7 --force --dry-run")[0] == 0
    assert printer.durable("retry label/7")[0] == 1
    assert handle.result().cancelled
    assert printer.durable("retry label/7 --force")[0] == 0
    printer.work()
    assert handle.result() == Finished(None)
    assert printer.durable("withdraw label/7") == (1, "durable: label/7 has ended already\n")


def test_a_job_that_has_begun_is_not_withdrawn(printer):
    printer.is_down = True
    handle = printer.enqueue()
    printer.work()
    status, said = printer.durable("withdraw label/7")
    assert (status, handle.status().state) == (1, "retrying")
    assert "has begun, and goes on: `durable cancel label/7`" in said
