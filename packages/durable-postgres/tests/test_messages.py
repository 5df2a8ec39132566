"""A message costs the same whatever came before it, and its quick path changes no result."""

import asyncio
import re
from datetime import timedelta

import pytest

from durable_core.contract import Start
from durable_core.errors import NotAsked
from durable_core.keys import ENTITY_TURN, inbox_key
from durable_flow.runtime import send
from durable_flow.runtime.history._calls import cancel_marks
from durable_flow.runtime.history._deadlines import OVERDUE
from durable_postgres import _sql

NOW, HOUR = timedelta(0), timedelta(hours=1)
MANY = 1_000
WEEK = 7 * 24  # hours
ENDING = re.compile(r"life:ending:\d+")
ROWS_READ = """
SELECT sum(pg_stat_get_xact_tuples_returned(oid) + pg_stat_get_xact_tuples_fetched(oid))
FROM pg_class WHERE relname LIKE 'workflow%'
"""
OTHER_WORKFLOWS = """
ALTER TABLE workflow_checkpoint SET (autovacuum_enabled = off);
INSERT INTO workflow_checkpoint (workflow, key, value, position, at)
SELECT 'order/' || n, 'input', '1', 1, now() FROM generate_series(1, 5000) AS n;
ANALYZE workflow_checkpoint
"""
BACKLOG = f"""
INSERT INTO workflow_checkpoint (workflow, key, value, position, at, once)
SELECT 'w', 'inbox:' || lpad(n::text, 20, '0'), '1', n + 1, now(), 'early ' || n
FROM generate_series(1, {MANY}) AS n
"""
IDS = f"""
INSERT INTO workflow_sent (workflow, once, key, at)
SELECT 'w', 'early ' || n, 'inbox:' || lpad(n::text, 20, '0'), now() - %s
FROM generate_series(1, {MANY}) AS n
"""
NAMED_IDS = """
INSERT INTO workflow_sent (workflow, once, key, at)
SELECT %s, %s || n, 'inbox:1', now() - %s FROM generate_series(1, %s) AS n
"""
NEW_HOUR = "UPDATE workflow_checkpoint SET at = at - interval '1 hour'"
STORED = """
SELECT (SELECT array_agg((position, key, CASE WHEN key <> 'life:' THEN value END, once)
            ORDER BY position)::text FROM workflow_checkpoint WHERE workflow = w),
    (SELECT array_agg((queue, round(extract(epoch FROM due - now()) / 3600), newer, attempt,
        receipt IS NULL, reason))::text FROM workflow_queue WHERE workflow = w),
    (SELECT (held, queue)::text FROM workflow_claim WHERE workflow = w)
FROM (VALUES (%s)) AS given (w)
"""


def rows_read_by(operator, statement):
    """Runs a statement, and takes it back."""
    with operator.transaction(force_rollback=True):
        (before,) = operator.execute(ROWS_READ).fetchone()
        operator.execute(statement)
        return operator.execute(ROWS_READ).fetchone()[0] - before


@pytest.mark.parametrize(
    "call",
    [
        "workflow_add_v1('w', 'default', NULL, '1', 'late', true, '0', true)",
        "workflow_deliver_or_start_v2("
        "'w', 'default', '1', NULL, '0', '0', NULL, true, '1', 'late', NULL, NULL)",
    ],
)
async def test_a_message_does_not_read_a_backlog_that_the_statistics_lack(durable, operator, call):
    operator.execute(OTHER_WORKFLOWS)
    await durable.arrive("w", "input", 1)
    operator.execute(BACKLOG)
    assert 0 < rows_read_by(operator, f"SELECT {call}") < MANY / 10


async def restart(store):
    await store.checkpointer.restart(await store.checkpointer.claim("w", HOUR, HOUR), 1)


async def test_a_restart_does_not_read_the_ids_of_the_last_week(durable, operator):
    await restart(durable)
    operator.execute(IDS, (HOUR,))
    operator.execute("UPDATE workflow_checkpoint SET at = at + '1 minute'")  # an hour may begin
    assert 0 < rows_read_by(operator, "SELECT workflow_clear_v1('w', '', true)") < MANY / 10


