"""Messages that start their workflow, and messages that get a reply."""

import asyncio
from datetime import datetime, timedelta
from inspect import signature
from zoneinfo import ZoneInfo

import pytest
from shop import HOUR, Shop

from durable_conformance.testing import Messages, crash_everywhere, replay
from durable_core import Cancelled, Finished, GiveUp, NoReply, NotAsked
from durable_flow.runtime import Again, Run, ask, cancel, delete, send, signal, start, workflows


async def asked(shop, body, *arguments, **options):
    """Asks while a worker works."""
    asking = asyncio.ensure_future(ask(shop.store, *arguments, **options))
    while not asking.done():
        await shop.settle(body)
        await asyncio.sleep(0)
    return await asking


async def counter(run: Run):
    total = await run.input(int)
    (request,) = await run.receive("request", int, after=None, limit=1)
    await run.reply(request, total + request.value)
    return Again(total + request.value) if request.value else total


async def test_a_repeated_ask_gets_the_same_reply():
    """RUN-ASK: after `Again` and after the end, and the request counts once."""
    shop = Shop()
    await start(shop.store, "c", 10)
    assert await asked(shop, counter, "c", 1, once="a", returns=int) == 11
    assert await asked(shop, counter, "c", 1) == 12
    assert await asked(shop, counter, "c", 1, once="a") == 11
    assert await asked(shop, counter, "c", 0) == 12
    await shop.settle(counter)
    assert await shop.result("c") == Finished(12)
    assert await ask(shop.store, "c", 1, once="a") == 11
    assert await replay(shop.store, "c", counter)
    with pytest.raises(NotAsked):
        await ask(shop.store, "c", 1)
    await delete(shop.store, "c")
    assert await workflows(shop.store) == []


async def test_a_reply_keeps_its_type_and_may_start_the_workflow():
    async def mirror(run: Run):
        (request,) = await run.receive("request", datetime, after=None)
        await run.reply(request, request.value)

    moment = datetime(2030, 1, 1, tzinfo=ZoneInfo("Europe/Berlin"))
    reply = await asked(Shop(), mirror, "m", moment, returns=datetime, start=None)
    assert (reply, reply.tzinfo) == (moment, moment.tzinfo)


@pytest.mark.parametrize("end", ["has finished", "has failed"])
async def test_an_end_without_a_reply_is_an_error(end):
    """RUN-ASK: at once, and not after the timeout."""

    async def mute(run: Run):
        await run.receive("request", int, after=None)
        if end == "has failed":
            raise GiveUp("no")

    shop = Shop()
    await start(shop.store, "m")
    with pytest.raises(NoReply, match=end):
        await asked(shop, mute, "m", 1)


async def test_an_ask_waits_no_longer_than_its_timeout():
    shop = Shop()
    await start(shop.store, "c", 0)
    asking = asyncio.ensure_future(ask(shop.store, "c", 1, once="a", timeout=timedelta(seconds=1)))
    while not asking.done():
        await asyncio.sleep(0)
        shop.clock.advance(HOUR)
    with pytest.raises(TimeoutError, match="'c' has not replied"):
        await asking
    assert await asked(shop, counter, "c", 1, once="a") == 1


async def test_a_reply_survives_every_crash():
    assert (await crash_everywhere(counter, {"request": Messages(0)}, value=3)).value == 3


async def test_each_run_of_an_actor_has_its_own_keys():
    """RUN-SEND-START: a message starts a workflow that is unknown or has finished."""
    shop = Shop()

    async def child(run: Run):
        await run.step("note", shop.note, (await run.input(str), run.workflow))

    async def actor(run: Run):
        (message,) = await run.receive("read", str, after=None)
        await run.child("child", run.child_id("child", "child"), message.value, returns=object)

    for message, once in ("a", "1"), ("a", "1"), ("b", "2"):
        await send(shop.store, "actor/1", message, start=None, once=once)
        await shop.settle({"actor": actor, "child": child})
    assert [message for message, _ in shop.log] == ["a", "b"]
    assert len({workflow for _, workflow in shop.log}) == 2


