"""`run.ask` and erasures beside the workers of 0.13, which has entities but neither of these.

A line of 0.13 fails on the answer or the erasure before it writes anything, and so leaves its key
to a current worker.
"""

import asyncio
import sys
from dataclasses import dataclass, field
from datetime import datetime, timedelta

import pytest

import durable_core
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.releases import RELEASES
from durable_core import Finished, Run, Worker
from durable_flow import current_request, entity, workflow

pytestmark = pytest.mark.parametrize("release", [case_in_turn(RELEASES["95dcf1d0"], "asks")])

OLD = """
import asyncio, sys
import durable_core
from durable_flow import entity

@entity
async def chat(run, text: str, state: dict[str, object]) -> int:
    state.setdefault("lines", []).append(text)
    return len(state["lines"])

async def main(url):
    async with durable_core.open(url, queue="chats") as store:
        await durable_core.Worker(store).settle([chat])

asyncio.run(main(*sys.argv[1:]))
"""


@dataclass
class Chat:
    lines: list[str] = field(default_factory=list)
    erase_at: datetime | None = None


@entity(timers=lambda state: [(state.erase_at, "erase")], queue="chats")
async def chat(run: Run, text: str, state: Chat) -> int:
    request = current_request(run)
    if text == "erase":
        request.end_entity(erase=True)
    elif text == "forget me":
        state.erase_at = request.arrived_at
    state.lines.append(text)
    return len(state.lines)


@workflow
async def greet(run: Run) -> int:
    return await run.ask("greet", chat, 1, "hello")


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path}/chats.db"


@pytest.fixture
async def store(url):
    async with durable_core.open(url) as opened:
        yield opened


@pytest.fixture
def old(release, checkout, url, store):
    """Lets a worker of the release take the key, and returns its log."""

    async def run():
        await store.in_queue("chats").scheduler.make_due("chat/1")
        command = sys.executable, "-c", OLD, url
        process = await asyncio.create_subprocess_exec(
            *command, env=checkout(release).environment(), stderr=asyncio.subprocess.PIPE
        )
        _, log = await process.communicate()
        assert process.returncode == 0, log
        return log.decode()

    return run


async def work(store):
    await store.in_queue("chats").scheduler.make_due("chat/1")
    await Worker(store.in_queue("chats")).settle([chat])
    await Worker(store).settle([greet])


async def work_without_calls(store, monkeypatch):
    """Runs a current worker up to the first call that its line makes."""

    def fail(_carried):
        raise ConnectionError

    with monkeypatch.context() as patched:
        patched.setattr("durable_flow.entities._calls.starts_carry", fail)
        await work(store)


async def test_the_asker_finds_the_reply_of_an_old_request(store, old, monkeypatch):
    await greet.start(store, 1)
    await Worker(store).settle([greet])
    assert await old() == ""
    monkeypatch.setattr("durable_flow.entities._questions._FIRST_LOOK", timedelta(0))
    await store.scheduler.make_due("greet/1")
    await work(store)
    assert await greet.result(store, 1) == Finished(1)
    assert (await chat.state(store, 1)).lines == ["hello"]


async def test_an_old_line_leaves_an_answer_to_a_current_one(store, old, monkeypatch):
    await greet.start(store, 1)
    await Worker(store).settle([greet])
    await chat.send(store, 1, "later", once=1)
    await work_without_calls(store, monkeypatch)
    assert "needs a worker of release 0.14" in await old()
    assert (await chat.state(store, 1)).lines == ["hello"]
    await work(store)
    assert await greet.result(store, 1) == Finished(1)
    assert (await chat.state(store, 1)).lines == ["hello", "later"]


async def test_an_old_line_leaves_an_erasure_to_a_current_one(store, old, monkeypatch):
    for text in "secret", "forget me":
        await chat.send(store, 1, text, once=len(text))
    await work_without_calls(store, monkeypatch)
    await chat.send(store, 1, "back", once="back")
    assert "needs a worker of release 0.14" in await old()
    await work(store)
    assert (await chat.state(store, 1)).lines == ["back"]
    stored = [await store.checkpointer.load(one.workflow) for one in await store.workflows()]
    assert "secret" not in str(stored)
