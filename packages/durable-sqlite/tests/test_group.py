"""Group commit: what waits together is committed together, and nobody is the worse for it.

Clauses: [CKP-RECORD-CONCURRENT]
"""

import asyncio
import sqlite3
import threading
import time
from collections.abc import Awaitable, Callable
from datetime import timedelta
from functools import partial
from pathlib import Path

import pytest

from durable_core.contract import Pass
from durable_core.errors import Fenced, NotEncodable
from durable_sqlite import SqliteCheckpointer, SqliteConnection, SqliteDurable

LONG = timedelta(hours=1)


def commits(statements: list[str]) -> int:
    return sum(statement.startswith("COMMIT") for statement in statements)


async def claimed(checkpointer: SqliteCheckpointer, workflow: str) -> Pass:
    holder = await checkpointer.claim(workflow, LONG, LONG)
    assert holder is not None
    return holder


async def test_fifty_branches_share_their_commits(
    durable: SqliteDurable, statements: list[str]
) -> None:
    """Fifty records at once all land, none twice, in a few commits."""
    holder = await claimed(durable.checkpointer, "w")
    del statements[:]
    async with asyncio.TaskGroup() as group:
        tasks = [
            group.create_task(durable.checkpointer.record(holder, f"k{number}", number))
            for number in range(50)
        ]
    assert all(task.result().first for task in tasks)
    assert sorted((await durable.checkpointer.load("w")).values(), key=str) == sorted(
        range(50), key=str
    )
    assert commits(statements) <= 5


async def test_calls_that_come_together_after_a_lone_one_share_one_commit(
    durable: SqliteDurable, statements: list[str]
) -> None:
    """The first of them does not go alone, though the call before it did."""
    await durable.checkpointer.supply("w", "lone", 0)
    statements.clear()
    async with asyncio.TaskGroup() as group:
        for number in range(50):
            group.create_task(durable.checkpointer.supply("w", f"k{number}", number))
    assert commits(statements) == 1


async def test_calls_share_their_commits_again_after_a_long_chain(
    durable: SqliteDurable, statements: list[str]
) -> None:
    """In a chain no call waits for company.

    When many come after all, only the first one goes alone, and only once.
    """
    for number in range(10):
        await durable.checkpointer.supply("w", f"lone {number}", 0)
    for expected in 2, 1:
        statements.clear()
        async with asyncio.TaskGroup() as group:
            for number in range(50):
                group.create_task(durable.checkpointer.supply("w", f"{expected} {number}", number))
        assert expected == commits(statements)


async def test_fifty_workflows_share_their_commits(
    durable: SqliteDurable, statements: list[str]
) -> None:
    """Fifty workflows of ten steps pay for far fewer than five hundred commits."""
    holders = [await claimed(durable.checkpointer, f"w/{number}") for number in range(50)]
    del statements[:]

    async def steps(holder: Pass) -> None:
        for number in range(10):
            await durable.checkpointer.record(holder, f"k{number}", number)

    async with asyncio.TaskGroup() as group:
        for holder in holders:
            group.create_task(steps(holder))
    assert commits(statements) <= 100
    for holder in holders:
        assert list((await durable.checkpointer.load(holder.workflow)).values()) == list(range(10))


async def test_a_lone_step_is_one_commit(durable: SqliteDurable, statements: list[str]) -> None:
    """Nothing is held back to wait for company."""
    holder = await claimed(durable.checkpointer, "w")
    del statements[:]
    for number in range(10):
        await durable.checkpointer.record(holder, f"k{number}", number)
    assert commits(statements) == 10


async def test_one_refused_disturbs_no_other(durable: SqliteDurable) -> None:
    """A fenced and an unencodable value among forty: those two fail, the others land."""
    checkpointer = durable.checkpointer
    old = await claimed(checkpointer, "w")
    await checkpointer.release(old)
    new = await claimed(checkpointer, "w")
    async with asyncio.TaskGroup() as group:
        fenced = asyncio.create_task(checkpointer.record(old, "old", 1))
        landed = [
            group.create_task(checkpointer.record(new, f"k{number}", number))
            for number in range(20)
        ]
        refused = asyncio.create_task(checkpointer.record(new, "bad", {1}))
        landed += [
            group.create_task(checkpointer.record(new, f"l{number}", number))
            for number in range(20)
        ]
    with pytest.raises(Fenced):
        await fenced
    with pytest.raises(NotEncodable):
        await refused
    assert all(task.result().first for task in landed)
    assert len(await checkpointer.load("w")) == 40


