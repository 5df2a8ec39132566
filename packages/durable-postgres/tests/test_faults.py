"""When the server is the trouble: the true error, nothing half done, and on it goes by itself."""

import asyncio
import random
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from datetime import timedelta
from functools import partial
from pathlib import Path
from typing import TypeVar

import psycopg
import pytest
from claiming import claimed
from psycopg import AsyncConnection, AsyncCursor
from psycopg.rows import TupleRow
from psycopg_pool import AsyncConnectionPool, PoolTimeout

from durable_conformance import servers
from durable_conformance.proxy import Proxy
from durable_core.contract import Finished, Pass, Recorded
from durable_core.errors import Fenced
from durable_flow.runtime.client import result, start
from durable_flow.runtime.run import Run
from durable_flow.runtime.worker import Worker
from durable_postgres import PostgresDurable, SqlEffect

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("migrated")]

Pool = AsyncConnectionPool[AsyncConnection[TupleRow]]
MakePool = Callable[..., AbstractAsyncContextManager[Pool]]
Cursor = AsyncCursor[TupleRow]
T = TypeVar("T")
NOW = timedelta(0)
LONG = timedelta(hours=1)
LOST = (psycopg.OperationalError, psycopg.InterfaceError, PoolTimeout)


@asynccontextmanager
async def opened(url: str, size: int = 4, **options: object) -> AsyncGenerator[PostgresDurable]:
    kwargs = {"autocommit": True, **options}
    pool: Pool = AsyncConnectionPool(
        url, min_size=1, max_size=size, open=False, timeout=30, kwargs=kwargs
    )
    async with pool, PostgresDurable.on(pool, lease=timedelta(seconds=3)) as durable:
        yield durable


async def until(call: Callable[[], Awaitable[T]], seconds: float = 30) -> T:
    """Ask again until the server is there."""
    async with asyncio.timeout(seconds):
        while True:
            try:
                return await call()
            except LOST:
                await asyncio.sleep(0.05)


def counter(connection: psycopg.Connection[TupleRow]) -> None:
    connection.execute("CREATE TABLE tally (workflow text, key text)")


def tallying(workflow: str, key: str) -> SqlEffect:
    async def effect(cursor: Cursor) -> object:
        await cursor.execute("INSERT INTO tally VALUES (%s, %s)", (workflow, key))
        return key

    return effect


async def tallied(run: Run[SqlEffect]) -> object:
    async def two() -> int:
        return 2

    first = await run.transact("one", tallying(run.workflow, "one"), str)
    second = await run.step("two", two)
    return [first, second, await run.transact("three", tallying(run.workflow, "three"), str)]


