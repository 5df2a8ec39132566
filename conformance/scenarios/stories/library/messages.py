"""Signals, answers, messages and requests, beside a suspension, `Again` or the end."""

import asyncio
from contextlib import suppress
from datetime import timedelta
from functools import partial

from conformance.scenarios.stories.library.shared import (
    room,
)
from conformance.scenarios.stories.stage import (
    CANCELLED,
    Stage,
)
from conformance.scenarios.stories.story import (
    ANY_STORE,
    ONE_STORE,
    Setup,
    def_version_of,
    recovery,
    served,
    story,
)
from conformance.scenarios.stories.world import after, beat, do, do_slowly
from durable_core import NotAsked
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.debounce import debounce
from durable_flow.inbox import Inbox
from durable_flow.runtime import Again, Run, cancel, signal


@served
@workflow
async def account(run: Run, balance: int) -> Again[int] | int:
    for request in await run.receive("requests", int, after=None):
        balance += request.value
        await run.reply(request, balance)
    return Again(balance) if balance < 2 else balance


@story(ONE_STORE)
async def ask_beside_again(stage: Stage):
    timeout = timedelta(seconds=stage.patience)
    ask = partial(account.ask, stage.store, 1, 1, returns=int, start=0, timeout=timeout)
    replies = await asyncio.gather(ask(once="a"), after(1, partial(ask, once="b")))
    stage.require(sorted(replies) == [1, 2], f"the replies are {replies}")


@served
@workflow
async def months(run: Run, paid: int) -> Again[int] | int:
    paid += await run.awaiting("paid", int)
    return Again(paid) if paid < 3 else paid


@def_version_of(months)
def def_months(run: BlockingRun, paid: int) -> Again[int] | int:
    paid += run.awaiting("paid", int)
    return Again(paid) if paid < 3 else paid


@story((*ANY_STORE, Setup.DEF))
async def signal_beside_suspension_and_again(stage: Stage):
    await months.start(stage.store, 1, 0)
    for amount in 1, 2:
        await beat()
        await signal(stage.store, "months/1", "paid", amount, once=str(amount))
    await stage.ends("months/1", 3)


@story((*ANY_STORE, Setup.DEF))
async def cancel_beside_again(stage: Stage):
    await months.start(stage.store, 1, 0)
    await signal(stage.store, "months/1", "paid", 1)
    await beat()
    await cancel(stage.store, "months/1")
    await stage.ends("months/1", CANCELLED)


@served
@workflow
async def expense(run: Run) -> bool:
    return await run.awaiting("approved", bool, timeout=timedelta(seconds=0.5), default=False)


@story(ONE_STORE)
async def answer_beside_timeout(stage: Stage):
    await expense.start(stage.store, 1)
    await beat()
    try:
        is_accepted = (await expense.answer(stage.store, 1, "approved", True)).first
    except NotAsked:
        is_accepted = False
    await stage.ends("expense/1", is_accepted)


@recovery((*ONE_STORE, Setup.DEF))
async def repeat_a_refused_answer(stage: Stage):
    async def is_accepted() -> bool:
        with suppress(NotAsked):
            return (await room.answer(stage.store, 1, "go", True)).first
        return False

    await room.start(stage.store, 1)
    await stage.until(is_accepted, "the answer is always refused")
    await stage.ends("room/1", "booked")


@served
@workflow
async def mailbox(run: Run) -> None:
    for message in await run.receive("mail", str, after=None):
        await run.step(message.value, do, message.value)


@served
@workflow
async def digest(run: Run) -> None:
    for message in await debounce(run, "mail", str, quiet=timedelta(seconds=0.15)):
        await run.step(message.value, do, message.value)


async def each_message_is_handled_once(stage: Stage, receiver) -> None:
    for text in "abc":
        await receiver.send(stage.store, 1, text, start=None)
        await beat()
    await stage.all_end()
    for text in "abc":
        stage.happened(text, 1)


@story(ONE_STORE)
async def send_with_start_beside_finish(stage: Stage):
    await each_message_is_handled_once(stage, mailbox)


@story(ONE_STORE)
async def send_beside_the_end_of_a_debounce(stage: Stage):
    await each_message_is_handled_once(stage, digest)


@served
@workflow
async def chat(run: Run) -> str:
    texts: list[str] = []
    inbox = Inbox(run, "chat", str, lambda message: texts.append(message.value))
    await inbox.until(lambda: texts)
    await run.step("plan", do_slowly, "plan")
    await inbox.until(lambda: "c" in texts)
    return "".join(texts)


@story(ANY_STORE)
async def send_to_an_inbox(stage: Stage):
    await chat.start(stage.store, 1)
    for text in "abc":
        await beat()
        await chat.send(stage.store, 1, text)
    await stage.ends("chat/1", "abc")
