"""Handlers and conditions over a workflow's messages."""

import asyncio
import threading
from contextlib import suppress

import pytest
from shop import SECOND, Shop

from durable_conformance.testing import Messages, crash_everywhere
from durable_core import Cancelled, Failed, Finished, Retry
from durable_core.errors import NotAsked, NotParsed
from durable_flow import workflow
from durable_flow.inbox import BlockingInbox, Inbox
from durable_flow.runtime import Again, Run, ask, cancel, result, revive, send, start


def collecting(run: Run) -> tuple[list[str], Inbox]:
    got: list[str] = []
    return got, Inbox(run, "in", str, lambda entry: got.append(entry.value))


async def play(shop: Shop, body, *messages: str) -> None:
    await start(shop.store, "chat/1")
    await shop.settle(body)
    for message in messages:
        await send(shop.store, "chat/1", message)
        await shop.settle(body)


async def asked(shop: Shop, body, message):
    asking = asyncio.create_task(ask(shop.store, "chat/1", message))
    while not asking.done():
        await shop.settle(body)
        await asyncio.sleep(0)
    return await asking


async def test_two_waiting_branches_handle_each_message_once():
    """RUN-INBOX"""

    async def body(run: Run):
        got, inbox = collecting(run)
        await asyncio.gather(inbox.until(lambda: "b" in got), inbox.until(lambda: "c" in got))
        return got

    await play(shop := Shop(), body, *"abc")
    assert await result(shop.store, "chat/1") == Finished(["a", "b", "c"])


async def test_a_timeout_spans_the_messages_and_the_next_wait_goes_on():
    async def body(run: Run):
        got, inbox = collecting(run)
        with suppress(TimeoutError):
            async with asyncio.timeout(10):
                await inbox.until(lambda: "never" in got)
        got.append("timeout")
        await inbox.until(lambda: "d" in got)
        return got

    await play(shop := Shop(), body)
    for message in "abcd":
        await shop.settle(body, 4 * SECOND)
        await send(shop.store, "chat/1", message)
        await shop.settle(body)
    assert await result(shop.store, "chat/1") == Finished(["a", "b", "timeout", "c", "d"])


@pytest.mark.parametrize("turns", range(12))
@pytest.mark.parametrize("reads_last", [True, False])
async def test_again_loses_nothing_that_a_cancelled_wait_has_received(turns, reads_last):
    """RUN-INBOX: the wait is cancelled after more and more turns of the event loop."""
    shop = Shop()

    async def work() -> None:
        await send(shop.store, "chat/1", "a")

    async def body(run: Run):
        got, inbox = collecting(run)
        if (carried := await run.input(list[str] | None)) is not None:
            await inbox.read()
            return carried + got
        await run.step("work", work)
        waiting = asyncio.create_task(inbox.until(lambda: False))
        for _ in range(turns):
            await asyncio.sleep(0)
        waiting.cancel()
        if reads_last:
            await inbox.read()
        return Again(list(got))

    await play(shop, body)
    assert await result(shop.store, "chat/1") == Finished(["a"])


async def test_read_sees_what_came_during_a_step_and_its_retry():
    async def plan() -> None:
        shop.log.append(f"during {len(shop.log)}")
        await send(shop.store, "chat/1", shop.log[-1])
        if len(shop.log) == 1:
            raise OSError

    async def body(run: Run):
        got, inbox = collecting(run)
        await run.step("plan", plan, retry=Retry())
        await inbox.read()
        return got

    await play(shop := Shop(), body)
    await shop.settle(body, 2 * SECOND)
    assert await result(shop.store, "chat/1") == Finished(["during 0", "during 1"])


async def test_a_cancellation_reaches_the_wait():
    async def body(run: Run):
        got, inbox = collecting(run)
        try:
            await inbox.until(lambda: False)
        except Cancelled:
            await run.step("close", shop.note, "".join(got))
            raise

    await play(shop := Shop(), body, *"ab")
    await cancel(shop.store, "chat/1")
    await shop.settle(body)
    assert shop.log == ["ab"]


async def test_the_workflow_replies_to_an_entry_that_the_handler_has_kept():
    async def body(run: Run):
        requests = []
        await Inbox(run, "in", int, requests.append).until(lambda: requests)
        await run.reply(requests[0], requests[0].value + 1)

    await play(shop := Shop(), body)
    with pytest.raises(NotAsked):
        await asked(shop, body, "one")
    assert await asked(shop, body, 1) == 2