async def test_after_a_deletion_only_a_repeated_message_gets_the_same_keys():
    """RUN-SEND-START"""
    shop = Shop()

    async def actor(run: Run):
        await run.receive("read", str, after=None)
        await run.step("note", shop.note, run.idempotency_key("note"))

    for once in "a", "b", None, None, "a":
        await send(shop.store, "actor", "order", start=None, once=once)
        await shop.settle(actor)
        await delete(shop.store, "actor")
    assert len(set(shop.log)) == 4
    assert shop.log[0] == shop.log[-1]


async def test_the_first_run_of_a_message_is_not_taken_for_an_iteration(caplog):
    shop = Shop()
    await send(shop.store, "actor", "a", start=1)
    assert not (await start(shop.store, "actor", 2)).first
    assert "actor was started before with another input, and keeps it" in caplog.text


@pytest.mark.parametrize("first", ["send", "start"])
async def test_a_message_that_comes_during_the_last_step_begins_another_run(first):
    """RUN-SEND-UNREAD: with the input that came with it."""
    shop = Shop()

    async def handle(given, message) -> None:
        shop.log.append((given, message))
        if message == "a":
            await send(shop.store, "actor", "b", start=2)
            await send(shop.store, "actor", "c", start=3)

    async def actor(run: Run):
        (message,) = await run.receive("read", str, after=None, limit=1)
        await run.step("handle", handle, await run.input(int), message.value)

    if first == "start":
        await start(shop.store, "actor", 1)
    await send(shop.store, "actor", "a", **({"start": 1} if first == "send" else {}))
    await shop.settle(actor)
    assert shop.log == [(1, "a"), (2, "b"), (3, "c")]
    assert await shop.result("actor") == Finished(None)


async def test_a_workflow_that_reads_nothing_runs_once_for_each_message(caplog):
    """RUN-SEND-UNREAD: and not for ever."""
    shop = Shop()

    async def deaf(run: Run):
        await run.step("note", shop.note, "ran")

    for message in "ab":
        await send(shop.store, "deaf", message, start=None)
    await shop.settle(deaf)
    assert shop.log == ["ran", "ran"]
    assert "has not read all its messages" in caplog.text


async def test_a_message_after_a_cancellation_begins_another_run():
    """RUN-SEND-UNREAD: those before it go with the cancelled run."""
    shop = Shop()

    async def actor(run: Run):
        return [entry.value for entry in await run.receive("read", str, after=None)]

    await send(shop.store, "actor", "before", start=None)
    await cancel(shop.store, "actor")
    await send(shop.store, "actor", "after", start=None)
    await shop.settle(actor)
    assert await shop.result("actor") == Finished(["after"])


async def test_a_second_cancellation_covers_the_messages_since_the_first():
    """RUN-SEND-CANCEL"""
    shop = Shop()

    async def actor(run: Run):
        return [entry.value for entry in await run.receive("read", str, after=None)]

    for message in "ab":
        await send(shop.store, "actor", message, start=None)
        await cancel(shop.store, "actor")
    await send(shop.store, "actor", "c", start=None)
    await shop.settle(actor)
    assert await shop.result("actor") == Finished(["c"])


async def reader(run: Run):
    await run.sleep("nap", 2 * HOUR)
    return [entry.value for entry in await run.receive("read", str, after=None)]


async def send_around_an_unnoticed_deadline(shop):
    await start(shop.store, "actor", deadline=HOUR)
    await send(shop.store, "actor", "early", start=None)
    shop.clock.advance(HOUR)
    await send(shop.store, "actor", "late", start=None)
    await send(shop.store, "actor", "later")