@pytest.mark.parametrize("resolution", ["ABORT", "ROLLBACK", "FAIL"])
async def test_one_failing_in_the_database_disturbs_no_other(
    durable: SqliteDurable, resolution: str
) -> None:
    """A trigger of the application's that ends the whole transaction takes only its own row
    along.
    """
    checkpointer = durable.checkpointer
    with sqlite3.connect(checkpointer.connection.path) as connection:
        connection.execute(
            "CREATE TRIGGER no BEFORE INSERT ON workflow_checkpoint WHEN new.key = 'bad' "
            f"BEGIN SELECT RAISE({resolution}, 'not this one'); END"
        )
    connection.close()
    holder = await claimed(checkpointer, "w")
    async with asyncio.TaskGroup() as group:
        landed = [
            group.create_task(checkpointer.record(holder, f"k{number}", number))
            for number in range(20)
        ]
        bad = asyncio.create_task(checkpointer.record(holder, "bad", 1))
        landed += [
            group.create_task(durable.arrive(f"v/{number}", "k", number)) for number in range(20)
        ]
    with pytest.raises(sqlite3.IntegrityError, match="not this one"):
        await bad
    assert all(task.result().first for task in landed)
    assert list(await checkpointer.load("w")) == [f"k{number}" for number in range(20)]
    with pytest.raises(sqlite3.IntegrityError, match="not this one"):
        await durable.arrive("v/0", "bad", 1)
    assert len(await durable.workflows(prefix="v/")) == 20


async def test_a_cancelled_caller_cancels_nobody_else(durable: SqliteDurable) -> None:
    """Of sixty at once every third caller is cancelled; the others land, and every answer
    is that of its question.
    """
    checkpointer = durable.checkpointer
    holder = await claimed(checkpointer, "w")
    for turn in range(10):
        tasks = [
            asyncio.create_task(checkpointer.record(holder, f"k{turn}.{number}", number))
            for number in range(60)
        ]
        for _ in range(turn):
            await asyncio.sleep(0)
        for task in tasks[::3]:
            task.cancel()
        for number, task in enumerate(tasks):
            try:
                assert (await task).value == number
            except asyncio.CancelledError:
                assert number % 3 == 0
                assert (await checkpointer.load("w")).get(f"k{turn}.{number}", number) == number


async def test_a_cancelled_load_leaves_the_next_one_alone(durable: SqliteDurable) -> None:
    """Whoever asks after a cancelled call is given its own answer."""
    checkpointer = durable.checkpointer
    for name in ("a", "b"):
        await checkpointer.supply(name, "who", name)
    for turn in range(200):
        first = asyncio.create_task(checkpointer.load("a"))
        for _ in range(turn % 4):
            await asyncio.sleep(0)
        first.cancel()
        assert await checkpointer.load("b") == {"who": "b"}
    assert (await checkpointer.supply("a", "more", 1)).first


async def test_step_ten_thousand_costs_what_the_first_cost(
    durable: SqliteDurable, statements: list[str]
) -> None:
    """The statements of the steps after 9 000 are those of the first ones, and ten
    thousand records are one load.
    """
    checkpointer = durable.checkpointer
    holder = await claimed(checkpointer, "w")

    async def steps(begin: int) -> list[str]:
        del statements[:]
        for number in range(begin, begin + 100):
            await checkpointer.record(holder, f"s{number}", "x" * 200)
        return [statement.split("(")[0] for statement in statements]

    first = await steps(0)
    with sqlite3.connect(checkpointer.connection.path) as connection:
        connection.executemany(
            "INSERT INTO workflow_checkpoint (workflow, id, key, value, at) VALUES ('w', (1 << "
            "28) + ?, ?, '1', 0)",
            [(number, f"s{number}") for number in range(100, 9_900)],
        )
    connection.close()
    # the very first lists the workflow among the open ones
    assert len(await steps(9_900)) == len(first) - 4 == 300
    del statements[:]
    assert len(await checkpointer.load("w")) == 10_000
    assert len(statements) == 1


async def test_reads_leave_nothing_open(durable: SqliteDurable) -> None:
    """After any read the log can be emptied by somebody else: a statement that is not finished
    would keep it growing for ever.
    """
    await durable.arrive("w", "k", 1)
    holder = await claimed(durable.checkpointer, "w")
    checkpointer, scheduler = durable.checkpointer, durable.scheduler
    maintenance = sqlite3.connect(checkpointer.connection.path, isolation_level=None)
    reads: list[Callable[[], Awaitable[object]]] = [
        lambda: checkpointer.load("w"),
        lambda: checkpointer.history("w"),
        lambda: scheduler.given_up("w"),
        lambda: durable.result("w"),
        lambda: durable.workflows(),
        lambda: durable.describe(),
        lambda: durable.watch("w", timedelta(0)),
        lambda: durable.begin(timedelta(0), LONG),
        lambda: scheduler.next_delivery(timedelta(0)),
        lambda: checkpointer.record(holder, "l", 1),
        lambda: checkpointer.transact(
            holder, "m", lambda cursor: cursor.execute("SELECT 1").rowcount
        ),
    ]
    for number, read in enumerate(reads):
        maintenance.execute("CREATE TABLE IF NOT EXISTS t (x)")
        maintenance.execute("INSERT INTO t VALUES (1)")
        await read()
        busy = maintenance.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()[0]
        assert (number, busy) == (number, 0)
    maintenance.close()


