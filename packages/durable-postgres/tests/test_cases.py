"""Values, time zones and listings on Postgres, beyond the conformance suite."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from datetime import UTC, datetime, timedelta, timezone

import psycopg
import pytest
from claiming import claimed
from psycopg import AsyncConnection, AsyncCursor
from psycopg.rows import TupleRow
from psycopg_pool import AsyncConnectionPool

from durable_core.codec import JsonCodec
from durable_core.contract import Entry, Recorded
from durable_core.errors import NotEncodable, NotParsed
from durable_core.keys import MAX_BYTES, inbox_key
from durable_flow.runtime.run import Run
from durable_flow.testing._passes import Completed, resume
from durable_postgres import PostgresDurable, SqlEffect

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("migrated")]

Pool = AsyncConnectionPool[AsyncConnection[TupleRow]]
MakePool = Callable[..., AbstractAsyncContextManager[Pool]]
NOW = timedelta(0)
LONG = timedelta(hours=1)


def giving(value: object) -> SqlEffect:
    async def effect(_: AsyncCursor[TupleRow]) -> object:
        return value

    return effect


VALUES: list[object] = [
    "a\x00b",
    {"k\x00": 1},
    "😀",
    2**53 + 1,
    2**63,
    2**64 - 1,
    -(2**80),
    None,
    0,
    False,
    "",
    [],
    {},
]


async def test_values_come_back(durable: PostgresDurable) -> None:
    """NUL, emoji, large numbers and what is empty come back as they are, through
    every door.
    """
    cp = durable.checkpointer
    for number, value in enumerate(VALUES):
        workflow = f"w{number}"
        holder = await claimed(durable, workflow)
        assert await cp.record(holder, "r", value) == Recorded(value, True)
        assert await cp.supply(workflow, "s", value) == Recorded(value, True)
        assert await cp.transact(holder, "t", giving(value)) == value
        assert await durable.arrive(workflow, "a", value) == Recorded(value, True)
        assert await cp.append(workflow, value) == Entry(inbox_key(1), value)
        loaded = await cp.load(workflow)
        assert list(loaded.values()) == [value] * 5
        assert all(type(one) is type(value) for one in loaded.values()), value


async def test_large_values(durable: PostgresDurable) -> None:
    """Ten megabytes as a result and as a message, beside small ones; `begin` leaves such a
    history to `load`.
    """
    large = "x" * 10_000_000
    await durable.deliver("w", large)
    (turn,) = await durable.begin(NOW, LONG)
    assert turn.records is None
    async with asyncio.TaskGroup() as group:
        for number in range(5):
            group.create_task(
                durable.checkpointer.record(
                    turn.holder, f"k{number}", large if number == 3 else number
                )
            )
    loaded = await durable.checkpointer.load("w")
    assert loaded[inbox_key(1)] == loaded["k3"] == large
    assert len(loaded) == 6


async def test_long_names(durable: PostgresDurable) -> None:
    """The longest id and key that are allowed fit into every index; one byte more is
    refused before anything is done.
    """
    name = "".join(chr(33 + (number * 7919) % 90) for number in range(MAX_BYTES))
    await durable.arrive(name, name, 1)
    (turn,) = await durable.begin(NOW, LONG)
    await durable.deliver(name, "m", once=name)
    await durable.checkpointer.record(turn.holder, f"failed:{name}", 1)
    await durable.finish(turn, 1)
    assert len(await durable.checkpointer.load(name)) == 4
    for call in (durable.arrive(name + "x", "k", 1), durable.arrive("w", name + "x", 1)):
        with pytest.raises(ValueError, match="limit"):
            await call


async def test_the_column_holds_what_the_codec_gave(
    durable: PostgresDurable, operator: psycopg.Connection[TupleRow]
) -> None:
    """The column holds exactly what the codec gave, so the same value again is a tie."""
    value = {"b": 1, "a": [1.0, 1.10, 1e2]}
    first = await durable.checkpointer.record(await claimed(durable), "k", value)
    stored = operator.execute(
        "SELECT value, value::jsonb ->> 'b' FROM workflow_checkpoint"
    ).fetchone()
    assert stored is not None
    assert stored[0].replace(" ", "") == '{"b":1,"a":[1.0,1.1,100.0]}'
    assert stored[1] == "1"
    assert await durable.checkpointer.supply("w", "k", value) == first


GATE = b"""
CREATE FUNCTION gate() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0
    AS $$ BEGIN PERFORM pg_advisory_xact_lock(77); RETURN NULL; END $$;
