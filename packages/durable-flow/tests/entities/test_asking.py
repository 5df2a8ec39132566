"""What `ask` returns and raises, and what `state` shows."""

import itertools

import pytest
from entity_bench import HOUR, MINUTE, ONE_ATTEMPT, Account, Bank, Bench, Mortal, begun
from pasting import between_backticks, each_awkward_name, pasted

from durable_core import GiveUp, NoReply
from durable_flow import OnceReused, Refused, entity
from durable_flow.runtime import Run, delete


async def test_ask_returns_the_reply():
    """RUN-ENTITY-ASK"""
    bank = Bank()
    assert [await bank.reply(cents) for cents in (100, -30)] == [100, 70]


async def test_a_repeated_ask_gets_the_first_reply_without_a_worker_and_behind_a_failure():
    """RUN-ENTITY-ASK"""
    bank = Bank({7: "before"})
    await bank.handle(100, 5, 7)
    asking = await begun(bank.account.ask(bank.store, 1, 100, once=100))
    assert asking.result() == 100


async def test_ask_with_another_message_raises_once_reused():
    """RUN-ENTITY-ASK: which is no `Refused`, because the first message has taken effect."""
    bank = Bank()
    await bank.send(100)
    for _ in "while the first waits", "after the first":
        with pytest.raises(OnceReused, match="its own once=") as raised:
            await bank.ask(bank.account, 1, 999, once=100)
        assert raised.value.workflow == "account/1/100"
        assert not isinstance(raised.value, Refused)
    await bank.work()
    assert await bank.balance() == 100


async def test_a_step_that_asks_its_own_key_fails_instead_of_waiting_for_itself():
    """RUN-ENTITY-ASK: it may send to that key, and ask another."""

    async def ask_key(key: int) -> str:
        await mirror.send(bench.store, key, 0, once="sent")
        return await mirror.ask(bench.store, key, 0, once="asked")

    @entity(retry=ONE_ATTEMPT)
    async def mirror(run: Run, key: int) -> str:
        return await run.step("ask", ask_key, key) if key else run.workflow

    bench = Bench(mirror)
    assert await bench.ask(mirror, 11, 1, "other") == "mirror/1/asked"
    await mirror.send(bench.store, 2, 2, once="own")
    await bench.work()
    assert "asks its own key" in await bench.failure()


async def test_ask_returns_if_a_request_has_reported_again_after_a_crash():
    """RUN-ENTITY-ASK: the line has made the calls of `then`, and has forgotten that."""
    for calls in itertools.count():
        bank = Bank()
        await bank.send(5)
        await bank.work_until_killed(calls)
        if await bank.balance():
            break
    await bank.work()
    await bank.work(after=HOUR)
    assert await bank.account.ask(bank.store, 1, 5, once=5) == 5


async def test_give_up_refuses_the_message_and_leaves_the_state():
    """RUN-ENTITY-REFUSE"""
    bank = Bank()
    await bank.handle(100, -130, 5)
    assert (await bank.balance(), bank.mailed) == (105, [100, 5])
    with pytest.raises(Refused, match="was refused: not covered") as raised:
        await bank.reply(-130)
    refused = raised.value
    assert (refused.workflow, refused.reason) == ("account/1/-130", "not covered")
    assert not refused.cancelled
    assert not await bank.ids(state="failed")


async def test_a_refusal_of_another_entity_does_not_refuse_the_message_of_the_one_that_asks():
    """RUN-ENTITY-REFUSE"""
    bank = Bank()

    async def withdraw() -> int:
        return await bank.account.ask(bank.store, 1, -30, once=-30)

    @entity(retry=ONE_ATTEMPT)
    async def shop(run: Run, item: str) -> int:
        return await run.step("withdraw", withdraw)

    await bank.handle(-30)
    bank.functions.append(shop)
    await shop.send(bank.store, 1, "tea", once="e")
    await bank.work()
    assert await bank.ids(state="failed") == ["shop/1/e"]
    assert not issubclass(Refused, GiveUp)


async def test_a_reply_that_looks_like_a_refusal_is_a_reply():
    @entity
    async def echo(run: Run, message: dict[str, str]) -> dict[str, str]:
        return message

    assert await Bench(echo).ask(echo, 1, {"refused": "no"}, "e") == {"refused": "no"}


@pytest.mark.parametrize(
    ("has_worker", "advice"), [(False, "has not had its turn: see"), (True, "has failed: retry it")]
)
async def test_a_message_is_kept_after_a_timeout(has_worker, advice):
    bank = Bank({5: "before"})
    if has_worker:
        await bank.handle(5)
    asking = await begun(bank.account.ask(bank.store, 1, 5, once=5, timeout=MINUTE))
    bank.clock.advance(HOUR)
    with pytest.raises(TimeoutError, match=advice):
        await asking
    await bank.work()
    assert await bank.ids(state="failed") == ["account/1/5"]


async def advised_at_timeout(bank, key, once):
    """Returns the arguments of the command that the timeout of an `ask` advises."""
    asking = await begun(bank.account.ask(bank.store, key, 5, once=once, timeout=MINUTE))
    bank.clock.advance(HOUR)
    with pytest.raises(TimeoutError) as raised:
        await asking
    assert str(raised.value).isprintable()
    return pasted(between_backticks(str(raised.value), "durable"))


@each_awkward_name
async def test_a_timeout_advises_a_command_for_exactly_its_key(name):
    bank = Bank()
    assert await advised_at_timeout(bank, name, 1) == ["show", *await bank.ids()]


@each_awkward_name
async def test_a_timeout_advises_a_command_for_exactly_its_failed_request(name):
    bank = Bank({5: "before"})
    await bank.account.send(bank.store, 1, 5, once=name)
    await bank.work()
    assert await advised_at_timeout(bank, 1, name) == ["show", *await bank.ids(state="failed")]


@pytest.mark.parametrize(
    ("deleted", "asked"), [("account/1", 5), ("account/1", 7), ("account/1/5", 5)]
)
async def test_ask_raises_no_reply_after_a_delete(deleted, asked):
    bank = Bank({5: "before"})
    await bank.handle(5)
    asking = await begun(bank.account.ask(bank.store, 1, asked, once=asked, timeout=HOUR))
    await delete(bank.store, deleted)
    bank.clock.advance(MINUTE)
    with pytest.raises(NoReply, match="was deleted"):
        await asking


async def test_state_shows_a_request_as_soon_as_it_has_finished():
    """RUN-ENTITY-STATE: wherever the worker stands."""
    bank = Bank()
    seen = []

    async def look():
        finished = await bank.ids("account/1/", "finished")
        seen.append((len(finished), await bank.balance()))

    await bank.send(1, 10, 100)
    await bank.work_until_killed(10_000, look)
    assert {count for count, _ in seen} == {0, 1, 2, 3}
    assert all(balance >= [0, 1, 11, 111][count] for count, balance in seen)


async def test_state_is_one_call_of_the_store():
    """RUN-ENTITY-STATE"""
    bank = Bank()
    await bank.handle(100)
    await bank.send(5)
    assert await bank.account.state(Mortal(bank.store, calls=1).store, 1) == Account(100)


async def test_an_unknown_key_has_a_new_state_and_reading_it_stores_nothing():
    """RUN-ENTITY-STATE"""
    bank = Bank()
    (await bank.account.state(bank.store, 1)).balance = 5
    assert await bank.account.state(bank.store, 1) == Account()
    assert await bank.ids() == []
