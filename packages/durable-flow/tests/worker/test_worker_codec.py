"""The worker command on a store that has a custom codec."""

import logging
import sys

import pytest

from durable_core import Finished
from durable_flow.blocking import BlockingClient
from durable_flow.worker import main

FLOWS = """
from durable_flow import JsonCodec, Retry, Run, workflow

class Reversing:
    def encode(self, value): return "!" + JsonCodec().encode(value)[::-1]
    def decode(self, encoded): return JsonCodec().decode(encoded[:0:-1])

codec = Reversing()

async def look_up() -> str:
    return "DE-7031"

@workflow(retry=Retry())
async def nightly(run: Run) -> str:
    return await run.step("look up", look_up)
"""
WORKER = ["coded_flows", "--store", "bank.db", "--burst"]


@pytest.fixture
def client(tmp_path, monkeypatch):
    (tmp_path / "coded_flows.py").write_text(FLOWS)
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(logging, "basicConfig", lambda **_: None)
    for name in "DURABLE_URL", "DURABLE_APP", "DJANGO_SETTINGS_MODULE":
        monkeypatch.delenv(name, raising=False)
    with BlockingClient("bank.db", codec=__import__("coded_flows").codec) as client:
        client.start("nightly/1")
        yield client
    del sys.modules["coded_flows"]


def test_a_worker_without_the_codec_saves_nothing_in_the_clear(client, capsys):
    assert main(WORKER) == 1
    assert "custom codec: pass the application's codec" in capsys.readouterr().err
    assert client.result("nightly/1") is None

    assert main([*WORKER, "--app", "coded_flows:codec"]) == 0
    assert client.result("nightly/1") == Finished("DE-7031")


def test_an_application_that_shares_the_store_names_the_default_codec(client):
    with BlockingClient("bank.db", queue="plain") as plain:
        plain.start("nightly/2")
        assert main([*WORKER, "--queue", "plain", "--app", "durable_core:JsonCodec"]) == 0
        assert plain.result("nightly/2") == Finished("DE-7031")