CREATE TRIGGER gate AFTER DELETE ON workflow_queue FOR EACH ROW EXECUTE FUNCTION gate();
"""


async def test_done_and_a_taker_at_one_moment(
    durable: PostgresDurable, make_pool: MakePool, operator: psycopg.Connection[TupleRow]
) -> None:
    """Whoever takes passes over what `done` is answering; what was answered is given to
    nobody, lapsed or not.
    """
    async with (
        make_pool(2) as pool,
        PostgresDurable.on(pool, lease=timedelta(milliseconds=1)) as hasty,
    ):
        await hasty.scheduler.make_due("w")
        delivery = await hasty.scheduler.next_delivery(LONG)
        assert delivery is not None
        operator.execute(GATE)
        operator.execute("SELECT pg_advisory_lock(77)")
        answering = asyncio.ensure_future(hasty.scheduler.done(delivery))
        waiting = (
            b"SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'advisory' AND datname = "
            b"current_database()"
        )
        while operator.execute(waiting).fetchone() == (0,):  # noqa: ASYNC110 - the server's word
            await asyncio.sleep(0.005)
        # lapsed, and locked by who answers it
        assert await durable.scheduler.next_delivery(NOW) is None
        operator.execute("SELECT pg_advisory_unlock(77)")
        await answering
        assert await durable.scheduler.next_delivery(NOW) is None
    assert await durable.workflows() == []


class Broken(JsonCodec):
    """A codec that has forgotten how to read."""

    def decode(self, encoded: str, /) -> object:
        raise LookupError("an unknown class")


@pytest.mark.parametrize("call", ["load", "record", "supply", "arrive", "transact", "result"])
async def test_a_decode_error_surfaces(durable: PostgresDurable, pool: Pool, call: str) -> None:
    """Through every door it names workflow and key and chains the original, and never
    becomes a value.
    """
    await durable.arrive("w", "input", 1)
    (turn,) = await durable.begin(NOW, LONG)
    said = {"load": "'input'", "result": "the result"}.get(call, "'k'")
    await (
        durable.finish(turn, 1)
        if call == "result"
        else durable.checkpointer.record(turn.holder, "k", 1)
    )
    broken = PostgresDurable.on(pool, codec=Broken())
    made: dict[str, Callable[[], Awaitable[object]]] = {
        "load": lambda: broken.checkpointer.load("w"),
        "record": lambda: broken.checkpointer.record(turn.holder, "k", 2),
        "supply": lambda: broken.checkpointer.supply("w", "k", 2),
        "arrive": lambda: broken.arrive("w", "k", 2),
        "transact": lambda: broken.checkpointer.transact(turn.holder, "k", giving(2)),
        "result": lambda: broken.result("w"),
    }
    # what cannot be read again is not written
    error = NotEncodable if call in ("record", "supply", "arrive") else NotParsed
    with pytest.raises(error, match=f"{said} of workflow 'w'") as refused:
        await made[call]()
    assert isinstance(refused.value.__cause__, LookupError)
    await broken.aclose()


async def test_a_backlog_of_one_workflow_is_one_delivery(
    durable: PostgresDurable, make_pool: MakePool
) -> None:
    """A wakeup of three days ago, five more, and a delivery that lapsed, before
    anybody works: one delivery.
    """
    async with (
        make_pool(2) as pool,
        PostgresDurable.on(pool, lease=timedelta(milliseconds=1)) as hasty,
    ):
        await hasty.scheduler.make_due("w")
        delivery = await hasty.scheduler.next_delivery(LONG)
        assert delivery is not None
        await hasty.scheduler.wake_at(delivery, delivery.due - timedelta(days=3))
        assert await hasty.scheduler.next_delivery(LONG) is not None  # and its taker dies
        for _ in range(5):
            await hasty.scheduler.make_due("w")
        given = await durable.scheduler.next_delivery(LONG)
        assert given is not None
        assert given.lapses == 1
        assert await durable.scheduler.next_delivery(NOW) is None
        await durable.scheduler.done(given)
        assert await durable.scheduler.next_delivery(NOW) is None


@pytest.mark.parametrize("zone", ["Pacific/Auckland", "America/New_York"])
async def test_instants_in_any_zone(make_pool: MakePool, zone: str) -> None:
    """Whatever zone and style the sessions have, instants are in UTC; the last one
    there is can be slept until.
    """
    async with make_pool(
        2, options=f"-c timezone={zone} -c datestyle=german -c intervalstyle=sql_standard"
    ) as pool:
        async with PostgresDurable.on(pool) as durable:
            scheduler = durable.scheduler
            before = datetime.now(UTC)
            now = await scheduler.now()
            assert now.tzinfo is UTC
            assert abs(now - before) < timedelta(minutes=5)
            await scheduler.make_due("w")
            delivery = await scheduler.next_delivery(NOW)
            assert delivery is not None
            with pytest.raises(ValueError, match="naive"):
                await scheduler.wake_at(delivery, datetime(2030, 1, 1))
            await scheduler.wake_at(delivery, datetime.max.replace(tzinfo=UTC))
            (listed,) = await durable.workflows()
            assert listed.due == datetime.max.replace(tzinfo=UTC)
            assert await durable.begin(NOW, LONG) == []
            await scheduler.make_due("w")
            delivery = await scheduler.next_delivery(NOW)
            assert delivery is not None
            await scheduler.wake_at(
                delivery, (now - timedelta(days=3)).astimezone(timezone(timedelta(hours=13)))
            )
            (turn,) = await durable.begin(NOW, timedelta(days=365_000))
            assert turn.delivery.due == now - timedelta(days=3)
            await durable.pause(turn, now + timedelta(days=36_500))
            (listed,) = await durable.workflows()
            assert listed.due == now + timedelta(days=36_500)


async def test_more_steps_than_one_statement_reads(durable: PostgresDurable) -> None:
    """A pass of 2,500 steps, and a replay of it that runs none of them and asks
    for the history once.
    """
    ran = 0

    async def effect() -> str:
        nonlocal ran
        ran += 1
        return "x" * 200

    async def body(run: Run[SqlEffect]) -> int:
        for number in range(2_500):
            await run.step(f"s{number}", effect, returns=str)
        return ran

    for _ in range(2):
        holder = await claimed(durable)
        assert await resume(
            durable.checkpointer, holder, body, budget=LONG, alive=LONG
        ) == Completed(2_500)
        await durable.checkpointer.release(holder)
    assert ran == 2_500


async def test_list_what_waits_without_a_wakeup_is_found_however_it_lost_it(
    durable: PostgresDurable,
) -> None:
    """[CAT-LIST] [CAT-COUNTS] Also where no worker ever had it, and nothing that has ended or is
    gone is left among them.
    """
    cp, sch = durable.checkpointer, durable.scheduler
    await cp.supply("supplied", "k", 1)
    await cp.append("written to", "m")
    await durable.arrive("put off", "input", 1)
    await sch.cancel("put off")
    again = await claimed(durable, "begins again")
    await cp.restart(again, 1)
    await cp.release(again)
    await sch.make_due("empty")
    await sch.cancel("empty")
    for workflow in ("ended", "deleted"):
        await cp.supply(workflow, "k", 1)
    await cp.supply("ended", "outcome:", 1)
    await durable.delete("deleted")
    waiting = ["begins again", "put off", "supplied", "written to"]
    assert [one.workflow for one in await durable.workflows(state="waiting")] == waiting
    assert [one.workflow for one in await durable.workflows()] == [
        "begins again",
        "ended",
        *waiting[1:],
    ]
    assert {state: count for state, count in (await durable.counts()).items() if count} == {
        "waiting": 4,
        "finished": 1,
    }


async def test_list_what_waits_does_not_meet_what_has_waited_once_and_sleeps(
    durable: PostgresDurable, operator: psycopg.Connection[TupleRow]
) -> None:
    """[CAT-LIST] [CAT-COUNTS] A trial that was approved may sleep for a month, and there may be
    many of them.
    """
    await durable.arrive("trial", "input", 1)
    for due, kept in ((None, 1), (await durable.scheduler.now() + LONG, 0)):
        (turn,) = await durable.begin(LONG, LONG)
        await durable.pause(turn, due)
        assert operator.execute("SELECT count(*) FROM workflow_waiting").fetchone() == (kept,)
        await durable.arrive("trial", "approved", 1)
    await durable.scheduler.cancel("trial")
    assert [one.workflow for one in await durable.workflows(state="waiting")] == ["trial"]