@pytest.mark.parametrize(("hours", "kept"), [(WEEK - 1, MANY), (WEEK + 1, 0)])
async def test_the_first_restart_of_an_hour_forgets_older_ids(durable, operator, hours, kept):
    """DUR-RESTART-ONCE"""
    await restart(durable)
    operator.execute(IDS, (hours * HOUR,))
    operator.execute("UPDATE workflow_checkpoint SET at = at - interval '1 hour'")
    await restart(durable)
    assert operator.execute("SELECT count(*) FROM workflow_sent").fetchone() == (kept,)


def add_ids(operator, prefix, count, hours, workflow="w"):
    operator.execute(NAMED_IDS, (workflow, prefix, hours * HOUR, count))
    operator.execute(NEW_HOUR)


def count_ids(operator, prefix):
    query = "SELECT count(*) FROM workflow_sent WHERE starts_with(once, %s)"
    return operator.execute(query, (prefix,)).fetchone()[0]


@pytest.mark.slow
@pytest.mark.parametrize(("hours", "analyzed"), [(1, True), (WEEK + 1, False)])
async def test_the_first_restart_of_an_hour_reads_a_page_of_ids(durable, operator, hours, analyzed):
    await restart(durable)
    add_ids(operator, "id ", 20 * MANY, hours)
    if analyzed:
        operator.execute("ANALYZE workflow_sent")
    token = (await durable.checkpointer.claim("w", HOUR, HOUR)).token
    call = f"SELECT workflow_restart_v1('w', {token}, NULL, NULL, '1', '1', '')"
    assert MANY < rows_read_by(operator, call) < 5 * MANY


@pytest.mark.slow
async def test_further_restarts_forget_all_old_ids_and_no_others(durable, operator):
    """DUR-RESTART-ONCE"""
    await restart(durable)
    add_ids(operator, "a recent ", 3 * MANY, WEEK - 1)
    add_ids(operator, "~~~ old ", 3 * MANY, WEEK + 1)
    for _ in range(7):
        await restart(durable)
    assert count_ids(operator, "a recent ") == count_ids(operator, "") == 3 * MANY


async def test_a_workflow_that_restarts_rarely_forgets_all_ids_too(durable, operator):
    await restart(durable)
    add_ids(operator, "a recent ", 2 * MANY, 1)
    add_ids(operator, "old ", 10, WEEK + 1)
    for _ in range(3):
        await restart(durable)
        operator.execute(NEW_HOUR)
    assert count_ids(operator, "old ") == 0


async def test_a_restart_after_many_messages_forgets_more_ids_than_it_adds(durable, operator):
    await durable.arrive("w", "input", 1)
    operator.execute(BACKLOG)
    add_ids(operator, "a stale ", 10 * MANY, WEEK + 1)
    holder = await durable.checkpointer.claim("w", HOUR, HOUR)
    await durable.checkpointer.restart(holder, 1, after=inbox_key(MANY))
    assert count_ids(operator, "a stale ") < 8 * MANY
    assert count_ids(operator, "early ") == MANY


async def restart_line(store, turn):
    await store.checkpointer.record(turn.holder, f"{ENTITY_TURN}1", None)
    await store.restart(turn, 1)


async def file_and_restart(store, turn):
    assert await store.file_and_restart(turn, 1, {}, {}, None)


async def begin_line_anew(store, turn):
    await store.checkpointer.record(turn.holder, f"{ENTITY_TURN}1", None)
    await store.finish(turn, None)
    await store.deliver_or_start(Start("w"), 1)


@pytest.mark.parametrize("end", [restart_line, file_and_restart, begin_line_anew])
async def test_an_entity_keeps_ids_for_a_day(durable, operator, end):
    """DUR-RESTART-ONCE"""
    await durable.arrive("w", "input", 1)
    (turn,) = await durable.begin(NOW, HOUR)
    add_ids(operator, "recent ", 5, 23)
    add_ids(operator, "old ", 5, 25)
    add_ids(operator, "of another ", 5, 25, workflow="w2")
    await end(durable, turn)
    assert [count_ids(operator, one) for one in ("recent ", "old ", "of another ")] == [5, 0, 5]


async def test_a_workflow_beside_an_entity_keeps_ids_for_a_week(durable, operator):
    """DUR-RESTART-ONCE"""
    await restart(durable)
    await durable.checkpointer.supply("w2", f"{ENTITY_TURN}1", None)
    add_ids(operator, "old ", 5, 25)
    await restart(durable)
    assert count_ids(operator, "old ") == 5


