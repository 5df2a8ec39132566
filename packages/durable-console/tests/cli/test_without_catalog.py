"""The commands on a split store, which has no catalog."""

import asyncio
import json
import sys
from datetime import timedelta
from types import SimpleNamespace

import pytest
from click.testing import CliRunner

from durable_conformance.memory import Memory, MemoryDurable
from durable_console._cli import main
from durable_split import SplitDurable

NOW, HOUR = timedelta(0), timedelta(hours=1)


@pytest.fixture
def command(monkeypatch):
    memory = Memory()

    def split():
        whole = MemoryDurable(memory=memory)
        return SplitDurable(whole.checkpointer, whole.scheduler)

    async def fill():
        store = split()
        for workflow in ("done", "broken", "busy"):
            await store.arrive(workflow, "input", "tea")
        done, broken, busy = await store.begin(NOW, HOUR, limit=3)
        await store.checkpointer.record(busy.holder, "brew", "a pot")
        await store.finish(done, "served")
        await store.fail(broken, "no water", None)

    asyncio.run(fill())
    monkeypatch.setitem(sys.modules, "split_shop", SimpleNamespace(store=split))
    return lambda *words: CliRunner().invoke(main, [*words, "--app", "split_shop:store"])


def test_show_tells_what_the_records_know(command):
    assert command("show", "done").output.startswith("done finished\n")
    assert command("show", "broken").output.startswith("broken failed: no water\n")
    busy = command("show", "busy", "--values").output
    assert busy.startswith("busy unfinished")
    assert "a pot" in busy
    assert json.loads(command("show", "busy", "--json").output)["state"] == "unfinished"
    assert "there is no workflow other" in command("show", "other").output


def test_other_commands_name_the_protocol(command):
    refused = command("list")
    assert refused.exit_code == 1
    assert "durable_core.contract.Catalog" in refused.output
