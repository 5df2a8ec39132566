"""The application's pool: of any size, in any state, given back as it was."""

import asyncio
import random
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, aclosing
from datetime import timedelta

import psycopg
import pytest
from psycopg import AsyncConnection, AsyncCursor, AsyncRawCursor
from psycopg.rows import TupleRow, dict_row
from psycopg_pool import AsyncConnectionPool, PoolClosed

import durable_postgres
from durable_conformance import servers
from durable_core.contract import Recorded
from durable_core.errors import Misconfigured
from durable_flow.runtime.run import Run
from durable_flow.testing._passes import resume
from durable_postgres import PostgresCheckpointer, PostgresDurable, PostgresScheduler, SqlEffect

pytestmark = pytest.mark.slow

Pool = AsyncConnectionPool[AsyncConnection[TupleRow]]
MakePool = Callable[..., AbstractAsyncContextManager[Pool]]
NOW = timedelta(0)
LONG = timedelta(hours=1)


@pytest.mark.parametrize("size", [1, 2])
async def test_pool_fifty_workflows_at_once(make_pool: MakePool, size: int) -> None:
    """No call needs two connections; fifty workflows get through a pool of one or two."""

    async def body(run: Run[SqlEffect]) -> int:
        async def effect() -> int:
            return 1

        async def moved(cursor: AsyncCursor[TupleRow]) -> int:
            await cursor.execute("SELECT 1")
            return 2

        return await run.step("a", effect, returns=int) + await run.transact("b", moved, int)

    async with make_pool(size) as pool, PostgresDurable.on(pool) as durable:

        async def one(workflow: str) -> object:
            await durable.arrive(workflow, "input", 1)
            (turn,) = await durable.begin(NOW, LONG)
            outcome = await resume(durable.checkpointer, turn.holder, body, budget=LONG, alive=LONG)
            return (await durable.finish(turn, getattr(outcome, "value"))).value  # noqa: B009

        async with asyncio.timeout(60), asyncio.TaskGroup() as group:
            tasks = [group.create_task(one(f"w{number}")) for number in range(50)]
        assert [task.result() for task in tasks] == [3] * 50


async def test_pool_a_call_inside_an_effect(
    make_pool: MakePool, operator: psycopg.Connection[TupleRow]
) -> None:
    """An effect that holds the only connection of the pool may call the store all the
    same.
    """
    operator.execute("CREATE TABLE done (n int)")
    async with make_pool(1) as pool, PostgresDurable.on(pool) as durable:
        holder = await durable.checkpointer.claim("w", LONG, LONG)
        assert holder is not None

        async def effect(cursor: AsyncCursor[TupleRow]) -> object:
            await cursor.execute("INSERT INTO done VALUES (1)")
            await durable.arrive("v", "input", 1)
            return (await durable.checkpointer.supply("w", "s", 1)).value

        async with asyncio.timeout(20):
            assert await durable.checkpointer.transact(holder, "k", effect) == 1
        assert await durable.checkpointer.load("w") == {"s": 1, "k": 1}
    assert operator.execute("SELECT count(*) FROM done").fetchone() == (1,)


async def test_pool_settings_hold_for_the_stores_own_connection(
    url: str, operator: psycopg.Connection[TupleRow]
) -> None:
    """What the pool's `configure` sets holds for records too, and again after their connection was
    lost.
    """

    async def configure(connection: AsyncConnection[TupleRow]) -> None:
        await connection.set_autocommit(True)
        await connection.execute(
            "SET synchronous_commit = remote_apply; SET ROLE pg_database_owner"
        )

    async def address() -> str:
        return url

    operator.execute(
        f'GRANT CREATE ON DATABASE "{operator.info.dbname}" TO pg_database_owner'.encode()
    )
    pool: Pool = AsyncConnectionPool(address, min_size=1, open=False, configure=configure)
    async with pool, PostgresDurable.on(pool, schema="public", configure=configure) as durable:
        operator.execute(
            "ALTER TABLE workflow_checkpoint ADD how text DEFAULT concat(current_setting('role'), "
            "' ', current_setting('synchronous_commit'))"
        )
        for key in "abc":
            await durable.checkpointer.supply("w", key, 1)
            operator.execute(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity"
                " WHERE datname = current_database() AND pid <> pg_backend_pid()"
            )
    assert (
        operator.execute("SELECT how FROM workflow_checkpoint").fetchall()
        == [("pg_database_owner remote_apply",)] * 3
    )