async def test_a_client_that_gives_no_life_still_starts(durable, operator):
    operator.execute(
        "SELECT workflow_deliver_or_start_v2("
        "'w', 'default', '1', NULL, '0', '0', NULL, true, '2', 'id', NULL, NULL)"
    )
    assert await durable.checkpointer.load("w") == {"input": 1, inbox_key(1): 2}


async def test_each_first_run_that_sql_enqueues_has_its_own_life(durable, operator):
    """STA-DELIVER"""
    lives = set()
    for _ in range(3):
        (job,) = operator.execute("SELECT durable_enqueue('index', '7')").fetchone()
        lives.add((await durable.checkpointer.load(job))["life:"])
        await durable.delete(job)
    assert len(lives) == 3
    assert max(lives) < 0


async def test_a_cancel_from_sql_covers_a_call_before_the_record_of_a_deadline(durable, operator):
    """RUN-SEND-LATE"""
    await send(durable, "w", "late", start=None)
    await durable.arrive("w", "cancel:", OVERDUE)
    operator.execute("SELECT durable_cancel('w', 'stop')")
    assert [mark.value for mark in cancel_marks(await durable.checkpointer.load("w"))] == ["stop"]


async def end_with(store, turn):
    await store.checkpointer.record(turn.holder, f"life:ending:{turn.holder.token}", True)


async def pause_and_cancel(store, turn):
    await store.pause(turn, turn.holder.at + HOUR)
    await store.scheduler.cancel(turn.holder.workflow)


async def prioritize(store, turn):
    await store.pause(turn, None)
    await store.prioritize(turn.holder.workflow, 5 * HOUR)


SCENES = {
    "running": lambda store, turn: store.renew(turn),
    "due": lambda store, turn: store.hand_back(turn, NOW),
    "waiting": lambda store, turn: store.pause(turn, None),
    "sleeping": lambda store, turn: store.pause(turn, turn.holder.at + 2 * HOUR),
    "retrying": lambda store, turn: store.fail(turn, "why", 2 * HOUR),
    "failed": lambda store, turn: store.fail(turn, "why", None),
    "finished": lambda store, turn: store.finish(turn, 1),
    "restarted": lambda store, turn: store.restart(turn, 1, after="inbox:" + "1".zfill(20)),
    "deleted": lambda store, turn: store.delete(turn.holder.workflow),
    "ending": end_with,
    "without its wakeup": pause_and_cancel,
    "with a priority": prioritize,
}


@pytest.mark.slow
async def test_the_quick_path_stores_what_the_first_version_does(durable, operator, monkeypatch):
    """STA-DELIVER: a repeat, a new message, and one without an id, from another queue."""

    async def send_all(workflow):
        seen = []
        for once in ("old", "new", "new", None):
            try:
                seen.append(await durable.deliver_or_start(Start(workflow), once, once=once))
            except NotAsked as refused:
                seen.append(refused.state)
            stored = operator.execute(STORED, (workflow,)).fetchone()
            seen.append([ENDING.sub("", part or "") for part in stored])
        return seen

    for number, (scene, prepare) in enumerate(SCENES.items()):
        home = durable.in_queue(f"home-{number}")
        for workflow in (f"quick/{number}", f"first/{number}"):
            await home.deliver_or_start(Start(workflow), "read", once="old")
        one, other = await home.begin(NOW, HOUR, limit=2)
        await prepare(home, one)
        await prepare(home, other)

        quick = await send_all(f"quick/{number}")
        with monkeypatch.context() as patch:
            patch.setattr(_sql, "SHARED_DELIVER_OR_START", _sql.DELIVER_OR_START)
            assert quick == await send_all(f"first/{number}"), scene


async def test_concurrent_messages_share_a_commit(durable, operator):
    await asyncio.gather(*(durable.deliver_or_start(Start(f"w/{n % 3}"), n) for n in range(30)))
    commits = "SELECT count(DISTINCT xmin::text) FROM workflow_checkpoint"
    assert operator.execute(commits).fetchone() == (1,)
    assert list((await durable.checkpointer.load("w/1")).values())[2:] == [*range(1, 30, 3)]
