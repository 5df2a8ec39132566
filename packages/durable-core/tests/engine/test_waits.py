"""Sleeps, signals and messages, with the client's calls that send them."""

from datetime import timedelta

import pytest

from durable_core import (
    Blocked,
    Finished,
    NotAsked,
    NotEncodable,
    Recorded,
    Retry,
    Sleeping,
    Swallowed,
    send,
    signal,
    start,
)

HOUR, DAY = timedelta(hours=1), timedelta(days=1)


async def test_a_sleep_keeps_its_deadline(shop):
    async def order(run):
        began = await run.now("began")
        await run.sleep("trial", DAY)
        return (await run.now("ended") - began).days

    await shop.settle(order)
    shop.clock.advance(DAY - HOUR)
    assert await shop.replay(order) is None
    assert await shop.settle(order, after=HOUR) == Finished(1)


@pytest.mark.parametrize(
    ("call", "error"),
    [
        (lambda run: run.sleep("nap", 5), "Misconfigured"),
        (lambda run: run.step("pay", print, amount=1), "Misconfigured"),
        (lambda run: run.sleep("", DAY), "ValueError"),
        (lambda run: run.now("sleep:nap"), "ReservedKey"),
        (lambda run: run.awaiting("ok", bool, timeout=DAY), "TypeError"),
        (lambda run: run.awaiting("ok", bool, timeout=DAY, default="no"), "NotParsed"),
        (lambda run: run.receive("mail", str, after=None, limit=0), "ValueError"),
    ],
)
async def test_a_wrong_argument_fails_the_workflow_before_anything_is_written(shop, call, error):
    async def order(run):
        await call(run)

    assert (await shop.settle(order)).reason.startswith(error)
    assert list(await shop.records()) == ["input"]


async def test_resume_returns_what_the_workflow_waits_for(shop):
    async def order(run):
        await run.awaiting("approved", bool)
        await run.sleep("trial", DAY)

    assert await shop.resume(order) == Blocked(("approved",), ())
    await shop.store.checkpointer.supply(shop.id, "approved", True)
    assert isinstance(await shop.resume(order), Sleeping)


async def test_a_swallowed_suspension_is_an_error(shop):
    async def order(run):
        try:
            await run.awaiting("approved", bool)
        except BaseException:
            return "approved"

    with pytest.raises(Swallowed):
        await shop.resume(order)


# Signals


def reminding(shop):
    async def order(run):
        for number in range(3):
            if await run.awaiting("approved", bool, timeout=DAY, default=False):
                return number
            await shop.step(run, f"remind {number}", retry=Retry(HOUR, HOUR))
        return "expired"

    return order


async def test_each_wait_under_one_name_has_a_deadline_of_its_own(shop):
    await shop.settle(reminding(shop))
    for reminders in 1, 2:
        assert await shop.settle(reminding(shop), after=DAY) is None
        assert len(shop.done) == reminders
    assert await shop.settle(reminding(shop), after=DAY) == Finished("expired")


async def test_a_signal_answers_the_second_wait(shop):
    await shop.settle(reminding(shop))
    await shop.settle(reminding(shop), after=DAY)
    assert await shop.signal("approved", True) == Recorded(True, True)
    assert await shop.settle(reminding(shop)) == Finished(1)


async def test_a_signal_between_two_waits_is_kept(shop):
    shop.fails["remind 0"] = 1
    await shop.settle(reminding(shop))
    await shop.settle(reminding(shop), after=DAY)
    assert await shop.signal("approved", True) == Recorded(False, False)
    assert await shop.settle(reminding(shop), after=HOUR) == Finished(1)


async def test_each_id_answers_one_wait(shop):
    await start(shop.store, shop.id)
    for once, value in ("a", False), ("a", False), ("b", False), ("c", True):
        await shop.signal("approved", value, once=once)
    assert await shop.settle(reminding(shop)) == Finished(2)


async def test_a_signal_after_the_deadline_counts_if_no_worker_has_recorded_the_default(shop):
    await shop.settle(reminding(shop))
    shop.clock.advance(2 * DAY)
    assert (await shop.signal("approved", True)).first
    assert await shop.settle(reminding(shop)) == Finished(0)


