"""The guarantees that the project is built on, one claim after the other, by their public names.

Other tests go into depth. These keep the whole in one place, so that no part of it can go
unnoticed.
"""

import asyncio
from datetime import timedelta

import pytest

import durable_postgres
import durable_redis
from conformance.scenarios.place import MINUTE, Effect, claimed
from durable_conformance.memory import MemoryDurable
from durable_conformance.memory._checkpointer import MemoryCheckpointer
from durable_conformance.servers.fixtures import (  # noqa: F401
    postgres_database,
    shared_postgres,
    shared_redis,
    shared_redis_cluster,
)
from durable_conformance.testing import ManualClock
from durable_core import (
    Blocked,
    Completed,
    Contended,
    Fenced,
    JsonCodec,
    NotEncodable,
    NotParsed,
    Recorded,
    Sleeping,
    Suspended,
    Swallowed,
)
from durable_core.errors import Misconfigured
from durable_flow.graph import Node, run_durably
from durable_flow.runtime import resume
from durable_redis import LuaEffect
from durable_split import SplitDurable
from durable_sqlite import SqliteCheckpointer, SqliteConnection, SqliteDurable, SqliteScheduler

NOW, DAY = timedelta(0), timedelta(days=1)


async def advance(checkpointer, body, workflow="w"):
    holder = await checkpointer.claim(workflow, MINUTE, MINUTE)
    try:
        return await resume(checkpointer, holder, body, budget=MINUTE, alive=MINUTE)
    finally:
        await checkpointer.release(holder)


def as_count(stored):
    assert type(stored) is int
    return stored


# What every store owes


async def test_a_recorded_step_does_not_run_again(durable):
    charge = Effect("receipt")

    async def body(run):
        return [
            await run.step("charged", charge, returns=str),
            await run.awaiting("approved", bool),
        ]

    assert await advance(durable.checkpointer, body) == Blocked(("approved",), ())
    await durable.checkpointer.supply("w", "approved", True)
    assert await advance(durable.checkpointer, body) == Completed(["receipt", True])
    assert charge.runs == 1


async def test_the_first_writer_wins_and_the_store_says_who_that_was(durable):
    holder = await claimed(durable)
    assert await durable.checkpointer.record(holder, "pair", (1, 2)) == Recorded([1, 2], True)
    assert await durable.checkpointer.record(holder, "pair", (3, 4)) == Recorded([1, 2], False)


async def test_one_pass_at_a_time_and_a_stale_one_is_fenced(durable):
    stale = await claimed(durable)
    assert await durable.checkpointer.claim("w", MINUTE, MINUTE) is None
    await durable.checkpointer.release(stale)
    assert (await claimed(durable)).token > stale.token
    with pytest.raises(Fenced):
        await durable.checkpointer.record(stale, "late", 1)


async def test_a_claim_has_a_liveness_window_and_a_budget():
    clock = ManualClock()
    checkpointer = MemoryDurable(clock=clock).checkpointer
    await checkpointer.claim("dead", DAY, MINUTE)
    alive = await checkpointer.claim("alive", 2 * MINUTE, MINUTE)
    for _ in range(2):
        clock.advance(MINUTE * 0.75)
        assert await checkpointer.renew(alive, MINUTE)
    assert await checkpointer.claim("dead", DAY, MINUTE) is not None
    assert await checkpointer.claim("alive", DAY, MINUTE) is None
    clock.advance(MINUTE * 0.75)
    assert await checkpointer.claim("alive", DAY, MINUTE) is not None


async def test_writers_outside_a_pass_need_no_claim_and_the_store_orders_and_times_all(durable):
    checkpointer, holder = durable.checkpointer, await claimed(durable)
    await checkpointer.record(holder, "z", 1)
    await checkpointer.supply("w", "y", 2)
    await checkpointer.record(holder, "x", 3)
    before = await checkpointer.history("w")
    await checkpointer.supply("w", "z", 4)
    assert list((await checkpointer.load("w")).items()) == [("z", 1), ("y", 2), ("x", 3)]
    assert await checkpointer.history("w") == before
    assert holder.at <= before["z"].at <= before["y"].at <= before["x"].at


