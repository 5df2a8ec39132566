"""What the operators' views cost beside a backlog, and that they stay exact."""

import sqlite3
import sys
from contextlib import closing
from datetime import timedelta

import pytest

from durable_core.contract import Start
from durable_sqlite import SqliteDurable, _schema, _search

NOW, HOUR = timedelta(0), timedelta(hours=1)
BACKLOG = 3_000


@pytest.mark.parametrize(("view", "most"), [("counts", 25), ("queues", 35), ("due", 20)])
async def test_a_view_looks_nothing_up_for_a_waiting_workflow(durable, view, most):
    """A scan takes a few instructions for each row."""
    starts = [Start(f"w/{number}", queue=f"{number % 2}") for number in range(BACKLOG)]
    await durable.start_many(starts)
    now = await durable.scheduler.now()
    tens = []
    await durable.checkpointer.connection.read(
        lambda tx: tx.connection.set_progress_handler(lambda: tens.append(1), 10)
    )
    assert await (durable.due(now, limit=5) if view == "due" else getattr(durable, view)())
    assert 0 < 10 * len(tens) / BACKLOG < most


async def test_a_page_of_retrying_workflows_does_not_read_all_failures(durable, monkeypatch):
    monkeypatch.setattr(_search, "_MOST_IN_VAIN", 5)
    instructions, costs = [], []
    await durable.checkpointer.connection.read(
        lambda tx: tx.connection.set_progress_handler(lambda: instructions.append(1), 1)
    )
    for name, runs in ("a", 10), ("b", 100):
        await durable.start_many([Start(f"{name}/{number}") for number in range(runs)])
        for turn in await durable.begin(NOW, HOUR, limit=runs):
            await durable.fail(turn, "OSError", HOUR)
        instructions.clear()
        assert len(await durable.workflows_by_name(state="retrying", limit=2)) == 2
        costs.append(len(instructions))
    assert 0 < costs[1] < costs[0] + 100


async def make_irregular(store, path):
    """Leaves two due workflows, one of them in two queues, and many wakeups of finished ones."""
    finished = [f"finished/{number}" for number in range(150)]
    await store.start_many([Start(workflow) for workflow in finished])
    for workflow in finished:
        await store.checkpointer.supply(workflow, "outcome:", None)
    await store.start_many([Start("twice")])
    async with SqliteDurable.at(path, queue="other", create=False) as other:
        await other.scheduler.make_due("twice")
    await store.scheduler.make_due("without records")


async def check_views(store):
    counts = {state: count for state, count in (await store.counts()).items() if count}
    assert counts == {"due": 2, "finished": 150}
    assert [(one.queue, one.due) for one in await store.queues()] == [("default", 2), ("other", 1)]
    due = await store.due(await store.scheduler.now(), limit=2)
    assert [one.workflow for one in due] == ["twice", "without records"]


async def test_wakeups_that_do_not_tell_the_state_are_checked_and_then_forgotten(durable, path):
    await make_irregular(durable, path)
    await check_views(durable)
    for turn in await durable.begin(NOW, HOUR, limit=200):
        await durable.finish(turn, None)
    with closing(sqlite3.connect(path)) as connection:
        assert connection.execute("SELECT * FROM workflow_irregular").fetchall() == [("twice",)]


async def test_the_migration_finds_them(path, tmp_path):
    filled = tmp_path / "filled.db"
    async with SqliteDurable.at(filled) as store:
        await make_irregular(store, filled)
    with closing(sqlite3.connect(path)) as connection:
        connection.executescript("".join(_schema.migrations()[:2]))
        connection.execute("ATTACH ? AS filled", [str(filled)])
        for table in ("workflow_checkpoint", "workflow_open", "workflow_queue"):
            described = connection.execute(f"PRAGMA main.table_info({table})")
            columns = ", ".join(name for _, name, *_ in described)
            connection.execute(f"INSERT INTO main.{table} SELECT {columns} FROM filled.{table}")
        connection.commit()
    async with SqliteDurable.at(path) as migrated:
        await check_views(migrated)


@pytest.mark.parametrize("state", ["due", "sleeping"])
async def test_a_rare_state_is_found_by_one_scan(durable, statements, monkeypatch, state):
    monkeypatch.setattr(_search, "_MOST_IN_VAIN", 5)
    rare = [f"w/{number:03}" for number in range(0, 200, 40)]
    ids = [f"w/{number:03}" for number in reversed(range(200))]
    delays = {True: NOW, False: HOUR} if state == "due" else {True: HOUR, False: NOW}
    await durable.start_many([Start(one, delay=delays[one in rare]) for one in ids])
    statements.clear()
    first = await durable.workflows(state=state, limit=3)
    assert sum("NOT INDEXED" in statement for statement in statements) == 1
    rest = await durable.workflows(state=state, after=first[-1].workflow)
    assert [one.workflow for one in (*first, *rest)] == rare


async def test_a_page_has_the_highest_ids_and_may_be_as_large_as_any_integer(durable):
    ids = ["w/1", "w/" + "\U0010ffff" * 3]
    await durable.start_many([Start(workflow) for workflow in ids])
    by_name = await durable.workflows_by_name(name="w", limit=sys.maxsize)
    by_prefix = await durable.workflows(prefix="w/", state="due", limit=sys.maxsize)
    assert [one.workflow for one in by_name] == [one.workflow for one in by_prefix] == ids


async def test_a_name_is_a_text(durable):
    with pytest.raises(TypeError, match="name must be a str"):
        await durable.workflows_by_name(name=0)
