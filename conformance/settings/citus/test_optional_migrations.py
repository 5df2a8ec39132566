"""On Citus only the schema command applies an optional migration."""

import re

import psycopg
import pytest

from durable_flow.runtime import start, start_many, status
from durable_postgres import _migrations, _schema

pytestmark = pytest.mark.slow


async def missing_migrations(store):
    findings = " ".join(text for _, text in await store.diagnose())
    return re.findall(r"migration (\d+) is missing", findings)


async def test_a_store_opens_beside_a_report_and_is_migrated_by_the_command(empty, monkeypatch):
    required = _migrations.migrations()[: _migrations.expected_version()]
    files = _migrations.DISTRIBUTED[: _migrations.DISTRIBUTED.index("shared_starts")]
    with monkeypatch.context() as older:
        older.setattr(_migrations, "migrations", lambda: required)
        older.setattr(_schema, "DISTRIBUTED", files)
        empty.query(_schema.printed(empty.schema, layout="citus"))

    with psycopg.connect(empty.cluster.url) as report:
        report.execute(f"SELECT count(*) FROM {empty.schema}.workflow_overview")
        async with empty.open() as store:
            await start_many(store, {"order/1": 1, "order/2": 2})
    async with empty.open() as store:
        assert await missing_migrations(store) == ["14", "15", "17", "19", "20"]

    empty.query(_schema.printed(empty.schema, layout="citus"))
    async with empty.open() as store:
        assert not await missing_migrations(store)
        await start_many(store, {"order/2": 2, "order/3": 3})
        await store.checkpointer.supply("order/4", "input", 4)
        await start(store, "order/4", 4)
        assert (await status(store, "order/4")).state == "due"
