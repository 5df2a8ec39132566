"""The size limits of the application's store hold for the command, the pages and blocking code."""

import sys
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

import durable_core
from asking import ask, console
from durable_conformance.memory import MemoryDurable
from durable_console._cli import main
from durable_core import SizeLimits, TooLarge, set_limits
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Worker, start

pytestmark = pytest.mark.slow

LIMITS = SizeLimits(value=100, messages=1)
LARGE = "x" * 200
REFUSAL = "202 bytes, and the limit is 100"


async def wait_for_text(store):
    await start(store, "w/1")
    await Worker(store).settle(lambda run: run.awaiting("go", str))


@pytest.fixture
def client(tmp_path):
    with BlockingClient(f"sqlite:///{tmp_path}/sizes.db", limits=LIMITS) as opened:
        opened.call(wait_for_text)
        opened.send("w/1", "first")
        yield opened


def test_a_blocking_client_refuses(client):
    for call in (
        lambda: client.start("w/2", LARGE),
        lambda: client.start_many({"w/2": LARGE}),
        lambda: client.answer("w/1", "go", LARGE),
        lambda: client.signal("w/1", "later", LARGE),
        lambda: client.send("w/2", LARGE, start=None),
    ):
        with pytest.raises(TooLarge, match="bytes, and the limit is 100"):
            call()
    with pytest.raises(TooLarge, match="1 unread messages"):
        client.send("w/1", "second")


@pytest.mark.parametrize(
    ("arguments", "refusal"),
    [
        (["start", "w/2", LARGE], REFUSAL),
        (["answer", "w/1", "go", LARGE], REFUSAL),
        (["send", "w/1", "second"], "1 unread messages, and the limit is 1"),
    ],
    ids=["start", "answer", "send"],
)
def test_the_command_refuses(client, tmp_path, monkeypatch, arguments, refusal):
    def store():
        return durable_core.open(tmp_path / "sizes.db", limits=LIMITS)

    monkeypatch.setitem(sys.modules, "limited", SimpleNamespace(store=store))
    environment = {"DURABLE_APP": "limited:store", "DURABLE_URL": None}
    ran = CliRunner().invoke(main, [*arguments, "--text"], env=environment)
    assert ran.exit_code == 1
    assert refusal in " ".join(ran.output.split())


async def test_the_pages_refuse():
    store = MemoryDurable()
    set_limits(store, LIMITS)
    await wait_for_text(store)
    form = {"workflow": "w/1", "key": "go", "value": f'"{LARGE}"'}
    page = await ask(console(store, may_write=True), "/answer", form)
    assert (page.status, REFUSAL in page.text) == (400, True)