async def test_pool_of_a_url_lends_one_connection_to_calls_in_turn(url: str) -> None:
    """Also after many calls at once have made it larger."""
    together = asyncio.Barrier(3)

    async def process(cursor: AsyncCursor[TupleRow]) -> int:
        return cursor.connection.info.backend_pid

    async def meet(_: object) -> int:
        return await together.wait()

    async with durable_postgres.open(url, connections=3) as durable:
        holder = await durable.checkpointer.claim("w", LONG, LONG)
        assert holder is not None
        async with asyncio.TaskGroup() as group:
            for key in "abcdef":
                group.create_task(durable.checkpointer.transact(holder, key, meet))
        assert (
            len({await durable.checkpointer.transact(holder, key, process) for key in "uvwxyz"})
            == 1
        )


async def test_pool_connections_go_back_as_they_were(url: str) -> None:
    """A pool that is not in autocommit, with dict rows, raw cursors and SERIALIZABLE, gets its
    connections back like that.
    """

    async def configure(connection: AsyncConnection[TupleRow]) -> None:
        await connection.set_isolation_level(psycopg.IsolationLevel.SERIALIZABLE)

    pool: Pool = AsyncConnectionPool(
        url,
        min_size=1,
        max_size=2,
        open=False,
        configure=configure,
        kwargs={"row_factory": dict_row, "cursor_factory": AsyncRawCursor},
    )
    async with pool:
        async with PostgresDurable.on(pool) as durable:
            holder = await durable.checkpointer.claim("w", LONG, LONG)
            assert holder is not None

            async def effect(cursor: AsyncCursor[TupleRow]) -> object:
                await cursor.execute("SELECT 1")
                return "done"

            assert await durable.checkpointer.record(holder, "k", 1) == Recorded(1, True)
            assert await durable.checkpointer.transact(holder, "t", effect) == "done"
            assert await durable.checkpointer.load("w") == {"k": 1, "t": "done"}
        async with pool.connection() as one, pool.connection() as two:
            for connection in (one, two):
                assert not connection.autocommit
                assert connection.isolation_level is psycopg.IsolationLevel.SERIALIZABLE


async def test_pool_connections_that_died_are_replaced(
    make_pool: MakePool, operator: psycopg.Connection[TupleRow], url: str
) -> None:
    """A connection that the server closed while it lay in the pool, or was kept, fails nobody."""
    async with make_pool(3) as pool, PostgresDurable.on(pool) as durable:
        async with asyncio.TaskGroup() as group:
            for number in range(6):
                group.create_task(durable.arrive(f"w{number}", "k", 1))
        killed = operator.execute(
            "SELECT count(pg_terminate_backend(pid, 5000)) FROM pg_stat_activity "
            "WHERE datname = current_database() AND pid <> pg_backend_pid()"
        ).fetchone()
        assert killed is not None
        assert killed[0] >= 2
        for number in range(8):
            assert await durable.checkpointer.load(f"w{number % 6}") == {"k": 1}


async def test_pool_cancelled_calls_leave_it_clean(make_pool: MakePool) -> None:
    """300 cancelled calls on a pool of one: each later answer belongs to its question, and
    the pool keeps its size.
    """
    chance = random.Random(34)
    async with make_pool(1) as pool, PostgresDurable.on(pool) as durable:
        cp = durable.checkpointer
        holder = await cp.claim("one", LONG, LONG)
        assert holder is not None
        await cp.supply("two", "two", "two")
        for number in range(300):
            call = cp.load("one") if number % 2 else cp.record(holder, f"k{number}", number)
            task = asyncio.ensure_future(call)
            await asyncio.sleep(chance.random() * 0.003)
            task.cancel()
            await asyncio.wait((task,))
            assert await cp.load("two") == {"two": "two"}
        for key, value in (await cp.load("one")).items():
            assert key == f"k{value}"
        assert pool.get_stats()["pool_size"] == 1


