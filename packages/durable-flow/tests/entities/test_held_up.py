"""A key whose request has failed collects a backlog, which nobody loads again and again."""

import pytest
from entity_bench import DAY, Bank

from durable_flow.entities._records.roles import report_address
from durable_flow.runtime import cancel, delete, revive

BACKLOG = range(1_000, 1_250)


class HeldUpBank(Bank):
    """It has booked 7, and 5 has failed. `loads` has the length of each history that was loaded."""

    @classmethod
    async def make(cls, monkeypatch):
        bank = cls({5: "before"})
        await bank.handle(7, 5)
        await bank.handle(*BACKLOG)
        await bank.balance()
        bank.loads = []
        kind = type(bank.store.checkpointer)
        load, excerpt = kind.load, kind.excerpt

        async def load_counted(*arguments, **options):
            bank.loads.append(len(records := await load(*arguments, **options)))
            return records

        async def excerpt_counted(*arguments, **options):
            bank.loads.append(len(records := await excerpt(*arguments, **options)))
            return records

        monkeypatch.setattr(kind, "load", load_counted)
        monkeypatch.setattr(kind, "excerpt", excerpt_counted)
        return bank


@pytest.fixture
async def bank(monkeypatch):
    return await HeldUpBank.make(monkeypatch)


async def test_another_message_does_not_load_the_backlog(bank):
    """RUN-ENTITY-HELD-UP"""
    for cents in 11, 12, 13:
        await bank.handle(cents)
    assert 0 < max(bank.loads) < 10
    (wait,) = (await bank.status("account/1")).waiting
    assert (wait.kind, wait.key) == ("child", "account/1/5")


async def test_state_does_not_load_the_backlog(bank):
    """RUN-ENTITY-HELD-UP"""
    assert await bank.balance() == 7
    (count,) = bank.loads
    assert count < 10


async def test_state_shows_a_report_that_the_line_has_yet_to_read(bank):
    """RUN-ENTITY-HELD-UP, RUN-ENTITY-STATE"""
    line, key = report_address(await bank.store.checkpointer.load("account/1/5"))
    await bank.store.arrive(line, key, {"saved": {"state": {"balance": 12}, "timers": []}})
    assert await bank.balance() == 12


@pytest.mark.parametrize("free", [cancel, delete])
async def test_the_key_goes_on_once_its_request_is_skipped(bank, free):
    """RUN-ENTITY-HELD-UP"""
    bank.faults[BACKLOG[2]] = "before"
    await free(bank.store, "account/1/5")
    await bank.work()
    assert await bank.balance() == 7 + BACKLOG[0] + BACKLOG[1]


async def test_the_key_goes_on_once_its_request_is_mended(bank):
    """RUN-ENTITY-HELD-UP"""
    bank.faults = {BACKLOG[0]: "before"}
    await revive(bank.store, "account/1/5")
    await bank.work()
    assert await bank.balance() == 12


async def test_the_line_still_finds_a_request_that_has_ended_without_a_report(bank):
    """RUN-ENTITY-HELD-UP: as one that an earlier release has cancelled."""
    bank.faults[BACKLOG[1]] = "before"
    await bank.store.checkpointer.supply("account/1/5", "outcome:", None)
    await bank.work(after=DAY)
    assert await bank.balance() == 7 + BACKLOG[0]


async def test_a_deleted_key_has_a_new_state(bank):
    """RUN-ENTITY-HELD-UP"""
    await bank.account.delete(bank.store, 1)
    assert await bank.balance() == 0
    await bank.handle(3)
    assert await bank.balance() == 3


async def test_the_line_still_says_that_it_ignores_a_cancellation(bank, caplog):
    """RUN-ENTITY-HELD-UP"""
    await cancel(bank.store, "account/1")
    await bank.work()
    assert "account/1: is an entity, and ignores a cancellation" in caplog.messages