async def settle_after_a_nap(shop, body):
    await shop.settle(body)
    shop.clock.advance(2 * HOUR)
    await shop.settle(body)


async def test_a_message_after_an_unnoticed_deadline_begins_another_run():
    """RUN-SEND-LATE: which has no deadline, and not the earlier message."""
    shop = Shop()
    await send_around_an_unnoticed_deadline(shop)
    await settle_after_a_nap(shop, reader)
    assert await shop.result("actor") == Finished(["late", "later"])


def closing(value):
    async def actor(run: Run):
        try:
            return await reader(run)
        except Cancelled:
            return value

    return actor


@pytest.mark.parametrize("value", [None, "closed"])
async def test_a_late_message_begins_another_run_after_a_result_from_the_deadline(value):
    """RUN-SEND-LATE: as it would if a worker had been on time."""
    shop = Shop()
    await send_around_an_unnoticed_deadline(shop)
    await settle_after_a_nap(shop, closing(value))
    assert await shop.result("actor") == Finished(["late", "later"])


async def test_twin_a_late_message_without_start_leaves_the_result_from_the_deadline():
    shop = Shop()
    await start(shop.store, "actor", deadline=HOUR)
    shop.clock.advance(HOUR)
    await send(shop.store, "actor", "late")
    await settle_after_a_nap(shop, closing("closed"))
    assert await shop.result("actor") == Finished("closed")


async def test_twin_a_late_message_that_the_cleanup_reads_begins_no_run():
    shop = Shop()

    async def actor(run: Run):
        try:
            return await reader(run)
        except Cancelled:
            return len(await run.pending("rest", str, after=None))

    await send_around_an_unnoticed_deadline(shop)
    await settle_after_a_nap(shop, actor)
    assert await shop.result("actor") == Finished(3)


@pytest.mark.parametrize(("second", "read"), [("b", ["a", "b"]), ("a", ["a"])])
async def test_a_message_during_the_cleanup_does_not_discard_a_late_one(second, read):
    """RUN-SEND-LATE: only `once` makes it a repeat."""
    shop = Shop()

    async def actor(run: Run):
        try:
            return await reader(run)
        except Cancelled:
            await run.sleep("cleanup", HOUR)
            raise

    await start(shop.store, "actor", deadline=HOUR)
    shop.clock.advance(HOUR)
    await send(shop.store, "actor", "a", start=None, once="a")
    await shop.settle(actor)
    await send(shop.store, "actor", second, start=None, once=second)
    shop.clock.advance(HOUR)
    await settle_after_a_nap(shop, actor)
    assert await shop.result("actor") == Finished(read)


async def test_a_deadline_covers_a_message_from_before_it():
    """RUN-SEND-LATE"""
    shop = Shop()
    await start(shop.store, "actor", deadline=HOUR)
    await send(shop.store, "actor", "early", start=None)
    shop.clock.advance(HOUR)
    await settle_after_a_nap(shop, reader)
    assert (await shop.result("actor")).cancelled


@pytest.mark.parametrize("is_noticed", [False, True])
async def test_a_cancel_covers_a_message_that_the_deadline_does_not(is_noticed):
    """RUN-SEND-LATE: also during the cleanup."""
    shop = Shop()

    async def actor(run: Run):
        try:
            return await reader(run)
        finally:
            await run.sleep("cleanup", HOUR)

    await send_around_an_unnoticed_deadline(shop)
    if is_noticed:
        await shop.settle(actor)
    await cancel(shop.store, "actor")
    await settle_after_a_nap(shop, actor)
    assert (await shop.result("actor")).cancelled


async def test_only_a_signal_after_the_late_message_is_for_its_run():
    """RUN-SEND-LATE"""
    shop = Shop()

    async def actor(run: Run):
        await run.sleep("nap", 2 * HOUR)
        await run.receive("read", str, after=None)
        return await run.awaiting("paid", int)

    await start(shop.store, "actor", deadline=HOUR)
    shop.clock.advance(HOUR)
    await signal(shop.store, "actor", "paid", 1, once="old")
    await send(shop.store, "actor", "late", start=None)
    await signal(shop.store, "actor", "paid", 2, once="new")
    await settle_after_a_nap(shop, actor)
    assert await shop.result("actor") == Finished(2)