# psycopg drops the generator that leaves a pipeline, which then finds its connection closed, and
# nobody to tell.
@pytest.mark.filterwarnings("ignore:Exception ignored in. <generator object BasePipeline._exit_gen")
@pytest.mark.parametrize("size", [1, 2])
async def test_pool_effects_that_are_cancelled_twice(
    make_pool: MakePool, operator: psycopg.Connection[TupleRow], size: int
) -> None:
    """[CKP-RECORD-DURABLE] A transact is cancelled, and again while it rolls back: what is
    acknowledged next is committed.
    """
    chance = random.Random(2)
    async with make_pool(size) as pool, PostgresDurable.on(pool) as durable:
        holder = await durable.checkpointer.claim("w", LONG, LONG)
        assert holder is not None

        async def effect(cursor: AsyncCursor[TupleRow]) -> object:
            await cursor.execute("SELECT 1")
            return "done"

        for number in range(40):
            task = asyncio.ensure_future(
                durable.checkpointer.transact(holder, f"t{number}", effect)
            )
            await asyncio.sleep(chance.random() * 0.004)
            for _ in range(3):
                task.cancel()
                await asyncio.sleep(chance.random() * 0.0005)
            await durable.checkpointer.record(holder, f"r{number}", number)
            found = operator.execute(
                "SELECT count(*) FROM workflow_checkpoint WHERE key = %s", (f"r{number}",)
            ).fetchone()
            assert found == (1,)
            await asyncio.wait((task,))
        assert pool.get_stats()["pool_size"] <= size


async def test_pool_a_cancelled_begin_leaves_no_turn_behind(make_pool: MakePool) -> None:
    """[DUR-BEGIN] What a cancelled caller did not hear is due again at once, its counts
    unchanged.
    """
    chance = random.Random(7)
    async with make_pool(2) as pool, PostgresDurable.on(pool) as durable:
        await durable.arrive("w", "input", 1)
        for _ in range(100):
            task = asyncio.ensure_future(durable.begin(NOW, LONG))
            await asyncio.sleep(chance.random() * 0.002)
            task.cancel()
            await asyncio.wait((task,))
            if not task.cancelled() and task.result():
                await durable.hand_back(task.result()[0], NOW)
        (turn,) = await durable.begin(LONG, LONG)
        assert (turn.delivery.attempt, turn.delivery.lapses) == (1, 0)


def test_pool_one_store_in_three_loops(url: str) -> None:
    """A store is used in one loop after the other, as often as its pool can be: each run
    has a pool of its own.
    """

    async def use() -> object:
        pool: Pool = AsyncConnectionPool(url, min_size=1, max_size=2, open=False)
        async with pool, PostgresDurable.on(pool) as durable:
            return (await durable.checkpointer.supply("w", "k", 1)).value

    assert [asyncio.run(use()) for _ in range(3)] == [1, 1, 1]


def test_pool_a_loop_that_the_driver_cannot_use(url: str) -> None:
    """A Proactor loop, the default on Windows, is refused at once and with the way
    out.
    """

    class ProactorEventLoop(asyncio.SelectorEventLoop):
        """Named as the one on Windows is."""

    async def main() -> None:
        pool: Pool = AsyncConnectionPool(url, min_size=1, max_size=1, open=False)
        async with pool:
            with pytest.raises(Misconfigured, match=r"Runner\(loop_factory=asyncio.SelectorEvent"):
                await PostgresDurable.on(pool).prepare()

    with asyncio.Runner(loop_factory=ProactorEventLoop) as runner:
        runner.run(main())


