"""With a codec that hides values, no id lets anybody test a guess of a message."""

import re
import sqlite3
from contextlib import closing
from datetime import UTC, datetime

import pytest
from entity_bench import Bank
from hiding_codecs import Hiding

import durable_core
import durable_flow.runtime
from durable_conformance.memory import MemoryDurable
from durable_core import JsonCodec
from durable_flow import OnceReused, current_request, entity
from durable_flow.runtime import Run, Worker, revive


class Declared(Hiding):
    """A test can switch it, to send as the last release does."""

    hides_values = True


@entity
async def card(run: Run, pin: str) -> None: ...


async def send_directly(store, _file, pin):
    await card.send(store, 1, pin, once="set")


async def send_in_a_transaction(store, file, pin):
    with closing(sqlite3.connect(file)) as connection, connection:
        connection.execute("BEGIN IMMEDIATE")
        await card.send(store.joined(connection), 1, pin, once="set")


@pytest.mark.parametrize("send", [send_directly, send_in_a_transaction])
async def test_the_stored_hashes_are_the_same_for_any_message(tmp_path_factory, send):
    """RUN-ENTITY-HIDDEN"""
    hashes = []
    for pin in "1234", "4711":
        file = tmp_path_factory.mktemp("cards") / "bank.db"
        async with durable_core.open(f"sqlite:///{file}", codec=Hiding()) as store:
            await send(store, file, pin)
        with closing(sqlite3.connect(file)) as connection:
            hashes.append(
                re.findall("'([0-9a-f]{20}|[0-9a-f]{40})'", "".join(connection.iterdump()))
            )
    assert hashes[0] == hashes[1] != []


def hiding_bank(faults=()):
    bank = Bank(faults)
    bank.store = MemoryDurable(clock=bank.clock, codec=Declared())
    return bank


async def test_a_used_once_runs_nothing_and_ask_notices_another_message():
    bank = hiding_bank()
    assert [await bank.reply(100) for _ in range(2)] == [100, 100]
    await bank.account.send(bank.store, 1, 999, once=100)
    with pytest.raises(OnceReused):
        await bank.ask(bank.account, 1, 999, 100)
    await bank.handle(5)
    assert bank.booked == [100, 5]


@pytest.mark.parametrize("later", [0, 1, 100], ids=["waiting", "handled", "long ago"])
async def test_a_different_message_is_logged_and_a_repeat_is_not(later, caplog):
    """RUN-ENTITY-HIDDEN"""
    bank = hiding_bank()
    await bank.send(1000)
    if later:
        await bank.handle(*range(1, later + 1))
    await bank.send(1000)
    assert not caplog.text
    await bank.account.send(bank.store, 1, 999, once=1000)
    await bank.work()
    assert caplog.messages == ["account/1/1000: ignores a different message with the same once="]
    assert 999 not in bank.booked


@pytest.mark.slow
async def test_a_message_for_a_deleted_request_is_logged(caplog):
    """RUN-ENTITY-HIDDEN"""
    bank = hiding_bank()
    await bank.handle(1000, *range(1, 100))
    await durable_flow.runtime.delete(bank.store, "account/1/1000")
    await bank.account.send(bank.store, 1, 999, once=1000)
    assert "account/1/1000: this once= was used, and its request is deleted" in caplog.text


async def test_a_different_message_in_a_transaction_is_logged(tmp_path, caplog):
    file = tmp_path / "bank.db"
    async with durable_core.open(f"sqlite:///{file}", codec=Hiding()) as store:
        for pin in "1234", "1234", "4711":
            await send_in_a_transaction(store, file, pin)
    assert caplog.messages == ["card/1/set: ignores a different message with the same once="]


async def test_a_repeat_that_has_waited_is_dropped_although_retention_was_first():
    bank = hiding_bank({5: "before"})
    await bank.handle(100, 5)
    await bank.send(100)
    await bank.purge()
    bank.faults.clear()
    await revive(bank.store, "account/1/5")
    await bank.work()
    assert await bank.balance() == 105


@pytest.mark.parametrize("first", [False, True])
async def test_senders_that_disagree_on_the_inboxs_id_book_once(first):
    bank = hiding_bank()
    codec = bank.store.checkpointer.coding.codec
    for codec.hides_values in first, not first:
        await bank.send(100)
    await bank.work()
    assert bank.booked == [100]


async def ring(file, codec):
    """Returns the `once` of a timer in a new store, and all that the store holds in the clear."""
    heard = []

    @entity(timers=lambda pins: [(datetime(2020, 1, 1, tzinfo=UTC), pin) for pin in pins])
    async def alarm(run: Run, message: list[str] | str, pins: list[str]) -> None:
        if isinstance(message, list):
            pins.extend(message)
        else:
            heard.append(current_request(run).once)

    async with durable_core.open(f"sqlite:///{file}", codec=codec) as store:
        await alarm.send(store, 1, ["4711"], once="set")
        await Worker(store).settle([alarm])
    (once,) = heard
    with closing(sqlite3.connect(file)) as connection:
        return once, "".join(connection.iterdump())


@pytest.mark.slow
async def test_a_timer_has_the_same_id_in_any_store_and_that_id_is_not_stored(tmp_path):
    """RUN-ENTITY-ID, RUN-ENTITY-HIDDEN: a second store stands for a restored backup."""
    once, stored = await ring(tmp_path / "first.db", Hiding())
    assert once == (await ring(tmp_path / "second.db", Hiding()))[0]
    assert once == (await ring(tmp_path / "plain.db", JsonCodec()))[0]
    assert "alarm/1/timer@" in stored
    assert once.rpartition("-")[2] not in stored
