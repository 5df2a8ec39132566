"""The views for operators beside a backlog: exact, without a lookup for each workflow."""

import asyncio
import sys
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from itertools import product
from typing import get_args

import psycopg
import pytest

from durable_core.backend.names import Tally
from durable_core.contract import State
from durable_postgres import _catalog, _sql

pytestmark = pytest.mark.usefixtures("lists_wait_for_analysis")

LATER = datetime.now(UTC) + timedelta(days=1)
# One workflow for each combination of two wakeups, a claim, an outcome and an earlier wait.
COMBINATIONS = """
CREATE TEMPORARY TABLE kinds AS SELECT 'w/' || row_number() OVER () AS id, *
FROM unnest('{none, due, asleep, failed, taken, lapsed}'::text[]) AS a,
    unnest('{none, due, asleep, failed}'::text[]) AS b,
    unnest('{none, held, expired, failing}'::text[]) AS claim,
    unnest('{input, outcome:}'::text[]) AS key, unnest('{t, f}'::boolean[]) AS has_waited;
INSERT INTO workflow_checkpoint (workflow, key, value, position, at)
SELECT id, key, '1', 1, now() FROM kinds;
INSERT INTO workflow_waiting SELECT id FROM kinds WHERE has_waited AND key = 'input';
INSERT INTO workflow_claim (workflow, token, held, until, alive, seen, wanted, moved, reason)
SELECT id, 1, claim <> 'failing', now() + CASE claim WHEN 'held' THEN interval '1h' ELSE '-1h' END,
    '1h', now(), false, now(), CASE claim WHEN 'failing' THEN 'why' END
FROM kinds WHERE claim <> 'none';
INSERT INTO workflow_queue (workflow, queue, due, attempt, lapses, newer, reason, look, seen, lease)
SELECT id, queue, at, 1, 0, false, CASE kind WHEN 'failed' THEN 'why' END,
    CASE WHEN is_taken THEN at END, CASE WHEN is_taken THEN at - interval '1h' END, '1h'
FROM kinds, LATERAL (VALUES ('a', a), ('b', b)) AS wakeups (queue, kind), LATERAL (
    SELECT now() + CASE WHEN kind IN ('asleep', 'taken') THEN interval '1h'
        ELSE -length(id) * interval '1h' END AS at, kind IN ('taken', 'lapsed') AS is_taken
) AS times WHERE kind <> 'none'
"""
BACKLOG = """
INSERT INTO workflow_queue (workflow, queue, due, attempt, lapses, newer)
SELECT 'bulk/' || n, 'bulk', now() + interval '{due}' - n * interval '1 ms', 1, 0, false
FROM generate_series(1, 6000) AS n;
INSERT INTO workflow_checkpoint (workflow, key, value, position, at)
SELECT CASE WHEN n > 6000 THEN 'over/' ELSE 'bulk/' END || n,
    CASE WHEN n > 6000 THEN 'outcome:' ELSE 'input' END, '1', 1, now()
FROM generate_series(1, 9000) AS n
"""
WAKEUPS = """
INSERT INTO workflow_queue (workflow, queue, due, attempt, lapses, newer)
SELECT id, %s, now() - interval '1 s', 1, 0, false FROM unnest(%s::text[]) AS id
"""
WAITING = (
    "SELECT count(*) FROM pg_locks WHERE relation = 'workflow_claim'::regclass AND NOT granted"
)


def add_backlog(operator, due="-1 minute"):
    operator.execute(BACKLOG.format(due=due))
    operator.execute("VACUUM ANALYZE workflow_queue, workflow_checkpoint, workflow_claim")