async def test_pool_a_closed_one_says_so(make_pool: MakePool) -> None:
    """A pool that is closed, or was never opened, is an error at once and by its name."""
    async with make_pool() as pool, PostgresDurable.on(pool) as durable:
        await durable.checkpointer.load("w")
    with pytest.raises(PoolClosed):
        await durable.checkpointer.load("w")


async def test_pool_two_pools_are_refused(make_pool: MakePool) -> None:
    """[DUR-CO-COMMIT] Halves on two pools of one address, or in two schemas, are no store
    of one commit.
    """
    async with make_pool() as one, make_pool() as other:
        with pytest.raises(Misconfigured, match="share one pool"):
            PostgresDurable(PostgresCheckpointer(one), PostgresScheduler(other))
        with pytest.raises(Misconfigured, match="share one pool"):
            PostgresDurable(
                PostgresCheckpointer(one, schema="a"), PostgresScheduler(one, schema="b")
            )
    with pytest.raises(Misconfigured, match="AsyncConnectionPool"):
        PostgresCheckpointer("postgresql://")  # type: ignore[arg-type] # pyright: ignore[reportArgumentType]


async def test_pool_of_a_url_replaces_what_was_drained_or_is_too_old(url: str) -> None:
    """Also the connection that it lends again and again."""
    async with durable_postgres.open(url, connections=1) as durable:
        pool = durable.checkpointer.pool
        async with pool.connection() as drained:
            pool.max_lifetime = 0.0  # of those that are made from now on
            await pool.drain()
        assert drained.closed
        async with pool.connection() as old:
            pool.max_lifetime = 3600.0
        assert old.closed


async def test_pool_only_configure_sets_up_the_stores_own_connection(
    url: str, operator: psycopg.Connection[TupleRow]
) -> None:
    """[CKP-RECORD-DURABLE] A setting with a name of the application's own holds there, and what a
    borrower left does not.
    """

    async def configure(connection: AsyncConnection[TupleRow]) -> None:
        await connection.execute("SET app.tenant = acme; SET client_encoding = LATIN1")
        await connection.commit()

    pool: Pool = AsyncConnectionPool(url, min_size=1, open=False, configure=configure)
    async with pool:
        async with pool.connection() as connection:
            await connection.execute("SET synchronous_commit = off")
        async with PostgresDurable.on(pool, configure=configure) as durable:
            operator.execute(
                "ALTER TABLE workflow_checkpoint ADD how text DEFAULT "
                "concat(current_setting('app.tenant', true), ' ', "
                "current_setting('synchronous_commit'))"
            )
            for key in "ab":
                await durable.checkpointer.supply("w", key, "é")
    assert (
        operator.execute("SELECT value, how FROM workflow_checkpoint").fetchall()
        == [('"é"', "acme on")] * 2
    )


async def test_describe_says_that_commits_which_do_not_wait_may_be_lost(url: str) -> None:
    """[DUR-DESCRIBE]"""
    pool: Pool = AsyncConnectionPool(
        url, min_size=1, open=False, kwargs={"options": "-c synchronous_commit=off"}
    )
    async with pool, PostgresDurable.on(pool) as durable:
        described = await durable.describe()
    assert (described.survives_kill, described.survives_power_cut) == ("no", "no")


async def test_pool_that_takes_closed_connections_back(
    url: str, operator: psycopg.Connection[TupleRow]
) -> None:
    """SQLAlchemy needs a pool with `close_returns`.

    The store replaces a dead connection of it, as of any other pool.
    """
    pool: Pool = AsyncConnectionPool(url, min_size=1, open=False, close_returns=True)
    async with pool, PostgresDurable.on(pool) as durable:
        async with pool.connection() as connection:
            process = connection.info.backend_pid
        operator.execute("SELECT pg_terminate_backend(%s, 20000)", (process,))
        assert await durable.checkpointer.load("w") == {}


