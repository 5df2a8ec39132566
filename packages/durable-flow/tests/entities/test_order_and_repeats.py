"""The messages for one key run in order, and once each."""

from dataclasses import dataclass, field
from uuid import UUID

import pytest
from entity_bench import DAY, HOUR, Bank, Bench

import durable_flow.runtime
from durable_flow import OnceReused, Refused, current_request, entity
from durable_flow.runtime import Run, revive


async def test_messages_run_in_the_order_of_their_arrival():
    """RUN-ENTITY-ORDER: also over several restarts of the line."""
    bank = Bank()
    amounts = [*range(40, 0, -1)]
    await bank.handle(*amounts)
    assert bank.booked == amounts
    assert await bank.balance() == sum(amounts)


async def test_a_request_that_sleeps_holds_up_its_own_key_and_no_other():
    """RUN-ENTITY-ORDER"""

    @entity
    async def queue(run: Run, word: str, words: list[str]) -> None:
        if word == "slow":
            await run.sleep("nap", DAY)
        words.append(word)

    bench = Bench(queue)
    for key, word in ("a", "slow"), ("a", "quick"), ("b", "quick"):
        await queue.send(bench.store, key, word, once=word)
        await bench.work()
    await bench.work(after=12 * HOUR)
    assert await queue.state(bench.store, "a") == []
    assert await queue.state(bench.store, "b") == ["quick"]

    await bench.work(after=12 * HOUR)
    assert await queue.state(bench.store, "a") == ["slow", "quick"]


async def test_a_repeat_runs_nothing(caplog):
    """RUN-ENTITY-ONCE: whether the first message still waits, or has been handled."""
    bank = Bank()
    await bank.handle(100, 100, 5)
    await bank.handle(100, 7)
    assert bank.booked == bank.mailed == [100, 5, 7]
    assert not caplog.messages


async def test_a_repeat_that_has_waited_runs_nothing_although_retention_was_first():
    """RUN-ENTITY-ONCE"""
    bank = Bank({5: "before"})
    await bank.handle(100, 5)
    await bank.send(100)
    await bank.purge()
    bank.faults.clear()
    await revive(bank.store, "account/1/5")
    await bank.work()
    assert await bank.balance() == 105


async def test_a_send_after_an_ask_is_a_repeat_too():
    """RUN-ENTITY-ONCE"""
    bank = Bank()
    await bank.reply(100)
    await bank.send(100)
    await bank.purge()
    await bank.work()
    assert await bank.balance() == 100


async def test_another_message_with_a_used_once_is_ignored_with_a_warning(caplog):
    """RUN-ENTITY-ONCE"""
    bank = Bank()
    await bank.send(100)
    await bank.account.send(bank.store, 1, 999, once=100)
    await bank.handle(5)
    assert await bank.balance() == 105
    assert caplog.messages == ["account/1/100: ignores a different message with the same once="]


async def test_a_repeat_after_retention_changes_the_state_and_makes_its_calls_again():
    """RUN-ENTITY-ONCE, RUN-ENTITY-THEN: its mail is not dropped as a duplicate."""
    bank = Bank()
    await bank.handle(100)
    await durable_flow.runtime.delete(
        bank.store, "account/1/100"
    )  # and not the workflow of its mail
    bank.clock.advance(30 * DAY)
    assert await bank.reply(100) == 200
    await bank.work()
    assert bank.mailed == [100, 100]


async def test_a_repeat_of_a_refused_message_is_refused_although_it_would_now_be_accepted():
    """RUN-ENTITY-ONCE"""
    bank = Bank()
    await bank.handle(-30, 100)
    with pytest.raises(Refused, match="not covered"):
        await bank.reply(-30)
    assert await bank.balance() == 100


async def test_a_field_that_is_not_compared_may_differ_in_a_repeat(caplog):
    """RUN-ENTITY-ONCE, RUN-ENTITY-ASK"""

    @dataclass
    class Payment:
        cents: int
        delivery: int = field(compare=False)

    @entity
    async def till(run: Run, payment: Payment) -> int:
        return payment.delivery

    bench = Bench(till)
    assert await bench.ask(till, 1, Payment(5, delivery=1), "e") == 1
    assert await bench.ask(till, 1, Payment(5, delivery=2), "e") == 1
    await till.send(bench.store, 1, Payment(5, delivery=3), once="e")
    await bench.work()
    assert not caplog.messages
    with pytest.raises(OnceReused):
        await bench.ask(till, 1, Payment(6, delivery=1), "e")


async def test_keys_and_ids_with_odd_characters_stay_apart():
    @entity
    async def echo(run: Run, number: int, numbers: list[int]) -> str:
        numbers.append(number)
        return current_request(run).key

    bench = Bench(echo)
    pairs = [
        ("a/b", "c"),
        ("a", "b/c"),
        ("a%2Fb", "c"),
        ("ü 😀", "timer@"),
        (UUID(int=7), UUID(int=7)),
    ]
    for number, (key, once) in enumerate(pairs):
        assert await bench.ask(echo, key, number, once) == str(key)
    assert [await echo.state(bench.store, key) for key, _ in pairs] == [[0], [1], [2], [3], [4]]


async def test_a_bare_message_to_the_id_of_a_key_is_handled_each_time():
    bank = Bank()
    await bank.handle(100)
    for _ in range(2):
        await durable_flow.runtime.send(bank.store, bank.account.id(1), 5)
    await bank.work()
    assert await bank.balance() == 110
