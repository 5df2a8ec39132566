"""Tables that were analyzed while they were empty, and then a burst: no plan reads them whole."""

import asyncio
import json
from datetime import UTC, datetime, timedelta

import pytest
from psycopg import AsyncConnection
from psycopg_pool import AsyncConnectionPool

from durable_core.contract import Slot, Start
from durable_postgres import PostgresDurable, _statistics

NOW = timedelta(0)
LONG = timedelta(hours=1)
EXPLAINED = (
    "-c session_preload_libraries=auto_explain -c auto_explain.log_min_duration=0 "
    "-c auto_explain.log_nested_statements=on -c auto_explain.log_analyze=on "
    "-c auto_explain.log_timing=off -c auto_explain.log_format=json "
    "-c auto_explain.log_level=notice"
)
EACH = 500  # workflows of each kind, waiters, and records of the long history
TABLES = "checkpoint", "claim", "queue", "waiting", "tag", "waiter"
ANALYZE = "ANALYZE " + ", ".join(f"workflow_{table}" for table in TABLES)
# The kinds are asleep, due, failed, held, over and waiting.
BURST = f"""
CREATE TEMPORARY VIEW ids AS SELECT kind, n, kind || '/' || n AS id, kind = 'h' AS held
FROM generate_series(1, {EACH}) AS n, unnest('{{a, d, f, h, o, w}}'::text[]) AS kind;
INSERT INTO workflow_checkpoint (workflow, key, value, position, at)
SELECT id, CASE kind WHEN 'o' THEN 'outcome:' ELSE 'input' END, '1', 1, now() FROM ids
UNION ALL SELECT 'long', 'step ' || n, '1', n, now() FROM generate_series(1, {EACH}) AS n;
INSERT INTO workflow_claim (workflow, token, held, until, alive, seen, wanted, moved, reason)
SELECT id, n, held, now() + '1h', '1h', now(), false, now(), CASE kind WHEN 'f' THEN 'why' END
FROM ids;
INSERT INTO workflow_queue (workflow, queue, due, attempt, lapses, newer, reason)
SELECT id, 'burst', CASE kind WHEN 'a' THEN now() + '1h' ELSE now() END, 1, 0, false,
    CASE kind WHEN 'f' THEN 'why' END
FROM ids WHERE kind < 'o';
INSERT INTO workflow_waiting SELECT id FROM ids WHERE kind = 'w';
INSERT INTO workflow_tag SELECT id, 'region', 'eu' FROM ids;
INSERT INTO workflow_waiter SELECT 'ocr', n, id, 'burst', now() FROM ids WHERE kind = 'a';
DROP VIEW ids
"""
ROWS = 6 * EACH


class Reads:
    """The rows that the plans of a store's sessions have read from its tables."""

    def __init__(self):
        self._plans = []

    def notice(self, diagnostic):
        _, is_plan, plan = diagnostic.message_primary.partition("plan:")
        if is_plan:
            self._plans.append(json.loads(plan))

    async def of(self, call):
        self._plans.clear()
        await call
        return sum(rows_read(plan["Plan"]) for plan in self._plans)


def rows_read(node):
    name = node.get("Relation Name", "")
    own = 0
    if name.startswith("workflow_") or node["Node Type"] in ("Materialize", "CTE Scan"):
        own = (node["Actual Rows"] + node.get("Rows Removed by Filter", 0)) * node["Actual Loops"]
    return own + sum(map(rows_read, node.get("Plans", ())))


def delete_all(operator):
    for table in TABLES:
        operator.execute(f"DELETE FROM workflow_{table}")


