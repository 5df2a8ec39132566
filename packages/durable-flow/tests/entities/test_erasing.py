"""A timer erases its key with `end_entity(erase=True)`."""

import itertools
from dataclasses import dataclass, field
from datetime import datetime

import pytest
from entity_bench import DAY, HOUR, Bench

from durable_core import Finished
from durable_flow import current_request, entity, workflow
from durable_flow.entities._records.forms import Line
from durable_flow.entities._request.calls import make_call
from durable_flow.runtime import Run


@dataclass
class Chat:
    lines: list[str] = field(default_factory=list)
    erase_at: datetime | None = None

    def timers(self):
        yield self.erase_at, "erase"


@workflow
async def goodbye(run: Run) -> None: ...


@entity(timers=Chat.timers)
async def chat(run: Run, text: str, state: Chat) -> int:
    request = current_request(run)
    if text == "erase":
        request.then(goodbye)
        request.end_entity(erase=True)
    else:
        state.lines.append(text)
        state.erase_at = request.arrived_at if text == "forget me" else request.arrived_at + DAY
    return len(state.lines)


class Chats(Bench):
    def __init__(self):
        super().__init__(chat, goodbye)

    async def say(self, *texts, key=1):
        for text in texts:
            await chat.send(self.store, key, text, once=len(text))

    async def lines(self, key=1):
        return (await chat.state(self.store, key)).lines

    async def everything(self):
        return str([await self.store.checkpointer.load(one) for one in await self.ids()])


@pytest.mark.parametrize("later", [[], ["back"]])
async def test_a_timer_erases_its_own_key_and_keeps_a_waiting_message(later):
    """RUN-ENTITY-ERASE"""
    chats = Chats()
    await chats.say("secret", "forget me")
    await chats.say("hello", key=10)
    chats.clock.advance(HOUR)
    await chats.say(*later)
    await chats.work()
    assert "secret" not in await chats.everything()
    assert (await chats.lines(), await chats.lines(10)) == (later, ["hello"])
    assert len(await chats.ids("chat/1/")) == len(later)
    assert len(await chats.ids("chat/10/")) == len(await chats.ids("goodbye/", "finished")) == 1


@pytest.mark.slow
async def test_the_key_is_erased_wherever_the_worker_dies():
    for calls in itertools.count():
        chats = Chats()
        await chats.say("secret", "more secrets")
        await chats.work()
        chats.clock.advance(DAY + HOUR)
        await chats.say("back")
        has_died = await chats.work_until_killed(calls)
        await chats.work(HOUR)
        assert "secret" not in await chats.everything()
        assert await chats.lines() == ["back"]
        assert len(await chats.ids("goodbye/", "finished")) == 1
        if not has_died:
            return


async def test_a_stalled_erasure_spares_what_has_come_since():
    """RUN-ENTITY-ERASE"""
    chats, calls = Chats(), []

    async def note_calls():
        records = await chats.store.checkpointer.load("chat/1")
        calls.extend((Line(records).report or {}).get("then", []))

    await chats.say("secret", "forget me")
    await chats.work_until_killed(10_000, note_calls)
    await chats.say("back")
    await chats.work()
    assert calls[-1]["kind"] == "erase"
    await make_call(chats.store, calls[-1], {})
    assert await chats.ids("chat/1/") == ["chat/1/4"]


async def test_a_workflow_gets_its_reply_although_the_request_is_erased():
    @workflow
    async def leave(run: Run) -> int:
        return await run.ask("forget", chat, 1, "forget me")

    chats = Chats()
    chats.functions.append(leave)
    await chats.say("secret")
    await leave.start(chats.store.in_queue("apps"), 1)
    await chats.work(queue="apps")
    await chats.work()
    assert await chats.ids("chat/1/") == []
    await chats.work(HOUR, queue="apps")
    assert await leave.result(chats.store, 1) == Finished(2)


async def test_an_erasure_forgets_the_once_of_an_ask():
    chats = Chats()
    await chats.say("secret", "forget me")
    await chats.work()
    assert await chats.ask(chat, 1, "secret", len("secret")) == 1
    assert await chats.lines() == ["secret"]


@pytest.mark.parametrize(("is_swept", "lines"), [(False, []), (True, ["secret"])])
async def test_an_erased_key_drops_a_repeated_send_until_retention(is_swept, lines):
    """RUN-ENTITY-ERASE"""
    chats = Chats()
    await chats.say("secret", "forget me")
    await chats.work()
    if is_swept:
        await chats.purge()
    await chats.say("secret")
    await chats.work()
    assert await chats.lines() == lines


async def test_a_message_cannot_erase():
    """RUN-ENTITY-ERASE"""
    chats = Chats()
    await chats.say("erase")
    await chats.work()
    assert "erase from a timer" in await chats.failure()