@pytest.mark.slow
@pytest.mark.parametrize("due", ["-1 minute", "1 day"], ids=["beside due", "beside sleeping"])
async def test_they_agree_with_the_overview(durable, operator, due):
    """[CAT-COUNTS] [CAT-DUE] [QUE-LIST] `queues` counts few and many in different ways."""
    operator.execute(COMBINATIONS)
    add_backlog(operator, due)
    overview = operator.execute("SELECT state, queue, due, workflow FROM workflow_overview")
    rows = overview.fetchall()
    counts = await durable.counts()
    assert counts == {state: sum(row[0] == state for row in rows) for state in counts}
    waiting = sorted((at, workflow, queue) for state, queue, at, workflow in rows if state == "due")
    queues = await durable.queues()
    assert sum(seen.due for seen in queues) == len(waiting)
    for seen in queues:
        times = [at for at, _, queue in waiting if queue == seen.queue]
        assert (seen.due, seen.oldest) == (len(times), times[0])
    running = sorted(workflow for state, _, _, workflow in rows if state == "running")
    for limit in (1, 7, 500):
        listed = await durable.workflows(state="running", after=running[0], limit=limit)
        assert [one.workflow for one in listed] == running[1 : limit + 1]
        listed = await durable.due(LATER, limit=limit)
        assert [one.workflow for one in listed] == [one[1] for one in waiting[:limit]]


def overview_of(operator):
    """Returns the id, name, queue, state and due time of each workflow with a wakeup."""
    return operator.execute(
        "SELECT workflow, split_part(workflow, '/', 1), queue, state, due FROM workflow_overview "
        'WHERE attempt IS NOT NULL ORDER BY workflow COLLATE "C"'
    ).fetchall()


@pytest.mark.slow
@pytest.mark.parametrize("case", ["few", "many", "as on Citus"])
async def test_the_views_by_name_agree_with_the_overview(durable, operator, monkeypatch, case):
    """[CAT-NAMES] [CAT-NAMED] With many, the backlog lies before the other ids."""
    operator.execute(COMBINATIONS)
    if case == "many":
        add_backlog(operator)
    elif case == "as on Citus":
        monkeypatch.setattr(_sql, "NAMES", _sql.ON_CITUS[_sql.NAMES])
        monkeypatch.setattr(_sql, "NAMED", _sql.ON_CITUS[_sql.NAMED])
    rows, tally = overview_of(operator), Tally()
    for _, name, queue, state, due in rows:
        tally.add(name, queue, state, 1, due)
    assert await durable.counts_by_name() == tally.rows()
    for queue, state in product((None, "b"), (None, "running", "retrying", "sleeping", "failed")):
        ids = [row[0] for row in rows if queue in (None, row[2]) and state in (None, row[3])]
        listed = await durable.workflows_by_name(queue=queue, state=state, limit=7)
        assert [one.workflow for one in listed] == ids[:7]
        listed = await durable.workflows_by_name(queue=queue, state=state, after="w/8", limit=999)
        assert [one.workflow for one in listed] == [one for one in ids if one > "w/8"]


@pytest.mark.slow
async def test_the_names_of_a_large_store_are_marked_as_estimates(durable, operator, monkeypatch):
    add_backlog(operator)
    (exact,) = await durable.counts_by_name()
    monkeypatch.setattr(_catalog, "_FEW_WORKFLOWS", 5_000)
    assert not exact.is_estimate
    assert await durable.counts_by_name() == [replace(exact, is_estimate=True)]


@pytest.mark.slow
async def test_a_sample_of_the_names_misses_nothing_rare(durable, operator, monkeypatch):
    """[CAT-NAMES] The backlog is older than the other wakeups. They share its name or its queue."""
    for workflow in ("bulk/failed", "bulk/retrying", "bulk/running"):
        await durable.arrive(workflow, "input", 1)
    hour = timedelta(hours=1)
    failed, retrying, _ = await durable.begin(hour, hour, limit=3)
    await durable.fail(failed, "why", None)
    await durable.fail(retrying, "why", hour)
    operator.execute("UPDATE workflow_queue SET queue = 'bulk'")
    rare = ["bulk", "bulk.a/1", "bulk0", "bulk0/1", "bulk0/2", "/1", "é/1"]
    operator.execute(WAKEUPS, ("bulk", rare))
    operator.execute(WAKEUPS, ("mistyped", ["bulk/mistyped"]))
    add_backlog(operator)
    exact = await durable.counts_by_name()
    monkeypatch.setattr(_catalog, "_FEW_WORKFLOWS", 1_000)
    estimated = await durable.counts_by_name()
    assert all(row.is_estimate for row in estimated)
    for row, wanted in zip(estimated, exact, strict=True):
        assert replace(row, due=wanted.due, is_estimate=False) == wanted
        assert row.due == pytest.approx(wanted.due, rel=0.2)
    sampled = [
        row.name for row, wanted in zip(estimated, exact, strict=True) if row.due != wanted.due
    ]
    assert sampled in ([], ["bulk"])


