"""`SqliteCheckpointer`: what the conformance suite cannot see, such as statements and rows."""

import asyncio
from datetime import UTC, datetime, timedelta

import pytest
from claiming import claim_when_free

from durable_core.contract import Pass
from durable_core.errors import Fenced
from durable_core.keys import inbox_key
from durable_sqlite import SqliteCheckpointer, SqliteDurable

LONG = timedelta(hours=1)


@pytest.fixture
def checkpointer(durable: SqliteDurable) -> SqliteCheckpointer:
    return durable.checkpointer


# --------------------------------------------------------------------------------------------- load


async def test_load_empty_creates_nothing(
    checkpointer: SqliteCheckpointer, statements: list[str]
) -> None:
    """[CKP-LOAD-EMPTY] Reading what is not there gives nothing and writes nothing."""
    assert await checkpointer.load("nobody") == {}
    assert await checkpointer.history("nobody") == {}
    assert len(statements) == 2
    assert all(statement.startswith("SELECT") for statement in statements)


# ----------------------------------------------------------------------------------- supply, append


async def test_append_full_is_refused_before_anything_is_written(
    checkpointer: SqliteCheckpointer,
) -> None:
    """[CKP-APPEND-KEY] The entry after the last number is refused by name, and its neighbours in
    the commit land.
    """
    await checkpointer.supply("w", inbox_key(2**53 - 1), "last")
    async with asyncio.TaskGroup() as group:
        beside = [
            group.create_task(checkpointer.supply("w", f"k{number}", number)) for number in range(5)
        ]
        with pytest.raises(ValueError, match="inbox of workflow 'w' is full"):
            await checkpointer.append("w", "one more")
    assert all(task.result().first for task in beside)
    assert len(await checkpointer.load("w")) == 6


# --------------------------------------------------------------------------------- history, discard


async def test_discard_unknown_creates_nothing(checkpointer: SqliteCheckpointer) -> None:
    """[CKP-DISCARD-UNKNOWN] Zero, and nothing is left behind; with a claim and no records the pass
    is fenced.
    """
    assert await checkpointer.discard("nobody") == 0
    holder = await claim_when_free(checkpointer)
    assert await checkpointer.discard("w") == 0
    with pytest.raises(Fenced):
        await checkpointer.record(holder, "a", 1)
    for table in ("workflow_checkpoint", "workflow_claim", "workflow_queue"):
        rows = await checkpointer.connection.read(
            lambda tx, name: tx.execute(f"SELECT count(*) FROM {name}").fetchall(), table
        )
        assert rows == [(0,)]


# -------------------------------------------------------------------------------------------- rules


async def test_valid_is_asked_before_anything_is_done(
    durable: SqliteDurable, statements: list[str]
) -> None:
    """[ANY-VALID] Bad ids, keys, durations and instants are refused before the
    file hears of them.
    """
    checkpointer, scheduler = durable.checkpointer, durable.scheduler
    holder = Pass("w", 1, datetime.now(UTC))
    for name in ("", "a\0b", "\ud800", "x" * 1_001, "é" * 501):
        for call in (
            checkpointer.load(name),
            checkpointer.history(name),
            checkpointer.discard(name),
            checkpointer.supply(name, "k", 1),
            checkpointer.supply("w", name, 1),
            checkpointer.record(holder, name, 1),
            checkpointer.transact(holder, name, lambda _cursor: 1),
            checkpointer.append(name, 1),
            checkpointer.append("w", 1, once=name),
            checkpointer.claim(name, LONG, LONG),
            scheduler.make_due(name),
            scheduler.given_up(name),
            scheduler.cancel(name),
            durable.arrive(name, "k", 1),
            durable.arrive("w", name, 1),
            durable.deliver(name, 1),
            durable.delete(name),
            durable.result(name),
            durable.watch(name, LONG),
        ):
            with pytest.raises(ValueError):
                await call
    for duration in (timedelta(0), timedelta(seconds=-1), timedelta(days=400_000)):
        for claim in (
            checkpointer.claim("w", duration, LONG),
            checkpointer.claim("w", LONG, duration),
            durable.begin(LONG, duration),
        ):
            with pytest.raises(ValueError):
                await claim
    with pytest.raises(ValueError):
        await checkpointer.load("w", skip=-1)
    assert statements == []