@pytest.mark.parametrize(
    "setting", ["role = pg_database_owner", "synchronous_commit = remote_apply"]
)
async def test_pool_whose_configure_the_store_was_not_given(
    url: str, make_pool: MakePool, setting: str
) -> None:
    """[CKP-RECORD-DURABLE] Records would be written without the setting.

    As an option of the connection it needs nothing.
    """

    async def configure(connection: AsyncConnection[TupleRow]) -> None:
        await connection.execute(f"SET {setting}".encode())
        await connection.commit()

    pool: Pool = AsyncConnectionPool(url, min_size=1, open=False, configure=configure)
    async with pool:
        with pytest.raises(Misconfigured, match=f"have {setting}, .* configure=configure"):
            await PostgresDurable.on(pool).__aenter__()
        with pytest.raises(Misconfigured, match=setting):
            await PostgresDurable.on(
                pool, configure=lambda connection: connection.execute("SELECT")
            ).__aenter__()
        async with aclosing(PostgresCheckpointer(pool, schema="public")) as alone:
            with pytest.raises(Misconfigured, match=setting):
                await alone.supply("w", "k", 1)
    async with (
        make_pool(options="-c " + setting.replace(" ", "")) as pool,
        PostgresDurable.on(pool) as durable,
    ):
        assert (await durable.checkpointer.supply("w", "k", 1)).first


async def test_pool_that_prepares_nothing(url: str, operator: psycopg.Connection[TupleRow]) -> None:
    """There may be a pooler in between, so the store's own connection prepares nothing either."""

    async def configure(connection: AsyncConnection[TupleRow]) -> None:
        connection.prepare_threshold = None

    pool: Pool = AsyncConnectionPool(url, min_size=1, open=False, configure=configure)
    async with pool, PostgresDurable.on(pool) as durable:
        operator.execute(
            "CREATE FUNCTION prepared() RETURNS bigint RETURN (SELECT count(*) FROM "
            "pg_prepared_statements)"
        )
        operator.execute("ALTER TABLE workflow_checkpoint ADD prepared bigint DEFAULT prepared()")
        for key in "abcdefgh":
            await durable.checkpointer.supply("w", key, 1)
    assert operator.execute("SELECT max(prepared) FROM workflow_checkpoint").fetchone() == (0,)


async def test_pool_without_the_role_of_the_stores_own_connection_is_refused(url: str) -> None:
    """Otherwise the store might take workflows for which it cannot record."""

    async def configure(connection: AsyncConnection[TupleRow]) -> None:
        await connection.execute("SET ROLE pg_monitor")

    pool: Pool = AsyncConnectionPool(url, min_size=1, open=False)
    with pytest.raises(Misconfigured, match="the same function as the pool"):
        async with pool, PostgresDurable.on(pool, configure=configure):
            pass


@pytest.mark.parametrize("owner", ["store", "application"])
async def test_pool_serves_who_waited_through_an_outage(
    server: servers.PostgresServer, url: str, operator: psycopg.Connection[TupleRow], owner: str
) -> None:
    """The pool has given up meanwhile, and no other call makes it try again.

    The application's is set up as the docs say.
    """

    async def effect(_: object) -> int:
        return 1

    def allow_connections(allowed: bool) -> None:
        with psycopg.connect(server.url, autocommit=True) as admin:
            admin.execute(
                f'ALTER DATABASE "{operator.info.dbname}" ALLOW_CONNECTIONS {allowed}'.encode()
            )

    pool: Pool = AsyncConnectionPool(
        url, min_size=1, open=False, reconnect_failed=AsyncConnectionPool.check
    )
    async with (
        pool,
        durable_postgres.open(url, connections=1)
        if owner == "store"
        else PostgresDurable.on(pool) as durable,
    ):
        holder, used = await durable.checkpointer.claim("w", LONG, LONG), durable.checkpointer.pool
        assert holder is not None
        used.reconnect_timeout = 0.1
        allow_connections(False)
        await used.drain()
        waiting = asyncio.create_task(durable.checkpointer.transact(holder, "k", effect))
        async with asyncio.timeout(20):
            while used.get_stats().get("connections_errors", 0) < 2:  # noqa: ASYNC110 - no event says that it has given up
                await asyncio.sleep(0.01)
            allow_connections(True)
            assert await waiting == 1