@pytest.mark.slow
async def test_very_many_names_are_counted_without_a_sample(durable, operator, monkeypatch):
    operator.execute(WAKEUPS, ("bulk", [f"name{number}/1" for number in range(600)]))
    add_backlog(operator)
    exact = await durable.counts_by_name()
    monkeypatch.setattr(_catalog, "_FEW_WORKFLOWS", 2_000)
    assert await durable.counts_by_name() == [replace(row, is_estimate=True) for row in exact]


async def test_the_ends_of_each_minute_are_exact(durable, operator, monkeypatch):
    """[CAT-ENDED] With ends at the edges of minutes, empty minutes, and a start within one."""
    operator.execute(COMBINATIONS)
    began = datetime.now(UTC).replace(second=0, microsecond=0) - timedelta(hours=3)
    operator.execute(
        "UPDATE workflow_checkpoint SET at = %s + substr(workflow, 3)::integer "
        "* CASE WHEN length(workflow) < 5 THEN interval '5 s' ELSE interval '150 s' END",
        (began,),
    )
    starts = [datetime.min.replace(tzinfo=UTC), began + timedelta(seconds=90), LATER]
    counted = [await durable.ended(since) for since in starts]
    assert any(minute.finished > 1 for minute in counted[1])
    assert any(minute.failed for minute in counted[0])
    monkeypatch.setattr(_sql, "ENDED", _sql.ON_CITUS[_sql.ENDED])  # it groups the ends one by one
    assert counted == [await durable.ended(since) for since in starts]


@pytest.mark.slow
async def test_a_text_is_found_behind_many_ids_that_lack_it(durable, operator):
    """[TAG-CONTAINS] In each state."""
    operator.execute(COMBINATIONS)
    add_backlog(operator)
    overview = 'SELECT workflow, state FROM workflow_overview ORDER BY workflow COLLATE "C"'
    rows = operator.execute(overview).fetchall()
    searches = [(state, "w/1", 50) for state in (None, *get_args(State))]
    for state, part, limit in [*searches, (None, "/9", 2_000), ("running", "/", 5), (None, "%", 5)]:
        ids = [workflow for workflow, its in rows if part in workflow and state in (None, its)]
        listed = await durable.workflows(state=state, contains=part, limit=limit)
        assert [one.workflow for one in listed] == ids[:limit], (state, part)


@pytest.mark.slow
def test_a_backlog_costs_far_less_than_a_page_a_workflow(durable, operator):
    add_backlog(operator)
    for statement, params in (
        (_sql.QUEUES, ()),
        (_sql.COUNTS, ()),
        (_sql.DUE, (LATER, 10)),
        (_sql.ESTIMATED_QUEUES, ()),
        (_sql.ESTIMATED_COUNTS, (0,)),
        (_sql.NAMES, (0,)),
        (_sql.NAMES, (10**6,)),
    ):
        explain = "EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) " + statement.replace("{schema}", "")
        for _ in range(2):  # the first time the server also reads its own catalog
            (([explained],),) = operator.execute(explain, params)
        plan = explained["Plan"]
        assert plan["Shared Hit Blocks"] + plan["Shared Read Blocks"] < 1_000, (statement, params)


@pytest.mark.slow
async def test_only_a_large_store_is_estimated(durable, operator, monkeypatch):
    monkeypatch.setattr(_catalog, "_FEW_WORKFLOWS", 5_000)
    await durable.arrive("failed", "input", 1)
    await durable.arrive("retrying", "input", 1)
    await durable.arrive("waiting", "input", 1)
    await durable.arrive("running", "input", 1)
    hour = timedelta(hours=1)
    failed, retrying, waiting, _ = await durable.begin(hour, hour, limit=4)
    await durable.fail(failed, "why", None)
    await durable.fail(retrying, "why", hour)
    await durable.pause(waiting, None)
    assert (await durable.estimate_counts(), await durable.estimate_queues()) == (None, None)
    add_backlog(operator)
    assert await durable.estimate_counts() == await durable.counts()
    assert await durable.estimate_queues() == await durable.queues()


