"""With a codec that hides values, no id lets anybody test a guess of a message."""

import hashlib
import json
import re
import sqlite3
from contextlib import closing
from dataclasses import dataclass

import pytest
from entity_bench import DAY, HOUR, START, Bank, Bench
from hiding_codecs import Hiding

import durable_core
from durable_conformance.memory import MemoryDurable
from durable_core import Run, cancel, keys, revive
from durable_flow import OnceReused, current_request, entity


class Declared(Hiding):
    """A test can switch it, to store what a worker without salts would."""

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


@dataclass(eq=False)
class Incomparable:
    pin: str


class Alarm(Bench):
    """A list of hours sets a timer for each. `heard` has the `once` of each timer's attempt."""

    def __init__(self, message="4711"):
        self.heard, self.has_bug, self.codec = [], False, Declared()

        @entity(timers=lambda hours: [(START + hour * HOUR, message) for hour in hours])
        async def alarm(
            run: Run, message: list[int] | str | Incomparable, hours: list[int]
        ) -> None:
            if isinstance(message, list):
                hours[:] = message
                return
            self.heard.append(current_request(run).once)
            if self.has_bug:
                raise KeyError("a bug")

        super().__init__(alarm)
        self.store = MemoryDurable(clock=self.clock, codec=self.codec)
        self.alarm = alarm

    async def arm(self, *hours):
        await self.alarm.send(self.store, 1, list(hours), once=len(await self.ids()))
        await self.work()

    async def ring(self):
        await self.arm(1)
        await self.work(after=HOUR)
        return self.heard[-1]


async def test_the_id_of_a_timer_cannot_be_computed_from_its_message():
    """RUN-ENTITY-HIDDEN-TIMER"""
    assert await Alarm().ring() != await Alarm().ring()


async def test_the_id_is_the_hash_of_the_stored_message_as_every_worker_computes_it():
    bench = Alarm()
    once = await bench.ring()
    (request,) = await bench.ids("alarm/1/timer@")
    (timer,) = (await bench.store.checkpointer.load(request))[keys.INPUT]["saved"]["timers"]
    text = json.dumps(timer["message"], sort_keys=True)
    assert once == f"timer@{timer['at']}-{hashlib.sha256(text.encode()).hexdigest()[:20]}"


async def test_a_timer_fires_once_and_has_the_same_id_if_it_is_listed_again():
    """RUN-ENTITY-HIDDEN-TIMER"""
    bench = Alarm()
    once = await bench.ring()
    await bench.arm(1, 99)
    assert bench.heard == [once]
    await bench.arm(99)
    await bench.arm(1, 99)
    assert bench.heard == [once, once]


@pytest.mark.parametrize("was_salted", [False, True])
async def test_a_skipped_timer_keeps_its_id_with_or_without_a_salt(was_salted):
    """RUN-ENTITY-HIDDEN-TIMER"""
    bench = Alarm()
    bench.has_bug, bench.codec.hides_values = True, was_salted
    once = await bench.ring()
    await cancel(bench.store, *await bench.ids(state="failed"))
    bench.has_bug, bench.codec.hides_values = False, True
    await bench.arm(1, 99)
    await bench.work(after=DAY)
    assert bench.heard == [once, once]


async def test_a_message_that_only_its_stored_form_identifies_has_no_salt():
    """RUN-ENTITY-HIDDEN-TIMER"""
    assert await Alarm(Incomparable("4711")).ring() == await Alarm(Incomparable("4711")).ring()
