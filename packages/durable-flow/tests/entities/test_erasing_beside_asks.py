"""An erasure takes no reply from an `ask`, however late its caller reads it."""

import asyncio
import itertools
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta

import pytest
from entity_bench import DAY, HOUR, MINUTE, MOMENT, Bench, Mortal, begun

from durable_flow import NoReply, current_request, entity
from durable_flow.runtime import Run

SECOND = timedelta(seconds=1)


@dataclass
class Account:
    cents: int = 0
    erase_at: datetime | None = None

    def timers(self):
        yield self.erase_at, "erase"


@entity
async def journal(run: Run, message: int | str, lines: list[int | str]) -> None:
    lines.append(message)


@entity(timers=Account.timers)
async def account(run: Run, message: int | str, state: Account) -> int:
    request = current_request(run)
    if message == "erase":
        request.end_entity(erase=True)
        return 0
    request.then(journal, "all", message)
    if message == "close":
        state.erase_at = request.arrived_at
    else:
        state.cents += message
    return state.cents


class Accounts(Bench):
    def __init__(self):
        super().__init__(account, journal)

    async def send(self, message):
        await account.send(self.store, 1, message, once=message)

    async def abandon(self, message, timeout=MINUTE):
        """Asks, and is gone before the reply."""
        asking = await begun(account.ask(self.store, 1, message, once=message, timeout=timeout))
        asking.cancel()
        await asyncio.wait([asking])

    async def ask_with_stall(self, message, meanwhile, *, at):
        """Returns the task of a caller that stalls before its store call number `at`, if any.

        If the caller has sent its message by then, that is handled, and `meanwhile` is awaited.
        """
        calls = itertools.count()
        has_stalled, may_go_on = asyncio.Event(), asyncio.Event()

        async def stall():
            if next(calls) == at:
                has_stalled.set()
                await may_go_on.wait()

        caller = Mortal(self.store, before_call=stall).store
        asking = await begun(account.ask(caller, 1, message, once=message, timeout=MINUTE))
        await self.work(MOMENT)
        while not (has_stalled.is_set() or asking.done()):  # noqa: ASYNC110
            await asyncio.sleep(0.001)
        if message in await self.journal():
            await meanwhile(self)
        may_go_on.set()
        while not asking.done():
            await begun(asyncio.sleep(0))
            await self.work(SECOND)
        return asking if has_stalled.is_set() else None

    async def close(self):
        await self.send("close")
        await self.work()

    async def requests(self):
        return [one for one in await self.ids("account/1/") if "cleanup" not in one]

    async def journal(self):
        return await journal.state(self.store, "all")


@pytest.mark.parametrize("message", ["close", 200])
async def test_a_caller_that_stalls_at_any_call_gets_its_reply(message):
    """RUN-ENTITY-ERASE-ASKED"""
    for at in itertools.count():
        bank = Accounts()
        await bank.send(500)
        asking = await bank.ask_with_stall(message, Accounts.close, at=at)
        if asking is None:
            return
        await bank.close()
        assert asking.result() == (500 if message == "close" else 700)
        assert await bank.journal() == list(dict.fromkeys([500, message, "close"]))
        assert await bank.ids("account/1/") == []


async def test_the_request_of_an_answered_ask_is_erased_immediately():
    """RUN-ENTITY-ERASE-ASKED"""
    bank = Accounts()
    assert await bank.ask(account, 1, 500, 500) == 500
    await bank.close()
    assert await bank.ids("account/1/") == []


async def test_a_repeat_after_a_timeout_gets_the_reply_and_completes_the_erasure():
    """RUN-ENTITY-ERASE-ASKED"""
    bank = Accounts()
    await bank.send(500)
    await bank.abandon("close")
    await bank.work(HOUR)
    assert await bank.ask(account, 1, "close", "close") == 500
    assert await bank.ids("account/1/") == []
    assert await bank.journal() == [500, "close"]


@pytest.mark.parametrize(("timeout", "kept"), [(MINUTE, MINUTE), (30 * DAY, DAY)])
async def test_the_request_of_a_caller_that_has_gone_is_erased_later(timeout, kept, caplog):
    """RUN-ENTITY-ERASE-ASKED"""
    bank = Accounts()
    for _ in range(2):  # the second time, a cleanup for this `once` has finished
        await bank.abandon("close", timeout)
        await bank.work()
        assert await bank.requests() == ["account/1/close"]
        await bank.work(kept)
        assert await bank.requests() == []
    left = [await bank.store.checkpointer.load(one) for one in await bank.ids("account/")]
    assert "close" not in str([dict(records) for records in left])
    assert await bank.ids("account/", "finished") == await bank.ids("account/")
    assert (await account.keys(bank.store), caplog.messages) == ([], [])


async def test_a_repeat_with_another_timeout_is_the_same_message():
    bank = Accounts()
    await bank.abandon("close", MINUTE)
    await bank.abandon("close", HOUR)
    await bank.send("close")
    await bank.work()
    await bank.work(DAY)
    assert await bank.journal() == ["close"]


async def test_the_key_goes_on_while_a_request_is_left():
    bank = Accounts()
    await bank.send(500)
    await bank.abandon("close")
    await bank.work()
    assert await bank.ask(account, 1, 7, 7) == 7
    await bank.work(HOUR)
    assert await bank.requests() == ["account/1/7"]


async def test_delete_leaves_no_cleanup():
    bank = Accounts()
    await bank.abandon("close")
    await bank.work()
    await account.delete(bank.store, 1)
    assert await bank.ids("account/") == []


@pytest.mark.parametrize(
    "loss",
    [lambda bank: bank.work(HOUR), lambda bank: account.delete(bank.store, 1)],
    ids=["timeout", "delete"],
)
async def test_no_call_is_handled_twice_if_its_request_goes_during_a_stall(loss):
    """RUN-ENTITY-ERASE-ASKED"""
    for at in itertools.count():
        bank = Accounts()
        if (asking := await bank.ask_with_stall("close", loss, at=at)) is None:
            return
        with suppress(NoReply, TimeoutError):
            asking.result()
        await bank.work(HOUR)
        assert (await bank.journal(), await bank.requests()) == (["close"], [])


@pytest.mark.parametrize("later", [[], [7]])
async def test_an_ask_for_a_message_that_was_sent_before_does_not_have_it_handled_twice(later):
    """RUN-ENTITY-ERASE-ASKED"""

    async def go_on(bank):
        for cents in later:
            await bank.send(cents)
        await bank.work()

    for at in itertools.count(2):  # from the call that follows the ask's own write
        bank = Accounts()
        await bank.send("close")
        if (asking := await bank.ask_with_stall("close", go_on, at=at)) is None:
            return
        with suppress(NoReply):
            asking.result()
        await bank.work(HOUR)
        assert await bank.journal() == ["close", *later]


@pytest.mark.slow
async def test_the_reply_is_kept_and_then_erased_wherever_the_worker_dies():
    for calls in itertools.count():
        bank = Accounts()
        await bank.send(500)
        await bank.abandon("close", timeout=DAY)
        has_died = await bank.work_until_killed(calls)
        await bank.work(HOUR)
        assert await bank.requests() == ["account/1/close"]
        await bank.work(DAY)
        assert await bank.requests() == []
        if not has_died:
            return
