"""What migrations 16 and 18 guard: the writes of a pass to other workflows."""

import asyncio
from datetime import timedelta
from uuid import uuid4

import psycopg
import pytest

from durable_core.backend.crossings import on_behalf_of
from durable_core.contract import Start
from durable_core.errors import Fenced
from durable_flow.runtime import start
from durable_postgres import PostgresDurable, _crossings
from durable_postgres._connection import Connections
from durable_postgres._migrations import made

LONG = timedelta(hours=1)


async def begun(store, workflow="order/1"):
    await start(store, workflow)
    (turn,) = await store.begin(LONG, LONG)
    await store.checkpointer.record(turn.holder, "reserve", 1)
    return turn


async def start_for(store, turn, child):
    with on_behalf_of(store.checkpointer, turn.holder):
        await store.start_many([Start(child, None, delay=LONG)])


def lose_record(operator, workflow="order/1"):
    lost = "DELETE FROM workflow_checkpoint WHERE workflow = %s AND key = 'reserve'"
    assert operator.execute(lost, (workflow,)).rowcount == 1


def lose_crossings(operator):
    operator.execute("UPDATE workflow_claim SET moved = to_timestamp(0) + token * interval '1 us'")


def remove_migration(operator):
    added = set(made("function")) - set(made("function", up_to=_crossings.ADDED_IN - 1))
    operator.execute(f"DROP FUNCTION {', '.join(added)}")
    operator.execute("DELETE FROM workflow_schema WHERE version >= %s", (_crossings.ADDED_IN,))


async def test_a_loss_refuses_only_the_starts_of_its_own_pass_in_a_group(durable, operator):
    turns = [await begun(durable, f"order/{number}") for number in range(4)]
    lose_record(operator, "order/2")
    starts = [start_for(durable, turn, f"shipment/{n}") for n, turn in enumerate(turns)]
    replies = await asyncio.gather(*starts, start(durable, "shipment/4"), return_exceptions=True)
    assert [isinstance(reply, Fenced) for reply in replies] == [False, False, True, False, False]
    started = [one.workflow for one in await durable.workflows(prefix="shipment/")]
    assert started == ["shipment/0", "shipment/1", "shipment/3", "shipment/4"]


@pytest.mark.slow
async def test_a_start_that_has_waited_for_its_turn_does_not_hide_an_earlier_loss(
    durable, operator, monkeypatch
):
    """Three hundred starts are made together, and are sent in groups of a hundred."""
    turn, once, sent = await begun(durable), Connections.once, []

    async def lose_the_first_two(connections, text, params, **options):
        if "workflow_guard" in text:
            sent.append(text)
            if len(sent) == 3:
                lose_crossings(operator)
        return await once(connections, text, params, **options)

    monkeypatch.setattr(Connections, "once", lose_the_first_two)
    starts = [start_for(durable, turn, f"shipment/{number}") for number in range(300)]
    replies = await asyncio.gather(*starts, return_exceptions=True)
    assert [isinstance(reply, Fenced) for reply in replies] == 200 * [False] + 100 * [True]


async def test_handing_a_pass_back_does_not_hide_the_loss_of_its_start(durable, operator):
    """RUN-CROSSING"""
    turn = await begun(durable)
    await start_for(durable, turn, "shipment/1")
    lose_crossings(operator)
    assert await durable.renew(turn) is None
    await durable.hand_back(turn, LONG)
    with pytest.raises(Fenced):
        await durable.checkpointer.record(turn.holder, "started", 1)


async def test_a_record_that_a_release_overtakes_does_not_follow_a_lost_start(
    durable, operator, monkeypatch
):
    """RUN-CROSSING: no heartbeat has noticed the loss."""
    turn, once = await begun(durable), Connections.once
    await start_for(durable, turn, "shipment/1")
    lose_crossings(operator)

    async def release_first(connections, text, params, **options):
        monkeypatch.undo()
        await durable.hand_back(turn, LONG)
        return await once(connections, text, params, **options)

    monkeypatch.setattr(Connections, "once", release_first)
    with pytest.raises(Fenced):
        await durable.checkpointer.record(turn.holder, "started", 1)


async def test_twin_a_record_that_begins_after_a_release_lands(durable):
    turn = await begun(durable)
    await start_for(durable, turn, "shipment/1")
    await durable.hand_back(turn, LONG)
    assert (await durable.checkpointer.record(turn.holder, "started", 1)).first


async def test_a_fan_out_updates_the_claim_once_for_each_group(durable, operator):
    turn = await begun(durable)
    moved = "SELECT moved FROM workflow_claim"
    (before,) = operator.execute(moved).fetchone()
    await asyncio.gather(*(start_for(durable, turn, f"shipment/{n}") for n in range(300)))
    (after,) = operator.execute(moved).fetchone()
    assert timedelta(0) < after - before < timedelta(microseconds=10)
    assert len(durable.checkpointer.footings.of(turn.holder).marks) == 1


@pytest.mark.slow
@pytest.mark.usefixtures("accepts_old_schema")
async def test_without_the_migration_a_start_is_unchecked_and_doctor_says_so(
    durable, pool, operator
):
    assert not [text for _, text in await durable.diagnose() if "migration 16" in text]
    remove_migration(operator)
    async with PostgresDurable.on(pool, create=False) as store:
        turn = await begun(store)
        lose_record(operator)
        await start_for(store, turn, "shipment/1")
        assert await store.checkpointer.load("shipment/1")
        (verdict,) = [one for one, text in await store.diagnose() if "migration 16" in text]
    assert verdict == "bad"


@pytest.mark.slow
@pytest.mark.usefixtures("accepts_old_schema")
async def test_the_migration_is_applied_while_a_backup_holds_the_tables(
    durable, pool, operator, url
):
    remove_migration(operator)
    with psycopg.connect(url) as backup:
        backup.execute(f"LOCK {', '.join(made('table'))} IN ACCESS SHARE MODE")
        async with PostgresDurable.on(pool) as store:
            turn = await begun(store)
            lose_record(operator)
            with pytest.raises(Fenced):
                await start_for(store, turn, "shipment/1")


@pytest.mark.slow
@pytest.mark.usefixtures("accepts_old_schema")
async def test_a_role_that_got_its_grants_before_the_migration_may_use_the_guard(
    durable, pool, operator
):
    role = f"worker_{uuid4().hex}"
    remove_migration(operator)
    operator.execute(f"CREATE ROLE {role}")
    operator.execute(f"GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO {role}")
    async with PostgresDurable.on(pool):
        operator.execute(f"SET ROLE {role}")
        assert operator.execute("SELECT workflow_guard_v1('[]')").fetchone() == (True,)


async def test_a_locked_workflow_is_named_without_the_values_of_its_start(
    durable, url, monkeypatch
):
    monkeypatch.setattr("durable_postgres._connection.PATIENCE", 0)
    turn = await begun(durable)
    with psycopg.connect(url) as blocker:
        blocker.execute("SELECT FROM workflow_claim FOR UPDATE")
        with pytest.raises(psycopg.errors.LockNotAvailable, match=r"of 'shipment/1'$"):
            await start_for(durable, turn, "shipment/1")
