"""`Filer` beside open transactions, other roles and older schemas. The suite has its clauses."""

import asyncio
from datetime import timedelta

import psycopg
import pytest
from polling import until

from durable_core.contract import Finished, Start
from durable_postgres import PostgresDurable, _filing

NOW, HOUR = timedelta(0), timedelta(hours=1)
HISTORY = {"input": 1, "outcome:": 2}
COMMITS = "SELECT count(DISTINCT xmin::text) FROM workflow_checkpoint WHERE key = 'outcome:'"
WAITS_FOR_A_ROW = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'transactionid'"


async def turns_of(store, *workflows):
    await store.start_many([Start(workflow) for workflow in workflows])
    return await store.begin(NOW, HOUR, limit=len(workflows))


async def test_many_passes_share_a_commit_and_a_taken_id_stops_only_its_own(durable, operator):
    turns = await turns_of(durable, *(f"line/{number}" for number in range(10)))
    await durable.checkpointer.supply("line/3/a", "input", "earlier")
    lines = [turn.holder.workflow for turn in turns]
    filed = await asyncio.gather(
        *(
            durable.file_and_restart(turn, 2, {}, {f"{line}/a": HISTORY}, None)
            for line, turn in zip(lines, turns, strict=True)
        )
    )
    assert filed == [line != "line/3" for line in lines]
    assert operator.execute(COMMITS).fetchone() == (1,)


@pytest.mark.parametrize("commits", [True, False])
async def test_it_waits_for_a_start_in_an_open_transaction(durable, url, operator, commits):
    """FIL-TAKEN"""
    (turn,) = await turns_of(durable, "line")
    async with await psycopg.AsyncConnection.connect(url) as application:
        await application.execute("SELECT 1")
        await durable.joined(application).arrive("request", "input", "joined")
        filing = asyncio.create_task(durable.file(turn.holder, {"k": 1}, {"request": HISTORY}))
        await until(lambda: operator.execute(WAITS_FOR_A_ROW).fetchone())
        await (application.commit() if commits else application.rollback())
    assert await filing is not commits
    assert await durable.checkpointer.load("request") == (
        {"input": "joined"} if commits else HISTORY
    )


async def test_a_message_of_an_open_transaction_survives_the_restart(durable, url, operator):
    """FIL-RESTART"""
    (turn,) = await turns_of(durable, "line")
    async with await psycopg.AsyncConnection.connect(url) as application:
        await application.execute("SELECT 1")
        await durable.joined(application).deliver("line", "joined")
        filing = asyncio.create_task(durable.file_and_restart(turn, 2, {}, {"a": HISTORY}, None))
        await until(lambda: operator.execute(WAITS_FOR_A_ROW).fetchone())
    assert await filing
    (turn,) = await durable.begin(HOUR, HOUR)
    assert list(turn.records.values())[:2] == ["joined", 2]


async def test_it_declines_what_one_statement_cannot_hold(durable, monkeypatch):
    """FIL-ABLE"""
    monkeypatch.setattr(_filing, "_MOST", 1_000)
    (turn,) = await turns_of(durable, "line")
    assert not await durable.file(turn.holder, {"k": "x" * 600}, {"a": {"outcome:": "x" * 600}})
    assert await durable.file(turn.holder, {"k": "x"}, {"a": HISTORY})


async def test_a_role_with_only_the_documented_grants_files(durable, make_pool, operator):
    role = f"filer_{operator.info.dbname}"
    operator.execute(
        f"CREATE ROLE {role} LOGIN; GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role}; "
        f"GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO {role}"
    )
    async with make_pool(user=role) as pool, PostgresDurable.on(pool) as store:
        (turn,) = await turns_of(store, "line")
        assert await store.file(turn.holder, {"k": 1}, {"a": HISTORY})
        assert await store.file_and_restart(turn, 2, {}, {"b": HISTORY}, None)
        await store.deliver_or_start(Start("line"), "next")
        assert await store.result("b") == Finished(2)