async def test_restart_in_the_middle_of_many_workflows(own: servers.PostgresServer) -> None:
    """The server is restarted, and killed, while a worker is at many workflows: all end, every
    effect is applied once.
    """
    count = 150
    with psycopg.connect(own.url, autocommit=True) as operator:
        counter(operator)
    async with opened(own.url, 8) as durable, asyncio.TaskGroup() as group:
        for number in range(count):
            await start(durable, f"job/{number}", number)
        worker = Worker(durable, limit=40)
        working = group.create_task(worker.run({"job": tallied}))

        async def ended() -> int:
            async with durable.checkpointer.pool.connection() as connection:
                found = await connection.execute(
                    "SELECT count(*) FROM workflow_checkpoint WHERE key = 'outcome:'"
                )
                return int((await found.fetchall())[0][0])

        for some, trouble in (
            (count // 10, own.restart),
            (count // 3, own.kill),
            (count // 2, own.restart),
        ):
            while await until(ended) < some:  # noqa: ASYNC110 - the server's word
                await asyncio.sleep(0.05)
            await asyncio.to_thread(trouble)
            if not own.running:
                await asyncio.to_thread(own.start)
        async with asyncio.timeout(150):
            while await until(ended) != count:  # noqa: ASYNC110 - the server's word
                await asyncio.sleep(0.1)
        working.cancel()
        assert await durable.result("job/7") == Finished(["one", 2, "three"])
    with psycopg.connect(own.url) as operator:
        rows = operator.execute(
            "SELECT count(*), count(DISTINCT (workflow, key)) FROM tally"
        ).fetchone()
    assert rows == (2 * count, 2 * count)


async def test_transact_atomic_the_server_is_killed_around_the_commit(
    own: servers.PostgresServer,
) -> None:
    """[CKP-TRANSACT-ATOMIC] [CKP-TRANSACT-ONCE] SIGKILL at any moment of transacts, fsync on:
    effect and record are both there or both not, and none is there twice.
    """
    kills = 5
    chance = random.Random(20)
    with psycopg.connect(own.url, autocommit=True) as operator:
        counter(operator)
    async with opened(own.url) as durable:
        holders = [await claimed(durable, f"w{number}") for number in range(4)]
        for round_ in range(kills):
            over, commits = asyncio.Event(), asyncio.Semaphore(0)

            async def many(holder: Pass, round_=round_, over=over, commits=commits) -> None:
                for number in range(1_000):
                    if over.is_set():
                        return
                    key = f"{round_}/{number}"
                    try:
                        await durable.checkpointer.transact(
                            holder, key, tallying(holder.workflow, key)
                        )
                    except LOST:  # also a connection from before the last kill
                        continue
                    commits.release()

            tasks = [asyncio.ensure_future(many(holder)) for holder in holders]
            async with asyncio.timeout(60):  # until they are under way
                await commits.acquire()
                await commits.acquire()
            await asyncio.sleep(0.02 + chance.random() * 0.05)
            own.kill()
            own.start()
            over.set()
            await asyncio.wait(tasks)
            for task in tasks:
                task.result()
        with psycopg.connect(own.url) as operator:
            applied = {
                (str(w), str(k))
                for w, k in operator.execute("SELECT workflow, key FROM tally").fetchall()
            }
            rows = operator.execute("SELECT count(*) FROM tally").fetchone()
        recorded: set[tuple[str, str]] = set()
        for holder in holders:
            records = await until(partial(durable.checkpointer.load, holder.workflow))
            recorded |= {(holder.workflow, key) for key in records}
        assert applied == recorded
        assert rows == (len(applied),)
        assert len(applied) > kills


@pytest.mark.parametrize(
    "part", [b"workflow_transact_v2", b"INSERT INTO tally", b"workflow_transacted_v1"]
)
@pytest.mark.parametrize("lost", ["request", "reply"])
async def test_transact_once_a_connection_lost_at_each_flight(
    server: servers.PostgresServer,
    url: str,
    operator: psycopg.Connection[TupleRow],
    part: bytes,
    lost: str,
) -> None:
    """[CKP-TRANSACT-ONCE] The connection is lost before or after the server did what a flight says:
    repeated, it lands once.
    """
    counter(operator)
    with Proxy(server.url) as proxy:
        at = url.replace(f":{server.port}/", f":{proxy.port}/")
        async with opened(at, prepare_threshold=None) as durable:
            holder = await claimed(durable)
            fault = proxy.lose_reply(part) if lost == "reply" else proxy.lose_request(part)
            with pytest.raises(LOST):
                await durable.checkpointer.transact(holder, "k", tallying("w", "k"))
            assert fault.struck
            assert await durable.checkpointer.transact(holder, "k", tallying("w", "k")) == "k"
            assert await durable.checkpointer.transact(holder, "k", tallying("w", "k")) == "k"
    assert operator.execute("SELECT count(*) FROM tally").fetchone() == (1,)


@pytest.mark.parametrize("call", ["record", "add", "finish"])
async def test_a_reply_that_is_lost_is_safe_to_repeat(
    server: servers.PostgresServer, url: str, call: str
) -> None:
    """[ANY-REPEAT] A write whose reply nobody heard is an error, and repeating it gives what the
    first one did. The store itself repeats a record.
    """
    with Proxy(server.url) as proxy:
        at = url.replace(f":{server.port}/", f":{proxy.port}/")
        async with opened(at, prepare_threshold=None) as durable:
            await durable.arrive("w", "input", 1)
            (turn,) = await durable.begin(NOW, LONG)
            calls: dict[str, Callable[[], Awaitable[Recorded]]] = {
                "record": lambda: durable.checkpointer.record(turn.holder, "k", 1),
                "add": lambda: durable.arrive("w", "answer", 1),
                "finish": lambda: durable.finish(turn, 1),
            }
            made = calls[call]
            fault = proxy.lose_reply(f"workflow_{call}_v".encode())
            if call == "record":
                assert (await made()).first
            else:
                with pytest.raises(LOST):
                    await made()
            assert fault.struck
            assert (await made()).first


async def test_a_worker_whose_connections_went_silent_does_not_keep_its_workflow(url: str) -> None:
    """[ANY-ENDS] New connections work, so it could renew its claim for ever while its record hangs.
    Another worker takes over, and later the first one works again. All time limits are the default
    ones.
    """
    silenced, wait = asyncio.Event(), timedelta(seconds=50)

    async def silence() -> None:
        if not silenced.is_set():
            proxy.silence()
            silenced.set()

    async def body(run: Run[SqlEffect]) -> str:
        await run.step("silence", silence)
        return "done"

    with Proxy(url) as proxy:
        async with opened(proxy.url) as deaf, opened(url) as healthy, Worker(deaf).running(body):
            await start(healthy, "first")
            await silenced.wait()
            async with Worker(healthy, name="healthy").running(body):
                assert await result(healthy, "first", str, wait=wait) == Finished("done")
            assert (await healthy.checkpointer.history("first"))["silence"].worker == "healthy"
            await start(healthy, "second")
            assert await result(healthy, "second", str, wait=wait) == Finished("done")


async def test_terminated_in_an_effect(
    durable: PostgresDurable, operator: psycopg.Connection[TupleRow]
) -> None:
    """A backend that is terminated while an effect runs: the server's word for it, nothing applied,
    and the store goes on.
    """
    counter(operator)
    holder = await claimed(durable)

    async def effect(cursor: Cursor) -> object:
        await cursor.execute("INSERT INTO tally VALUES ('w', 'k')")
        operator.execute(
            "SELECT pg_terminate_backend(%s, 5000)", (cursor.connection.info.backend_pid,)
        )
        await cursor.execute("SELECT 1")
        return "done"

    with pytest.raises(psycopg.OperationalError):
        await durable.checkpointer.transact(holder, "k", effect)
    assert operator.execute("SELECT count(*) FROM tally").fetchone() == (0,)
    assert await durable.checkpointer.transact(holder, "k", tallying("w", "k")) == "k"


@pytest.mark.parametrize("setting", ["statement_timeout", "idle_in_transaction_session_timeout"])
async def test_timeouts_of_the_database(
    make_pool: MakePool, operator: psycopg.Connection[TupleRow], setting: str
) -> None:
    """An effect that runs into a timeout of the database fails by its name, is undone, and the pass
    goes on.
    """
    counter(operator)
    async with (
        make_pool(2, options=f"-c {setting}=4000") as pool,
        PostgresDurable.on(pool) as durable,
    ):
        holder = await claimed(durable)

        async def effect(cursor: Cursor) -> object:
            await cursor.execute("INSERT INTO tally VALUES ('w', 'k')")
            if setting == "statement_timeout":
                await cursor.execute("SELECT pg_sleep(20)")
            await asyncio.sleep(4.5)
            await cursor.execute("SELECT 1")
            return "done"

        with pytest.raises(psycopg.Error, match="timeout"):
            await durable.checkpointer.transact(holder, "k", effect)
        assert operator.execute("SELECT count(*) FROM tally").fetchone() == (0,)
        assert (await durable.checkpointer.record(holder, "k", 1)).first


async def test_too_many_connections(own: servers.PostgresServer) -> None:
    """Where the server takes no more connections a call fails by the pool's timeout, and works when
    there is room again.
    """
    async with opened(own.url) as durable:
        await durable.arrive("w", "input", 1)
    taken: list[psycopg.Connection[TupleRow]] = []
    pool: Pool = AsyncConnectionPool(
        own.url, min_size=0, max_size=2, open=False, timeout=1, reconnect_timeout=30
    )
    async with pool:
        store = PostgresDurable.on(pool)
        try:
            while True:
                taken.append(psycopg.connect(own.url))
        except psycopg.OperationalError:
            pass
        with pytest.raises(PoolTimeout):
            await store.checkpointer.load("w")
        for connection in taken:
            connection.close()
        assert await until(lambda: store.checkpointer.load("w")) == {"input": 1}
        await store.aclose()


async def test_a_standby_is_read_only(own: servers.PostgresServer) -> None:
    """A standby takes no write: the server's word for it, and reads go on; once it is promoted the
    same store writes.
    """
    async with opened(own.url) as durable:
        await durable.arrive("w", "input", 1)
    (folder,) = own.query("SHOW data_directory")[0]
    own.stop()
    await asyncio.to_thread(Path(str(folder), "standby.signal").touch)
    own.start()
    async with opened(own.url) as durable:  # it verifies, and finds what it needs
        assert await durable.checkpointer.load("w") == {"input": 1}
        for call in (
            durable.arrive("w", "k", 1),
            durable.begin(NOW, LONG),
            durable.checkpointer.supply("w", "k", 1),
            durable.checkpointer.claim("w", LONG, LONG),
        ):
            with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
                await call
        own.query("SELECT pg_promote()")
        assert (await durable.arrive("w", "k", 1)).first


async def test_no_connection_stays_on_a_standby(
    durable: PostgresDurable, operator: psycopg.Connection[TupleRow]
) -> None:
    """After a failover the address may lead to a server that is read-only for a moment. What
    connected then has to leave it: the connection that records, and that of an effect.
    """
    holder, database = await claimed(durable), f'ALTER DATABASE "{operator.info.dbname}"'

    async def effect(cursor: AsyncCursor[TupleRow]) -> int:
        await cursor.execute("SELECT 1")
        return 1

    operator.execute(f"{database} SET default_transaction_read_only = on".encode())
    operator.execute(
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = "
        "current_database() AND pid <> pg_backend_pid()"
    )
    for call in (
        durable.checkpointer.record(holder, "k", 1),
        durable.checkpointer.transact(holder, "e", effect),
    ):
        with pytest.raises(psycopg.errors.ReadOnlySqlTransaction):
            await call
    operator.execute(f"{database} RESET default_transaction_read_only".encode())
    assert (await durable.checkpointer.record(holder, "k", 1)).first
    assert await durable.checkpointer.transact(holder, "e", effect) == 1


async def test_a_value_that_the_server_refuses_disturbs_nobody(
    durable: PostgresDurable, operator: psycopg.Connection[TupleRow]
) -> None:
    """[CKP-RECORD-CONCURRENT] One item of a group that the database refuses fails alone, with the
    database's own error.
    """
    operator.execute("ALTER TABLE workflow_checkpoint ADD CHECK (value NOT LIKE '%bad%')")
    holder = await claimed(durable)
    tasks = [
        asyncio.ensure_future(
            durable.checkpointer.record(holder, f"k{number}", "bad" if number == 7 else number)
        )
        for number in range(20)
    ]
    await asyncio.wait(tasks)
    assert isinstance(tasks[7].exception(), psycopg.errors.CheckViolation)
    assert all(task.result().first for number, task in enumerate(tasks) if number != 7)
    assert len(await durable.checkpointer.load("w")) == 19


async def test_a_group_goes_in_one_statement(
    durable: PostgresDurable, operator: psycopg.Connection[TupleRow]
) -> None:
    """[CKP-RECORD-CONCURRENT] Twenty branches of four passes, woken together, are one commit, and a
    lone step is one.
    """
    holders = [await claimed(durable, f"w{number}") for number in range(4)]
    operator.execute("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
    calls = b"""
        SELECT coalesce(sum(calls) FILTER (WHERE query LIKE 'SELECT%workflow_record_all_v2(%'), 0),
               coalesce(sum(calls) FILTER (WHERE query LIKE 'SELECT%workflow_record_v2(%'), 0)
        FROM pg_stat_statements JOIN pg_database d ON d.oid = dbid
        WHERE datname = current_database() AND toplevel
    """
    before = operator.execute(calls).fetchone()
    async with asyncio.TaskGroup() as group:
        for number in range(20):
            group.create_task(
                durable.checkpointer.record(holders[number % 4], f"k{number}", number)
            )
    await durable.checkpointer.record(holders[0], "lone", 1)
    after = operator.execute(calls).fetchone()
    assert before is not None
    assert after is not None
    assert (after[0] - before[0], after[1] - before[1]) == (1, 1)


async def test_workflows_that_end_together_are_one_commit(
    durable: PostgresDurable, operator: psycopg.Connection[TupleRow]
) -> None:
    """Twenty that finish, or give a sign of life, at once share a commit: else a slow server would
    take so long for each of them that all their claims lapse. One that lost its claim, and one that
    somebody holds, disturb no others.
    """
    for number in range(42):
        await durable.scheduler.make_due(f"w{number:02}")
    first, second = (
        await durable.begin(NOW, LONG, limit=20),
        await durable.begin(NOW, LONG, limit=22),
    )
    assert await asyncio.gather(*(durable.renew(turn) for turn in first)) == list(first)
    renewed = b"SELECT count(DISTINCT xmin::text) FROM workflow_claim WHERE workflow < 'w20'"
    assert operator.execute(renewed).fetchone() == (1,)
    await asyncio.gather(*(durable.finish(turn, "done") for turn in first))
    commits = b"SELECT count(DISTINCT xmin::text) FROM workflow_checkpoint WHERE key = 'outcome:'"
    assert operator.execute(commits).fetchone() == (1,)

    fenced, held, *others = second
    await durable.checkpointer.discard(fenced.holder.workflow)
    with operator.transaction():
        operator.execute(
            "SELECT FROM workflow_claim WHERE workflow = %s FOR UPDATE", (held.holder.workflow,)
        )
        tasks = [asyncio.ensure_future(durable.finish(turn, "done")) for turn in second]
        assert all(recorded.first for recorded in await asyncio.gather(*tasks[2:]))
        with pytest.raises(Fenced):
            await tasks[0]
        assert not tasks[1].done()
    assert (await tasks[1]).first
    assert len(others) == 20


async def test_large_outcomes_go_one_by_one(
    durable: PostgresDurable, operator: psycopg.Connection[TupleRow]
) -> None:
    """Fifty of them in one parameter could be more than the server takes, and then all would
    fail.
    """
    for number in range(3):
        await durable.scheduler.make_due(f"w{number}")
    await asyncio.gather(
        *(durable.finish(turn, "x" * 1_000_000) for turn in await durable.begin(NOW, LONG, limit=3))
    )
    assert operator.execute(
        "SELECT count(DISTINCT xmin::text) FROM workflow_checkpoint"
    ).fetchone() == (3,)