async def test_it_survives_every_crash():
    async def work() -> None: ...

    async def body(run: Run) -> list[str]:
        got, inbox = collecting(run)
        await inbox.until(lambda: got)
        await run.step("work", work)
        await inbox.until(lambda: "c" in got)
        return got

    answers = {"in 1": Messages("a"), "in 3": Messages("b", "c")}
    assert (await crash_everywhere(body, answers)).value == ["a", "b", "c"]


@workflow(name="chat")
async def timed(run) -> list[str]:
    got, inbox = collecting(run)
    try:
        await inbox.until(lambda: "stop" in got, timeout=10 * SECOND)
    except TimeoutError:
        got.append("timeout")
    await inbox.until(lambda: "d" in got)
    return got


@workflow(name="chat")
def timed_plain(run) -> list[str]:
    got, thread = [], threading.current_thread()

    def handle(entry):
        assert threading.current_thread() is thread
        got.append(entry.value)

    inbox = BlockingInbox(run, "in", str, handle)
    try:
        inbox.until(lambda: "stop" in got, timeout=10 * SECOND)
    except TimeoutError:
        got.append("timeout")
    inbox.until(lambda: "d" in got)
    return got


@pytest.mark.parametrize("forms", [[timed] * 4, [timed_plain] * 4, [timed, timed_plain] * 2])
async def test_messages_do_not_move_the_timeout_of_either_form(forms):
    """RUN-INBOX-UNTIL"""
    await play(shop := Shop(), forms[0])
    for body, message in zip(forms, "abcd", strict=True):
        await shop.settle(body, 4 * SECOND)
        await send(shop.store, "chat/1", message)
        await shop.settle(body)
    assert await shop.result("chat/1") == Finished(["a", "b", "timeout", "c", "d"])


@pytest.mark.parametrize("body", [timed, timed_plain])
async def test_a_message_in_time_counts_although_the_worker_is_late(body):
    await play(shop := Shop(), body, "d")
    await send(shop.store, "chat/1", "stop")
    await shop.settle(body, 60 * SECOND)
    assert await shop.result("chat/1") == Finished(["d", "stop"])


@pytest.mark.parametrize("body", [timed, timed_plain])
async def test_a_wait_with_a_timeout_survives_every_crash(body):
    answers = {"in 1": Messages("a"), "in 2": Messages("stop", "d")}
    assert (await crash_everywhere(body, answers)).value == ["a", "stop", "d"]


async def test_a_steady_sender_does_not_keep_a_wait_from_its_timeout(monkeypatch):
    """RUN-INBOX-UNTIL: a message arrives before each read, also after the deadline."""
    shop = Shop()

    async def body(run: Run):
        got, inbox = collecting(run)
        with suppress(TimeoutError):
            await inbox.until(lambda: len(got) == 20, timeout=10 * SECOND)
        return len(got)

    real = type(shop.store.checkpointer).record

    async def busy(*args, **options):
        await send(shop.store, "chat/1", "more")
        shop.clock.advance(2 * SECOND)
        return await real(*args, **options)

    monkeypatch.setattr(type(shop.store.checkpointer), "record", busy)
    await play(shop, body)
    assert 0 < (await shop.result("chat/1")).value < 20


async def test_a_true_condition_does_not_overtake_a_message():
    """RUN-INBOX-UNTIL"""

    async def body(run: Run):
        got, inbox = collecting(run)
        await run.step("work", send, shop.store, "chat/1", "pause", returns=object)
        await inbox.until(lambda: got[-1:] != ["pause"])
        return got

    await play(shop := Shop(), body)
    assert await shop.result("chat/1") is None


async def test_a_plain_workflow_gets_each_message_once_across_again():
    """RUN-INBOX: each message comes during the last step before `Again`."""

    async def work(number: int) -> None:
        await send(shop.store, "chat/1", number)

    @workflow
    def chat(run, before: list[int] | None):
        got = list(before or [])
        BlockingInbox(run, "in", int, lambda entry: got.append(entry.value)).read()
        run.step("work", work, len(got))
        return got if len(got) >= 3 else Again(got)

    await play(shop := Shop(), chat)
    assert await shop.result("chat/1") == Finished([0, 1, 2])