@pytest.mark.slow
async def test_recent_is_exact_although_it_samples(durable, operator):
    """[CAT-RECENT]"""
    add_backlog(operator)
    operator.execute(
        "INSERT INTO workflow_claim (workflow, token, held, until, alive, seen, wanted, moved, "
        "trace) SELECT workflow, 1, false, due, '1h', due, false, date_trunc('second', due), "
        "repeat('x', 500) FROM workflow_queue"
    )
    latest = operator.execute(
        "SELECT moved, workflow FROM workflow_claim ORDER BY 1 DESC, 2 DESC"
    ).fetchall()
    for first in (0, 1_500, 5_997):
        listed = await durable.recent(before=latest[first], limit=5)
        assert [(one.moved, one.workflow) for one in listed] == latest[first + 1 : first + 6]


async def until_waiting(operator, sessions):
    async with asyncio.timeout(20):
        while operator.execute(WAITING).fetchone() != (sessions,):  # noqa: ASYNC110
            await asyncio.sleep(0.01)


@pytest.fixture
def locked(durable, url):
    """Every view waits."""
    with psycopg.connect(url) as session:
        session.execute("LOCK TABLE workflow_claim")
        yield session


@pytest.mark.slow
async def test_a_view_ends_on_the_server_when_its_caller_is_cancelled(
    durable, operator, locked, monkeypatch, caplog
):
    monkeypatch.setattr(_catalog, "READING", 600.0)
    counting = asyncio.create_task(durable.workers())
    await until_waiting(operator, 1)
    counting.cancel()
    await until_waiting(operator, 0)
    locked.rollback()
    assert await durable.workers() == []
    assert caplog.text == ""


async def test_a_view_ends_on_the_server_when_the_client_gives_up(
    durable, operator, locked, monkeypatch
):
    monkeypatch.setattr(_catalog, "READING", 0.3)
    with pytest.raises(psycopg.OperationalError):
        await durable.counts()
    await until_waiting(operator, 0)


async def test_an_announcement_waits_for_no_other_worker(durable, operator, url):
    """[CAT-ANNOUNCE] After a long outage, each worker renews a profile that the others delete."""
    for worker in ("other", "dead"):
        await durable.announce(worker, 1, None, timedelta(minutes=1))
    operator.execute("UPDATE workflow_roster SET at = at - interval '1 hour'")
    with psycopg.connect(url) as other:
        other.execute("UPDATE workflow_roster SET at = now() WHERE worker = 'other'")
        async with asyncio.timeout(30):
            await durable.announce("this", 1, None, timedelta(minutes=1))
    stored = operator.execute("SELECT worker FROM workflow_roster ORDER BY 1").fetchall()
    assert stored == [("other",), ("this",)]


async def test_a_page_may_be_as_large_as_any_integer(durable):
    await durable.arrive("w/1", "input", 1)
    assert len(await durable.workflows_by_name(limit=sys.maxsize)) == 1
    assert len(await durable.workflows(state="due", limit=sys.maxsize)) == 1


@pytest.mark.slow
@pytest.mark.parametrize(("due", "state"), [("-1 minute", "sleeping"), ("1 day", "due")])
def test_a_state_that_no_wakeup_has_needs_no_scan(durable, operator, due, state):
    """[CAT-NAMED] The server counts the scans of the current transaction."""
    add_backlog(operator, due)
    scans = "SELECT pg_stat_get_xact_numscans('workflow_queue'::regclass)"
    page = "SELECT workflow_named_page_v1(false, '', NULL, %s, '', '', 'z', 100)"
    with operator.transaction():
        before = operator.execute(scans).fetchone()
        assert operator.execute(page, (state,)).fetchall() == []
        assert operator.execute(scans).fetchone() == before