async def test_the_store_names_messages_and_reading_consumes_none(durable):
    checkpointer = durable.checkpointer
    entries = await asyncio.gather(*(checkpointer.append("w", number) for number in range(5)))
    in_order = sorted(entries, key=lambda entry: entry.key)

    async def body(run):
        return [entry.value for entry in await run.receive("read", int, after=None)]

    assert await advance(checkpointer, body) == Completed([entry.value for entry in in_order])
    assert list(await checkpointer.load("w"))[:5] == [entry.key for entry in in_order]


async def test_deleting_raises_the_fence_and_a_late_answer_does_not_bring_the_workflow_back(
    durable,
):
    await durable.arrive("w", "order", 1)
    delivery, holder = await durable.scheduler.next_delivery(MINUTE), await claimed(durable)
    await durable.delete("w")
    with pytest.raises(Fenced):
        await durable.checkpointer.record(holder, "late", 1)
    await durable.scheduler.wake_at(delivery, delivery.due)
    assert await durable.scheduler.next_delivery(NOW) is None
    assert (await claimed(durable)).token > holder.token


async def test_a_wakeup_that_came_during_a_pass_outlives_the_deadline_of_that_pass(durable):
    await durable.arrive("w", "order", 1)
    delivery = await durable.scheduler.next_delivery(MINUTE)
    await durable.arrive("w", "confirmed", True)
    await durable.scheduler.wake_at(delivery, delivery.due + DAY)
    assert (await durable.scheduler.next_delivery(MINUTE)).workflow == "w"


# An effect and its record in one commit


async def test_an_effect_in_the_store_is_applied_once(durable, place):
    effects = place.effects

    async def body(run):
        return await run.transact("reserved", effects.add("stock", 1), as_count)

    assert [await advance(durable.checkpointer, body) for _ in range(10)] == [Completed(1)] * 10
    assert await effects.applied("stock") == 1


@pytest.mark.parametrize(
    "server", ["shared_redis", pytest.param("shared_redis_cluster", marks=pytest.mark.slow)]
)
async def test_a_lua_effect_reaches_a_key_in_its_workflow_s_slot(server, request, tmp_path):
    url = request.getfixturevalue(server).url.replace(
        "redis://", "redis+cluster://" if "cluster" in server else "redis://"
    )
    async with durable_redis.open(
        url, namespace=f"{tmp_path.parent.name}-{tmp_path.name}", partitions=4
    ) as durable:
        checkpointer = durable.checkpointer

        async def body(run):
            workflow = run.workflow
            reserve = LuaEffect(
                source=(
                    "return cjson.encode(redis.call('HINCRBY', KEYS[1], ARGV[1], "
                    "tonumber(ARGV[2])))"
                ),
                keys=(f"{checkpointer.hash_key(workflow)}:ledger",),
                args=("piano", 1),
            )
            return [
                await run.transact("reserved", reserve, as_count),
                await run.transact("again", reserve, as_count),
            ]

        for workflow in "abcdef" * 2:
            assert await advance(checkpointer, body, workflow) == Completed([1, 2])


async def test_a_postgres_effect_gets_a_cursor_in_the_open_transaction(postgres_database):  # noqa: F811
    async def create(cursor):
        await cursor.execute("CREATE TABLE stock AS SELECT 'piano' AS sku, 0 AS reserved")

    async def reserve(cursor):
        await cursor.execute(
            "UPDATE stock SET reserved = reserved + 1 WHERE sku = %s RETURNING reserved", ("piano",)
        )
        return (await cursor.fetchone())[0]

    async def body(run):
        await run.transact("created", create, type(None))
        return await run.transact("reserved", reserve, as_count)

    async with durable_postgres.open(postgres_database) as durable:
        assert [await advance(durable.checkpointer, body) for _ in range(3)] == [Completed(1)] * 3


