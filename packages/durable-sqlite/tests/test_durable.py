"""`SqliteDurable`: each transition is one commit, and an idle worker makes none."""

import asyncio
import shutil
import sqlite3
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from datetime import timedelta
from pathlib import Path

import pytest

from durable_core.contract import Turn
from durable_sqlite import SqliteDurable
from durable_sqlite._transaction import Tx

NOW = timedelta(0)
SOON = timedelta(seconds=30)
LONG = timedelta(hours=1)
MOMENT = timedelta(milliseconds=20)


async def begun(durable: SqliteDurable, wait: timedelta = SOON, budget: timedelta = LONG) -> Turn:
    (turn,) = await durable.begin(wait, budget)
    return turn


def verbs(statements: Sequence[str]) -> list[str]:
    return [statement.split()[0] for statement in statements]


# -------------------------------------------------------------------------------------------- begin


async def test_begin_takes_claims_and_loads_in_one_commit(
    durable: SqliteDurable, statements: list[str]
) -> None:
    """[DUR-BEGIN] [DUR-BEGIN-FRESH] One turn or a whole batch is one transaction; its claim lasts
    as long as the lease.
    """
    for number in range(5):
        await durable.arrive(f"w{number}", "input", number)
    del statements[:]
    turns = await durable.begin(NOW, LONG, limit=3)
    assert verbs(statements).count("COMMIT") == 1
    assert [(turn.delivery.workflow, turn.holder.workflow) for turn in turns] == [
        (f"w{number}", f"w{number}") for number in range(3)
    ]
    assert [dict(turn.records or {}) for turn in turns] == [
        {"input": number} for number in range(3)
    ]
    assert all(turn.holder.at >= turn.delivery.due for turn in turns)
    listed = await durable.workflows(prefix="w0")
    assert listed[0].held_until == turns[0].holder.at + durable.scheduler.lease
    assert len(await durable.begin(NOW, LONG, limit=100)) == 2
    assert await durable.begin(NOW, LONG) == []


async def test_begin_and_what_wakes_it_are_one_commit(
    durable: SqliteDurable, statements: list[str]
) -> None:
    """A taker that waits is served in the very transaction that wakes it, so that a wakeup costs
    one commit and not two.
    """
    async with asyncio.TaskGroup() as group:
        waiting = group.create_task(durable.begin(LONG, LONG))
        await durable.checkpointer.load("nobody")
        del statements[:]
        await durable.arrive("w", "k", 1)
    assert len(waiting.result()) == 1
    assert verbs(statements).count("COMMIT") == 1


async def test_begin_idle_asks_the_database_hardly_ever(
    durable: SqliteDurable, statements: list[str]
) -> None:
    """[SCH-NEXT-WAIT] While nothing happens to the file a waiting taker runs a few looks and no
    transaction.
    """
    poll = (await durable.describe()).poll
    del statements[:]
    assert await durable.begin(poll * 20, LONG) == []
    assert len(statements) <= 20
    assert set(verbs(statements)) == {"SELECT"}


async def test_begin_all_finds_what_can_run_behind_what_cannot(durable: SqliteDurable) -> None:
    """[DUR-BEGIN-ALL] Behind thousands of messages to finished workflows a look that does not wait
    finds the new one.
    """
    await durable.checkpointer.connection.alone(
        lambda tx: (
            tx.execute(
                "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 2500) "
                "INSERT INTO workflow_checkpoint (workflow, id, key, value, at) "
                "SELECT 'old' || i, (1000 + i) << 28, 'outcome:', '1', 5 FROM n"
            ).rowcount
        )
    )
    await durable.checkpointer.connection.alone(
        lambda tx: (
            tx.execute(
                "INSERT INTO workflow_queue (workflow, queue, due, look, attempt, lapses, newer) "
                "SELECT workflow, 'default', 5, 5, 1, 0, 0 FROM workflow_checkpoint"
            ).rowcount
        )
    )
    await durable.arrive("new", "input", 1)
    assert [turn.holder.workflow for turn in await durable.begin(NOW, LONG)] == ["new"]


async def test_begin_contended_comes_back_on_release(
    durable: SqliteDurable, statements: list[str]
) -> None:
    """[DUR-BEGIN] A held workflow comes back when it is released, counts unchanged, and is not
    polled for meanwhile.
    """
    holder = await durable.checkpointer.claim("w", LONG, LONG)
    assert holder is not None
    await durable.arrive("w", "input", 1)
    poll = (await durable.describe()).poll
    assert await durable.begin(poll * 5, LONG) == []
    for _ in range(3):
        await durable.scheduler.make_due("w")
    del statements[:]
    assert await durable.begin(poll * 5, LONG) == []
    assert "BEGIN" not in verbs(statements)
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        waiting = group.create_task(durable.begin(LONG, LONG))
        await asyncio.sleep(0)
        await durable.checkpointer.release(holder)
    (turn,) = waiting.result()
    assert (turn.delivery.attempt, turn.delivery.lapses) == (1, 0)
    assert turn.holder.token > holder.token