@pytest.mark.parametrize("end", [None, Again(None)])
async def test_a_message_is_kept_if_the_deadline_passes_in_the_last_step(end):
    """RUN-SEND-LATE"""
    shop = Shop()

    async def work() -> bool:
        if shop.log:
            return False
        shop.log.append("slow")
        shop.clock.advance(timedelta(seconds=2))
        await send(shop.store, "actor", "late", start=None)
        return True

    async def actor(run: Run):
        return end if await run.step("work", work) else await reader(run)

    await start(shop.store, "actor", deadline=timedelta(seconds=1))
    await settle_after_a_nap(shop, actor)
    assert await shop.result("actor") == Finished(["late"])


async def test_a_message_that_looks_like_an_envelope_stays_as_it_is():
    shop = Shop()

    async def body(run: Run):
        return (await run.receive("read", object, after=None))[0].value

    message = {"durable:message": 1, "start": 2}
    await start(shop.store, "w")
    with pytest.raises(TypeError, match="delay="):
        await send(shop.store, "w", message, delay=HOUR)
    await send(shop.store, "w", message)
    await shop.settle(body)
    assert await shop.result("w") == Finished(message)


@pytest.mark.parametrize("is_cancelled", [False, True])
async def test_the_first_message_with_start_is_kept_as_a_plain_run_ends(is_cancelled, monkeypatch):
    """RUN-SEND-UNREAD: the run was not started by a message, and has not read its inbox."""
    shop = Shop()
    finish = shop.store.finish

    async def finish_after_a_message(turn, value, *, seen=None):
        await send(shop.store, "actor", "late", start=2, once="late")
        return await finish(turn, value, seen=seen)

    async def actor(run: Run):
        if await run.input(int) == 1:
            return await run.step("note", shop.note, "first run")
        return [entry.value for entry in await run.receive("read", str, after=None)]

    monkeypatch.setattr(shop.store, "finish", finish_after_a_message)
    await start(shop.store, "actor", 1)
    if is_cancelled:
        await cancel(shop.store, "actor")
    await shop.settle(actor)
    assert await shop.result("actor") == Finished(["late"])


def test_the_signature_of_send_names_the_default_of_start():
    assert "start: object = NO_START" in str(signature(send))


@pytest.mark.parametrize("has_ended", [False, True])
async def test_a_repeat_gets_an_answer_that_retention_has_deleted(has_ended):
    """RUN-ASK: from the history of the run that gave it."""

    async def mirror(run: Run):
        (request,) = await run.receive("request", datetime, after=None)
        await run.reply(request, request.value)
        await run.sleep("rest", HOUR)

    shop = Shop()
    await start(shop.store, "m")
    moment = datetime(2030, 1, 1, tzinfo=ZoneInfo("Europe/Berlin"))
    with pytest.raises(NotAsked):
        await asked(shop, mirror, "m", 1, once="bad")
    await asked(shop, mirror, "m", moment, once="good")
    shop.clock.advance(HOUR)
    if has_ended:
        await shop.settle(mirror)
    assert await shop.store.sweep(await shop.store.scheduler.now() - HOUR / 2) == 2

    async def repeat(once):
        asking = asyncio.ensure_future(ask(shop.store, "m", 0, once=once, returns=datetime))
        while not asking.done():
            await asyncio.sleep(0.01)
            shop.clock.advance(timedelta(seconds=1))
        return await asking

    reply = await repeat("good")
    assert (reply, reply.tzinfo) == (moment, moment.tzinfo)
    with pytest.raises(NotAsked):
        await repeat("bad")