@pytest.fixture(params=["without pages", "with empty pages"])
async def emptied(request, durable, url, operator, lists_wait_for_analysis):
    """A store whose tables were analyzed while they were empty, and its `Reads`."""
    for table in TABLES:
        operator.execute(f"ALTER TABLE workflow_{table} SET (autovacuum_enabled = off)")
    if request.param == "with empty pages":
        operator.execute(BURST)
        delete_all(operator)
    operator.execute(
        "VACUUM (ANALYZE, TRUNCATE false) " + ", ".join(f"workflow_{t}" for t in TABLES)
    )
    reads = Reads()

    class Explaining(AsyncConnection):
        def __init__(self, *arguments, **options):
            super().__init__(*arguments, **options)
            self.add_notice_handler(reads.notice)

    options = {"autocommit": True, "options": EXPLAINED, "prepare_threshold": 0}
    pool = AsyncConnectionPool(
        url, connection_class=Explaining, min_size=1, max_size=1, open=False, kwargs=options
    )
    async with pool, PostgresDurable.on(pool, lease=LONG) as store:
        yield store, reads


@pytest.mark.slow
async def test_a_wait_list_is_not_read_whole(emptied, operator):
    """[LIM-ORDER] [LIM-WAKE] [LIM-WITHDRAW] Not even before the next analysis."""
    store, reads = emptied
    slots = [Slot("ocr", "s", 1)]

    async def use_list(first, second):
        await store.acquire(first.holder, slots, LONG)
        await store.acquire(second.holder, slots, LONG)
        await store.vacate(first.holder, slots, LONG)
        await store.withdraw("a/1", "ocr")
        await store.withdraw(second.holder.workflow, "ocr")

    await store.start_many([Start("first"), Start("second")])
    turns = await store.begin(NOW, LONG, limit=2)
    await use_list(*turns)
    operator.execute(BURST)
    assert await reads.of(use_list(*turns)) < EACH / 5


@pytest.mark.slow
async def test_the_catalog_reads_each_row_a_few_times(emptied, operator):
    """[CAT-COUNTS] [CAT-LIST] [QUE-LIST] The first call after the burst is planned for it."""
    store, reads = emptied
    now = datetime.now(UTC)
    calls = {
        "counts": store.counts,
        "queues": store.queues,
        "workers": store.workers,
        "recent": lambda: store.recent(limit=3),
        "due": lambda: store.due(now + LONG, limit=3),
        "ended": lambda: store.ended(now - LONG),
        "failed": lambda: store.workflows(state="failed", limit=3),
        "tagged": lambda: store.workflows(tags={"region": "eu"}, limit=3),
        "queue": lambda: store.queue_workflows(limit=3),
        "names": store.counts_by_name,
        "named": lambda: store.workflows_by_name(state="retrying", limit=3),
        "containing": lambda: store.workflows(contains="nowhere"),
    }
    for name, call in calls.items():
        await call()
        operator.execute(BURST)
        assert await reads.of(call()) < 15 * ROWS, name
        delete_all(operator)
        operator.execute(ANALYZE)

    # Analyzed while no workflow was held, had failed or had finished.
    operator.execute(BURST)
    operator.execute("UPDATE workflow_claim SET held = false, reason = NULL")
    operator.execute("UPDATE workflow_queue SET reason = NULL, due = now() + '1h'")
    operator.execute("UPDATE workflow_checkpoint SET key = 'input' WHERE key = 'outcome:'")
    operator.execute(ANALYZE)
    delete_all(operator)
    operator.execute(BURST)
    over = [name for name, call in calls.items() if await reads.of(call()) >= 15 * ROWS]
    assert over == []


@pytest.mark.slow
async def test_a_store_that_works_has_its_tables_analyzed(emptied, operator, monkeypatch):
    """The plans that its sessions keep then find a record, a tag and a status by their keys."""
    store, reads = emptied

    async def effect(_):
        return 1

    async def use(workflow):
        await store.deliver(workflow, "message")
        (turn,) = await store.begin(NOW, LONG)
        await store.checkpointer.transact(turn.holder, "effect", effect)
        await store.tag(turn.holder, {"stage": "last"})
        await store.tags_of(workflow)
        await store.workflows(prefix=workflow, limit=1)
        await store.pause(turn, None)

    await use("short")
    operator.execute(BURST)
    monkeypatch.setattr(_statistics, "_ROWS", 1)
    await store.scheduler.now()
    monkeypatch.setattr(_statistics, "_ROWS", 10**9)
    await asyncio.wait_for(store.checkpointer.connections.statistics._checking, 60)
    assert await reads.of(use("long")) < EACH
