"""A workflow that waits for one signal again, as an operator sees and answers it."""

import asyncio
import html
import re
from datetime import timedelta

from click.testing import CliRunner

import durable_core
from asking import ask, console
from durable_conformance.testing import MemoryDurable
from durable_console._cli import main
from durable_core import Finished
from durable_flow._timeline.timeline import build_timeline
from durable_flow.runtime import Run, Worker, result, signal, start, status


async def expense(run: Run):
    await run.awaiting("approved", bool, timeout=timedelta(0), default=False)
    await run.awaiting("reminded", bool)
    return await run.awaiting("approved", bool)


async def in_second_wait(store):
    await start(store, "expense/1")
    await signal(store, "expense/1", "reminded", True)
    await Worker(store).settle({"expense": expense})


async def test_the_timeline_shows_a_late_signal_until_a_later_wait_takes_it():
    store = MemoryDurable()

    async def answers():
        history = await store.checkpointer.history("expense/1")
        one = await status(store, "expense/1")
        rows = build_timeline(one, history, None, await store.scheduler.now()).rows
        return {
            row.name: (row.written.value, row.is_default)
            for row in rows
            if row.kind == "answer" and row.name.startswith("approved")
        }

    await start(store, "expense/1")
    await Worker(store).settle({"expense": expense})
    await signal(store, "expense/1", "approved", True)
    assert await answers() == {"approved": (False, True), "approved (late signal)": (True, False)}
    await signal(store, "expense/1", "reminded", True)
    await Worker(store).settle({"expense": expense})
    assert await answers() == {
        "approved": (False, True),
        "approved (durable:wait 2)": (True, False),
    }


async def test_the_form_answers_the_later_wait():
    store = MemoryDurable()
    site = console(store, may_write=True)
    await in_second_wait(store)
    page = (await ask(site, "/workflow?id=expense/1")).text
    (key,) = set(re.findall(r'name="key" value="([^"]*)"', page))
    form = {"workflow": "expense/1", "key": html.unescape(key), "value": "true"}
    assert (await ask(site, "/answer", form)).status == 303
    await Worker(store).settle({"expense": expense})
    assert await result(store, "expense/1") == Finished(True)


def test_the_command_finds_the_later_wait_and_its_type_under_the_plain_key(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"

    async def with_store(work):
        async with durable_core.open(url) as store:
            await work(store)
            return await result(store, "expense/1")

    asyncio.run(with_store(in_second_wait))
    command = ["answer", "expense/1", "approved", "yes"]
    assert CliRunner().invoke(main, command, env={"DURABLE_URL": url}).output == "answered\n"
    ended = asyncio.run(with_store(lambda store: Worker(store).settle({"expense": expense})))
    assert ended == Finished(True)