@pytest.mark.parametrize(("bad", "error"), [("text", NotParsed), (0, ZeroDivisionError)])
async def test_again_after_an_error_loses_no_other_message(bad, error):
    """RUN-INBOX-ERROR"""

    @workflow
    async def chat(run, got: list[int]):
        inbox = Inbox(run, "in", int, lambda entry: got.append(12 // entry.value))
        try:
            await inbox.read()
        except error:
            return Again([*got, -1])
        return got

    await chat.start((shop := Shop()).store, 1, [])
    for message in (1, bad, 2, bad, 3):
        await chat.send(shop.store, 1, message)
    await shop.settle(chat)
    assert await shop.result("chat/1") == Finished([12, 6, 4, -1])


@pytest.mark.parametrize("remedy", ["widen", "cancel"])
async def test_a_mistyped_message_that_is_not_caught_is_kept(remedy):
    kind = int

    async def body(run: Run):
        got = []
        try:
            await Inbox(run, "in", kind, got.append).until(lambda: len(got) == 2)
        except Cancelled:
            await run.step("close", shop.note, "closed")
            raise
        return [entry.value for entry in got]

    await play(shop := Shop(), body, 1, "two")
    assert "catch NotParsed around" in (await shop.store.failure("chat/1")).reason
    if remedy == "widen":
        kind = int | str
        await revive(shop.store, "chat/1")
        expected = Finished([1, "two"]), []
    else:
        await cancel(shop.store, "chat/1")
        expected = Failed("", cancelled=True), ["closed"]
    await shop.settle(body, 60 * SECOND)
    assert (await shop.result("chat/1"), shop.log) == expected


async def coroutine(*_) -> None: ...


@pytest.mark.parametrize(
    ("call", "advice"),
    [
        (lambda run: Inbox(run, "in", str, coroutine), "not async"),
        (lambda run: Inbox(run, "in", str, lambda one: run.reply(one, 1)).read(), "nothing awaits"),
        (lambda run: Inbox(run, "in", str, id).until(False), "a lambda, and not False"),
        (lambda run: Inbox(run, "in", str, id).until(lambda: coroutine(1)), "nothing awaits"),
        (lambda run: Inbox(run, "in", str, id).until(list, timeout=5), "must be a timedelta"),
        (lambda run: BlockingInbox(run, "in", str, id), "use Inbox"),
    ],
)
async def test_a_wrong_use_gets_advice(call, advice):
    async def body(run: Run):
        await call(run)

    await send((shop := Shop()).store, "chat/1", "a", start=None)
    await shop.settle(body)
    assert advice in (await shop.store.failure("chat/1")).reason


async def test_the_first_error_of_a_handler_tells_of_the_others():
    async def body(run: Run):
        try:
            await Inbox(run, "in", str, lambda entry: {}[entry.value]).read()
        except KeyError as error:
            return [*error.args, *error.__notes__]

    shop = Shop()
    await start(shop.store, "chat/1")
    for message in "ab":
        await send(shop.store, "chat/1", message)
    await shop.settle(body)
    note = "2 messages have failed, the last with KeyError('b')"
    assert await shop.result("chat/1") == Finished(["a", note])


async def test_a_refused_request_beside_a_mistyped_message_hides_no_later_one():
    async def body(run: Run):
        got, inbox = collecting(run)
        with suppress(NotParsed):
            await inbox.read()
        return got

    shop = Shop()
    await start(shop.store, "chat/1")
    asking = asyncio.create_task(ask(shop.store, "chat/1", 1))
    while not any(key.startswith("inbox:") for key in await shop.store.checkpointer.load("chat/1")):
        assert not asking.done()
        await asyncio.sleep(0)
    for message in 2, "a":
        await send(shop.store, "chat/1", message)
    await shop.settle(body)
    with pytest.raises(NotAsked):
        await asking
    assert await shop.result("chat/1") == Finished(["a"])


async def test_the_async_form_refuses_a_plain_workflow():
    await play(shop := Shop(), workflow(name="chat")(lambda run: Inbox(run, "in", str, id)))
    assert "use BlockingInbox" in (await shop.store.failure("chat/1")).reason


@pytest.mark.parametrize("turns", range(12))
async def test_again_loses_nothing_to_a_branch_that_still_waits(turns):
    """RUN-INBOX"""

    async def body(run: Run):
        got, inbox = collecting(run)
        if (carried := await run.input(list[str] | None)) is not None:
            await inbox.read()
            return carried + got
        await run.step("work", send, shop.store, "chat/1", "a", returns=object)
        shop.log.append(asyncio.create_task(inbox.until(lambda: got)))
        for _ in range(turns):
            await asyncio.sleep(0)
        return Again(list(got))

    await play(shop := Shop(), body)
    assert await shop.result("chat/1") == Finished(["a"])
