"""Requests that a read refuses, and those that a workflow drops."""

import asyncio
from dataclasses import dataclass

import pytest
from shop import HOUR, Shop

from durable_conformance.testing import replay
from durable_core import Finished, NoReply, NotAsked, SizeLimits, set_limits
from durable_flow.runtime import Again, Run, answer, ask, cancel, send, start


async def outcomes(shop, body, *requests, **options):
    """Delivers requests together, lets a worker work, and returns each reply or exception."""
    calls = []
    for request in requests:
        calls.append(asyncio.ensure_future(ask(shop.store, "w", request, **options)))
        for _ in range(10):  # which the store in memory needs at most to deliver it
            await asyncio.sleep(0)
    await shop.settle(body)
    shop.clock.advance(HOUR)  # so that a call without an answer times out
    return await asyncio.gather(*calls, return_exceptions=True)


def kinds(found):
    return [type(one) if isinstance(one, Exception) else one for one in found]


def account(limit=None, returns=int):
    async def body(run: Run):
        balance = await run.input(int)
        for request in await run.receive("requests", returns, after=None, limit=limit):
            balance += int(request.value)
            await run.reply(request, balance)
        return Again(balance)

    return body


@pytest.mark.parametrize("limit", [None, 1, 2])
async def test_bad_requests_in_a_batch_are_refused_and_the_others_served(limit):
    """RUN-ASK-REFUSED: wherever they are."""
    found = await outcomes(Shop(), account(limit), "a", 1, None, [], 2, "b", start=0)
    assert kinds(found) == [NotAsked, 1, NotAsked, NotAsked, 3, NotAsked]


async def test_a_refusal_names_the_field_and_not_the_value(caplog):
    """RUN-ASK-REFUSED: also where a validator of the application refuses."""

    @dataclass
    class Booking:
        amount: int

        def __post_init__(self):
            if self.amount < 0:
                raise ValueError("negative")

    requests = {"amount": "a secret"}, {"amount": -1}
    wrong, negative = await outcomes(Shop(), account(returns=Booking), *requests, start=0)
    assert str(wrong).startswith("the request to workflow 'w' is refused: ")
    assert "amount" in str(wrong)
    assert "negative" in str(negative)
    assert "refused the request" in caplog.text
    assert "secret" not in f"{wrong} {caplog.text}"


async def test_a_refused_request_is_not_served_by_a_version_that_would_take_it():
    """RUN-ASK-REFUSED: not in a replay, not by a later read, and not after `Again`."""
    shop = Shop()
    assert kinds(await outcomes(shop, account(), "5", start=0, once="bad")) == [NotAsked]
    wider = account(returns=int | str)
    assert await replay(shop.store, "w", wider)
    assert await outcomes(shop, wider, 1) == [1]
    assert await outcomes(shop, wider, 1) == [2]
    assert kinds(await outcomes(shop, wider, "5", once="bad")) == [NotAsked]


async def test_again_removes_a_refused_request_at_the_end_of_a_batch():
    """RUN-ASK-REFUSED: the next iteration would take it."""
    shop = Shop()

    async def body(run: Run):
        returns = int if await run.input(bool) else object
        for request in await run.receive("requests", returns, after=None):
            await run.step(f"serve {request.value}", shop.note, request.value)
            await run.reply(request, None)
        return Again(False)

    assert kinds(await outcomes(shop, body, 1, "5", start=True)) == [None, NotAsked]
    assert shop.log == [1]


async def test_a_read_that_has_returned_a_request_returns_it_in_each_replay():
    """RUN-ASK-REFUSED: though a later read has refused it."""
    shop = Shop()

    async def body(run: Run):
        peeked = await run.receive("peek", object, after=None)
        read = await run.receive("read", int, after=None)
        await run.reply(read[0], None)
        await run.awaiting("go", bool)
        return [[entry.value for entry in entries] for entries in (peeked, read)]

    assert kinds(await outcomes(shop, body, "a", 1, start=None)) == [NotAsked, None]
    await answer(shop.store, "w", "go", True)
    await shop.settle(body)
    assert await shop.result("w") == Finished([["a", 1], [1]])


async def test_a_refused_request_is_no_message_for_a_read_with_a_timeout():
    """RUN-ASK-REFUSED: the read waits on, and the request starts no further run."""
    shop = Shop()

    async def body(run: Run):
        return len(await run.receive("read", int, after=None, timeout=HOUR))

    assert kinds(await outcomes(shop, body, "a", "b", start=None)) == [NotAsked, NotAsked]
    assert await shop.result("w") is None
    await shop.settle(body, HOUR)
    assert await shop.result("w") == Finished(0)


async def test_refused_requests_do_not_fill_the_inbox():
    """RUN-ASK-REFUSED: with a limit of unread messages."""
    shop = Shop()
    set_limits(shop.store, SizeLimits(messages=2))
    for _ in range(3):
        assert kinds(await outcomes(shop, account(), "a", start=0)) == [NotAsked]
    assert await outcomes(shop, account(), 1) == [1]


async def test_a_caller_is_told_of_a_refusal_that_a_pass_noted_before_it_died():
    """RUN-ASK-REFUSED: by the next pass."""
    shop = Shop()
    await start(shop.store, "w", 0)
    asking = asyncio.ensure_future(ask(shop.store, "w", "a"))
    while len(records := await shop.store.checkpointer.load("w")) < 2:  # noqa: ASYNC110
        await asyncio.sleep(0)
    await shop.store.checkpointer.supply("w", f"life:refused:{list(records)[-1]}", "no int")
    assert await outcomes(shop, account(), 1) == [1]
    with pytest.raises(NotAsked, match="no int"):
        await asking


@pytest.mark.parametrize("value", [Again(0), None], ids=["again", "next run"])
async def test_a_request_that_a_restart_removes_gets_no_reply(value, caplog):
    """RUN-ASK-DROPPED: and one that was not read is served."""

    async def body(run: Run):
        first, *_ = await run.receive("requests", str, after=None, limit=2)
        await run.reply(first, first.value)
        return value

    found = await outcomes(Shop(), body, "a", "b", "c", start=0)
    assert kinds(found) == ["a", NoReply, "c"]
    assert "without replying to 1 of its requests" in caplog.text


@pytest.mark.parametrize("end", ["has finished", "was cancelled"])
async def test_a_repeat_gets_no_reply_though_another_run_has_begun(end):
    """RUN-ASK-DROPPED: the end of the run that had the request is gone by then."""
    shop = Shop()

    async def body(run: Run):
        await run.receive("requests", str, after=None)
        await run.awaiting("go", bool)

    assert kinds(await outcomes(shop, body, "a", start=0, once="a")) == [TimeoutError]
    if end == "has finished":
        await answer(shop.store, "w", "go", True)
    else:
        await cancel(shop.store, "w")
    await shop.settle(body)
    await send(shop.store, "w", "b", start=0)
    (repeat,) = await outcomes(shop, body, "a", start=0, once="a")
    assert isinstance(repeat, NoReply)
    assert end in str(repeat)