async def test_a_signal_that_loses_to_the_default_is_not_first(shop, monkeypatch):
    deliver = type(shop.store).deliver

    async def deliver_late(*arguments, **options):
        await shop.settle(reminding(shop), after=DAY)
        return await deliver(*arguments, **options)

    await shop.settle(reminding(shop))
    monkeypatch.setattr(type(shop.store), "deliver", deliver_late)
    assert await shop.signal("approved", True) == Recorded(False, False)


async def test_the_first_of_two_signals_wins(shop):
    await start(shop.store, shop.id)
    assert await shop.signal("amount", 1) == await shop.signal("amount", 1) == Recorded(1, True)
    assert await shop.signal("amount", 2) == Recorded(1, False)


async def test_a_signal_of_another_type_is_refused_while_the_workflow_waits(shop):
    await shop.settle(reminding(shop))
    with pytest.raises(NotAsked, match="has to be of type bool"):
        await shop.signal("approved", "yes")


async def test_an_early_signal_of_another_type_can_be_corrected(shop):
    await start(shop.store, shop.id)
    await shop.signal("approved", "yes")
    assert await shop.settle(reminding(shop)) is None
    assert "send a corrected one" in (await shop.listed()).reason
    await shop.signal("approved", True)
    assert await shop.settle(reminding(shop)) == Finished(0)


async def test_no_handler_compensates_for_a_signal_of_another_type(shop):
    async def order(run):
        try:
            return await run.awaiting("items", list[str])
        except Exception:
            return await shop.step(run, "refund")

    await shop.settle(order)
    await shop.signal("items", "piano")
    assert await shop.settle(order) is None
    await shop.signal("items", ["piano"])
    assert await shop.settle(order) == Finished(["piano"])


async def test_a_failed_workflow_keeps_a_signal(shop):
    async def order(run):
        await shop.step(run, "ask", retry=Retry(attempts=1))
        return await run.awaiting("approved", bool)

    shop.fails["ask"] = 1
    await shop.settle(order)
    await shop.signal("approved", True)
    await shop.store.revive(shop.id)
    assert await shop.settle(order) == Finished(True)


async def test_a_signal_starts_no_workflow(shop):
    with pytest.raises(NotAsked):
        await signal(shop.store, "order/404", "approved", True)
    assert await shop.store.workflows() == []


# Messages


async def read_all(run):
    read, after = [], None
    while batch := await run.receive(f"after {after}", object, after=after, limit=2, timeout=DAY):
        read.append([entry.value for entry in batch])
        after = batch[-1].key
    return read


async def test_a_replay_reads_the_same_batches_and_no_signals(shop):
    await start(shop.store, shop.id)
    await send(shop.store, shop.id, "a")
    await shop.settle(read_all)
    await shop.signal("approved", True)
    for message in "bbcd":
        await send(shop.store, shop.id, message, once=message)
    await shop.settle(read_all)
    assert await shop.settle(read_all, after=DAY) == Finished([["a"], ["b", "c"], ["d"]])


async def test_a_message_that_looks_like_a_wrapper_stays_as_it_is(shop):
    await start(shop.store, shop.id)
    await send(shop.store, shop.id, {"durable:message": 1, "start": 2})
    with pytest.raises(NotEncodable):
        await send(shop.store, shop.id, {"durable:signal": "approved"})
    await shop.settle(read_all)
    assert await shop.settle(read_all, after=DAY) == Finished(
        [[{"durable:message": 1, "start": 2}]]
    )


async def test_an_empty_read_stays_empty_once_a_call_has_followed(shop):
    async def order(run):
        found = await run.pending("mail", str, after=None)
        await run.awaiting("go", bool)
        return len(found)

    await shop.settle(order)
    await send(shop.store, shop.id, "late")
    await shop.signal("go", True)
    assert await shop.settle(order) == Finished(0)


async def test_a_message_that_comes_just_before_the_end_is_read(shop):
    async def order(run):
        found = await run.pending("mail", str, after=None)
        await send(shop.store, shop.id, "late", once="late")
        return [entry.value for entry in found]

    assert await shop.settle(order) == Finished(["late"])