@pytest.mark.parametrize("how", ["discard", "renewed for less", "extended for less"])
async def test_begin_contended_comes_back_when_the_claim_goes(
    durable: SqliteDurable, how: str
) -> None:
    """[DUR-BEGIN] Also when it is discarded, or its holder asks for a shorter window."""
    checkpointer = durable.checkpointer
    holder = await checkpointer.claim("w", LONG, LONG)
    assert holder is not None
    await durable.scheduler.make_due("w")
    assert await durable.begin(NOW, LONG) == []
    if how == "discard":
        await checkpointer.discard("w")
    elif how == "renewed for less":
        assert await checkpointer.renew(holder, MOMENT)
    elif how == "extended for less":
        assert await checkpointer.extend(holder, LONG, MOMENT)
    turn = await begun(durable, SOON)
    assert (turn.delivery.attempt, turn.delivery.lapses) == (1, 0)


async def test_begin_of_a_large_history_leaves_the_load_to_the_pass(durable: SqliteDurable) -> None:
    """Sixty-four records come with the turn; more of them, or more than a megabyte, are loaded by
    the pass.
    """
    async with asyncio.TaskGroup() as group:
        for number in range(64):
            group.create_task(durable.checkpointer.supply("w", f"k{number}", number))
            group.create_task(durable.checkpointer.supply("v", f"k{number}", number))
    await durable.checkpointer.supply("v", "one more", 1)
    await durable.checkpointer.supply("u", "large", "x" * 1_000_000)
    for name in ("u", "v", "w"):
        await durable.scheduler.make_due(name)
    turns = {turn.delivery.workflow: turn for turn in await durable.begin(NOW, LONG, limit=3)}
    assert turns["u"].records is None
    assert turns["v"].records is None
    assert len(turns["w"].records or ()) == 64


async def test_begin_of_a_cancelled_caller_is_handed_back(durable: SqliteDurable) -> None:
    """Turns whose caller was cancelled meanwhile are put back untouched, however the two meet."""
    for turn in range(40):
        beginning = asyncio.create_task(durable.begin(SOON, LONG))
        for _ in range(turn % 5):
            await asyncio.sleep(0)
        await durable.arrive("w", f"k{turn}", 1)
        beginning.cancel()
        try:
            turns = await beginning
        except asyncio.CancelledError:
            turns = [await begun(durable)]
        assert [(one.delivery.attempt, one.delivery.lapses) for one in turns] == [(1, 0)]
        await durable.pause(turns[0], None)


# --------------------------------------------------------------------------------------- one commit


def halves(path: Path) -> object:
    """Says what of a workflow is in a file: its records, its claim and its wakeup."""
    connection = sqlite3.connect(path)
    records = connection.execute(
        "SELECT count(*), max(key = 'outcome:') FROM workflow_checkpoint"
    ).fetchone()
    held = connection.execute("SELECT held FROM workflow_claim").fetchall()
    queue = connection.execute("SELECT receipt IS NOT NULL, reason FROM workflow_queue").fetchall()
    connection.close()
    return records, tuple(held), tuple(queue)


@pytest.mark.parametrize(
    "method", ["arrive", "deliver", "delete", "begin", "finish", "pause", "fail"]
)
async def test_a_kill_before_any_statement_shows_both_halves_or_none(
    durable: SqliteDurable, path: Path, tmp_path: Path, method: str
) -> None:
    """[DUR-CO-COMMIT] Killed before each statement in turn, a transition is whole
    or absent.

    A process that is killed leaves its files as they are. So the files are copied before each
    statement, and opened afterwards.
    """
    if method not in ("arrive", "deliver"):
        await durable.arrive("w", "input", 1)
    turns = [await begun(durable)] if method in ("finish", "pause", "fail") else []
    doing: dict[str, Callable[[], Awaitable[object]]] = {
        "arrive": lambda: durable.arrive("w", "a", 1),
        "deliver": lambda: durable.deliver("w", 1),
        "delete": lambda: durable.delete("w"),
        "begin": lambda: begun(durable),
        "finish": lambda: durable.finish(turns[0], 1),
        "pause": lambda: durable.pause(turns[0], None),
        "fail": lambda: durable.fail(turns[0], "why", None),
    }
    copies: list[Path] = []

    def copy(_statement: str = "") -> None:
        copies.append(tmp_path / f"{len(copies)}.db")
        for end in ("", "-wal"):
            shutil.copy(f"{path}{end}", f"{copies[-1]}{end}")

    def set_trace(tx: Tx) -> None:
        tx.connection.set_trace_callback(copy)

    await durable.checkpointer.connection.alone(set_trace)
    await doing[method]()
    copy()
    seen = Counter(halves(copy) for copy in copies)
    before, after = {
        "arrive": (((0, None), (), ()), ((1, 0), (), ((0, None),))),
        "deliver": (((0, None), (), ()), ((1, 0), (), ((0, None),))),
        "delete": (((1, 0), (), ((0, None),)), ((0, None), (), ())),
        "begin": (((1, 0), (), ((0, None),)), ((1, 0), ((1,),), ((1, None),))),
        "finish": (((1, 0), ((1,),), ((1, None),)), ((2, 1), ((0,),), ())),
        "pause": (((1, 0), ((1,),), ((1, None),)), ((1, 0), ((0,),), ())),
        "fail": (((1, 0), ((1,),), ((1, None),)), ((1, 0), ((0,),), ((0, "why"),))),
    }[method]
    assert set(seen) == {before, after}
    assert seen[before] >= 3