# A step parses, and a graph verifies


async def test_a_step_returns_what_the_store_holds_through_its_parser():
    async def pair():
        return 1, 2

    async def body(run):
        assert await run.step("as stored", pair, returns=lambda stored: stored) == [1, 2]
        await run.step("wrong", pair, returns=str)

    with pytest.raises(NotParsed, match="'wrong'"):
        await advance(MemoryCheckpointer(), body)


async def test_a_sleep_records_its_deadline_as_text():
    checkpointer = MemoryCheckpointer()
    outcome = await advance(checkpointer, lambda run: run.sleep("settled", DAY))
    assert isinstance(outcome, Sleeping)
    assert list((await checkpointer.load("w")).values()) == [outcome.due.isoformat()]


async def test_a_graph_refuses_a_result_that_does_not_survive_the_store(durable):
    with pytest.raises(NotEncodable, match=r"'pair'.*tuple and comes back as list"):
        await run_durably(
            Node("pair", Effect((1, 2))), durable.checkpointer, await claimed(durable)
        )


async def test_a_graph_stops_when_somebody_else_recorded_a_node(durable):
    async def raced():
        await durable.checkpointer.supply("w", "raced", "theirs")
        return "ours"

    after = Effect(None)
    with pytest.raises(Contended, match="'raced'"):
        await run_durably(
            Node("after", after, after=(Node("raced", raced),)),
            durable.checkpointer,
            await claimed(durable),
        )
    assert after.runs == 0


async def test_the_store_in_memory_applies_its_codec():
    class Shouting(JsonCodec):
        def decode(self, encoded, /):
            return super().decode(encoded.upper())

    value = ["quiet"]
    assert (await MemoryCheckpointer().supply("w", "key", value)).value is not value
    assert (await MemoryCheckpointer(codec=Shouting()).supply("w", "key", value)).value == ["QUIET"]


# Losing the workflow is not the workflow failing


@pytest.mark.parametrize("kind", [Fenced, Contended, Suspended])
def test_an_interruption_is_no_exception(kind):
    assert issubclass(kind, BaseException)
    assert not issubclass(kind, Exception)


async def test_a_saga_that_lost_its_workflow_does_not_compensate(durable):
    refund = Effect(None)

    async def charge():
        await durable.checkpointer.discard("w")

    async def saga(run):
        try:
            await run.step("charged", charge, returns=object)
        except Exception:
            await refund()

    with pytest.raises(Fenced):
        await advance(durable.checkpointer, saga)
    assert refund.runs == 0


async def test_every_wait_of_a_fan_out_is_named_whether_it_is_hidden_or_not(durable):
    def fan_out(return_exceptions):
        return lambda run: asyncio.gather(
            *(run.awaiting(key, bool) for key in "ab"), return_exceptions=return_exceptions
        )

    assert await advance(durable.checkpointer, fan_out(False)) == Blocked(("a", "b"), ())
    with pytest.raises(Swallowed) as refused:
        await advance(durable.checkpointer, fan_out(True))
    assert refused.value.keys == ("a", "b")


# One interface over one datastore or two


async def test_two_stores_record_first_so_a_crash_loses_no_value():
    class Away:
        async def make_due(self, workflow, /):
            raise ConnectionError("the queue is away")

    store = MemoryDurable()
    with pytest.raises(ConnectionError):
        await SplitDurable(store.checkpointer, Away()).arrive("w", "order", 1)
    assert await store.checkpointer.load("w") == {"order": 1}
    await SplitDurable(store.checkpointer, store.scheduler).arrive("w", "order", 1)
    assert (await store.scheduler.next_delivery(NOW)).workflow == "w"


async def test_one_commit_needs_halves_that_share_their_connection(tmp_path):
    async with (
        SqliteConnection(tmp_path / "a.db") as one,
        SqliteConnection(tmp_path / "a.db") as other,
    ):
        with pytest.raises(Misconfigured, match="do not share"):
            SqliteDurable(SqliteCheckpointer(one), SqliteScheduler(other))
