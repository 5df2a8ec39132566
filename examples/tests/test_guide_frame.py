"""The guides to transactions, synchronous code, jobs, frameworks, encryption and migration."""

import asyncio
import re
import sqlite3
from contextlib import closing
from datetime import timedelta
from importlib import import_module

import pytest
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Finished
from durable_flow.runtime import Worker, serve
from examples.tests.pages import GUIDE, Page

MINUTE = timedelta(minutes=1)


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


async def test_an_order_and_its_workflow_are_one_commit():
    page = Page("exactly-once")
    async with serve("sqlite:///shop.db", page["order"]) as store:
        with closing(sqlite3.connect("shop.db", isolation_level=None)) as file:
            file.execute("CREATE TABLE orders (number INTEGER PRIMARY KEY, request_id TEXT UNIQUE)")
            file.execute("CREATE TABLE stock AS SELECT 'piano' AS item, 3 AS free")
        await page["place_order"](store, "a", "piano")
        assert await page["order"].result(store, 1, wait=MINUTE) == Finished(True)
        for request_id in "aba":
            await page["place_order"](store, request_id, "piano")
        assert len(await store.workflows()) == 2


async def test_the_last_item_is_reserved_once_in_spite_of_crashes():
    order = Page("exactly-once")["order"]
    with closing(sqlite3.connect("shop.db", isolation_level=None)) as file:
        file.execute("CREATE TABLE stock AS SELECT 'piano' AS item, 2 AS free")
        for is_reserved, free in (True, 1), (True, 0), (False, 0):
            survived = await crash_everywhere(order, value="piano", store="sqlite:///shop.db")
            assert survived.value is is_reserved
            assert file.execute("SELECT free FROM stock").fetchall() == [(free,)]


def test_the_blocking_client_starts_and_signals_a_plain_workflow():
    page = Page("synchronous")
    with page["client"] as client:
        page["register"](42, "ada@example.com")
        client.signal(page["signup"], 42, "confirmed", True)
        client.call(lambda store: Worker(store).settle(page["signup"]))
        client.signal(page["signup"], 42, "confirmed", True)  # a repeat is accepted
        assert client.result(page["signup"], 42, wait=MINUTE) == Finished(
            "receipt for ada@example.com"
        )


async def test_the_codec_hides_an_input_and_a_reason(tmp_path, capsys):
    await Page("encryption")["main"]()
    assert "account DE-7031 is closed" in capsys.readouterr().out
    assert b"DE-7031" not in (tmp_path / "bank.db").read_bytes()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("module", "name", "value", "said"),
    [
        ("openai_agents", "desk", "My tea was lost.", "You have your money back."),
        ("langgraph", "refunds", 42, "paid back"),
    ],
)
async def test_an_agent_pays_back_after_an_approval(module, name, value, said):
    questions = import_module(f"durable_ai.{module}").questions
    agent = (await asyncio.to_thread(Page, "agents"))[name]
    async with serve("sqlite:///agents.db", agent) as store:
        await agent.start(store, 1, value)
        (question,) = await questions(store, agent.id(1), wait=MINUTE)
        await agent.signal(store, 1, question.key, True)
        assert await agent.result(store, 1, wait=MINUTE) == Finished(said)


def jobs_without_django():
    text = (GUIDE / "jobs.md").read_text().partition("## Without Django")[2]
    page = {"__name__": "images"}
    exec("".join(re.findall(r"```python\n(.*?)```", text, re.DOTALL)), page)
    return page


def test_a_function_runs_as_a_job_and_as_a_step():
    page = jobs_without_django()
    resize, album = page["resize"], page["album"]
    with page["client"] as client:
        handle = resize.delay("cat.jpg")
        client.start(album, 7, ["cat.jpg"])
        client.call(lambda store: Worker(store).settle([resize.workflow, album]))
        assert handle.result() == Finished("200/cat.jpg")
        assert client.result(album, 7) == Finished(["800/cat.jpg", "200/cat.jpg"])


@pytest.mark.parametrize("end", ["commit", "rollback"])
def test_async_code_enqueues_a_job_in_its_transaction(end):
    page = jobs_without_django()

    async def enqueue():
        engine = create_async_engine("sqlite+aiosqlite:///shop.db")
        async with AsyncSession(engine) as session, session.begin():
            handle = await page["resize"].options(connection=session).adelay("cat.jpg")
            await getattr(session, end)()
        await engine.dispose()
        return handle

    with page["client"]:
        assert (asyncio.run(enqueue()).status() is not None) == (end == "commit")


async def test_a_chord_of_jobs_calls_its_body_or_its_error_callback(capsys):
    page, store = await asyncio.to_thread(Page, "from-celery"), MemoryDurable()
    bundle = page["bundle"]
    await bundle.start(store, 1, ["a.pdf", "bc.pdf"])
    await Worker(store).settle([bundle, page["scan"]])
    assert await bundle.result(store, 1) == Finished(11)
    await bundle.start(store, 2, ["a.pdf"])
    await Worker(store).settle([bundle, page["client"].job(lambda path: 1 / 0, name="scan")])
    assert "ZeroDivisionError" in (await bundle.result(store, 2)).reason
    assert capsys.readouterr().out == "discarded, if it was merged\n"