@pytest.mark.slow
async def test_a_take_that_is_cancelled_at_its_end_leaves_one_transaction_at_a_time(
    durable: SqliteDurable, path: Path
) -> None:
    """Another program holds the file just then.

    With two transactions under way, workflows would be taken and given to nobody.
    """
    taken: set[str] = set()

    async def worker() -> None:
        while True:
            for turn in await durable.begin(timedelta(seconds=1), LONG):
                taken.add(turn.delivery.workflow)
                await durable.finish(turn, None)

    async def client(name: int) -> None:
        for number in range(60):
            await durable.arrive(f"w/{name}-{number}", "input", None)

    await durable.prepare()
    writer, loop = sqlite3.connect(path, isolation_level=None), asyncio.get_running_loop()
    while True:  # again if a busy machine has let the wait end
        begins = asyncio.create_task(durable.begin(timedelta(seconds=0.5), LONG))
        await asyncio.sleep(0.4)
        if begins.cancel():
            break
    writer.execute("BEGIN IMMEDIATE")
    time.sleep(0.2)  # noqa: ASYNC251 - the store finds the wait both cancelled and expired
    await asyncio.wait([begins])
    assert begins.cancelled()
    loop.call_later(0.05, writer.execute, "ROLLBACK")
    workers = [asyncio.create_task(worker()) for _ in range(5)]
    async with asyncio.timeout(20):
        await asyncio.gather(*(client(name) for name in range(10)))
        while len(taken) < 600:  # noqa: ASYNC110 - or the time is up
            await asyncio.sleep(0.01)
    writer.close()
    for one in workers:
        one.cancel()
    await asyncio.wait(workers)


async def test_who_waits_is_answered_at_his_deadline_whatever_others_write(
    durable: SqliteDurable,
) -> None:
    """His timer may ring just when two writes that changed nothing were answered, and their callers
    compute.
    """

    async def request() -> None:
        await durable.delete("nobody")
        time.sleep(0.025)  # noqa: ASYNC251 - that is the point

    waiting = asyncio.create_task(durable.watch("w", timedelta(seconds=1)))
    await asyncio.sleep(0.9)
    await asyncio.gather(request(), request())
    async with asyncio.timeout(10):
        await waiting


def test_reads_of_a_closed_event_loop_take_none_of_the_next(path: Path) -> None:
    """[ANY-HOME] The thread that reads still has a thousand questions of the loop that is gone."""
    store = SqliteCheckpointer(SqliteConnection(path))

    async def leaves() -> None:
        await store.supply("w", "a", "x" * 1000)
        tasks = [asyncio.create_task(store.load("w")) for _ in range(1000)]
        await asyncio.sleep(0)
        assert not any(task.done() for task in tasks)

    async def comes() -> None:
        async with asyncio.timeout(10):
            assert list(await store.load("w")) == ["a"]
        await store.connection.aclose()

    asyncio.run(leaves())
    asyncio.run(comes())


async def test_a_read_does_not_wait_for_a_long_one_that_came_after_it(
    durable: SqliteDurable,
) -> None:
    """Answers go out together only where they are there."""
    connection, over = durable.checkpointer.connection, threading.Event()
    short = asyncio.create_task(connection.read(lambda _: "short", is_short=True))
    long = asyncio.create_task(connection.read(lambda _: over.wait(30)))
    async with asyncio.timeout(10):
        assert await short == "short"
    over.set()
    assert await long


async def test_a_chain_of_quick_commits_leaves_the_event_loop_to_others(path: Path) -> None:
    """With NORMAL the loop waits for some of them, but for few in a row, and never for one that
    takes long.
    """
    loop = asyncio.get_running_loop()
    async with SqliteDurable.at(path, synchronous="NORMAL") as durable:
        store, holder = durable.checkpointer, await claimed(durable.checkpointer, "w")
        for number in range(10):
            had_turn = threading.Event()
            loop.call_soon(had_turn.set)
            for step in range(5):
                assert (await store.record(holder, f"{number} {step}", step)).first
            assert had_turn.is_set()
            had_turn.clear()
            loop.call_soon(had_turn.set)
            assert await store.transact(holder, f"slow {number}", partial(waits_for, had_turn))
        assert len(await store.load("w")) == 60


def waits_for(event: threading.Event, _cursor: object) -> bool:
    return event.wait(30)


async def test_two_callers_close_the_store_while_writes_wait(tmp_path: Path) -> None:
    """[ANY-ENDS] Each of them returns only when all writes are done, which takes several
    commits.
    """
    durable = SqliteDurable.at(tmp_path / "a.db", synchronous="NORMAL")
    writes = [
        asyncio.create_task(durable.checkpointer.supply("w", f"k{number}", 1))
        for number in range(1_000)
    ]

    async def written_when_closed() -> int:
        await durable.aclose()
        return sum(write.done() and write.result().first for write in writes)

    assert list(await asyncio.gather(written_when_closed(), written_when_closed())) == [
        1_000,
        1_000,
    ]
