"""The SQL of the page "Postgres", as it stands there."""

import re
from datetime import datetime, timedelta
from decimal import Decimal

import psycopg
import pytest

import durable_core
from durable_core import Finished
from durable_flow import workflow
from durable_flow.blocking import BlockingClient
from durable_flow.runtime import Run, Worker
from examples.tests.pages import GUIDE

pytestmark = pytest.mark.slow  # it migrates a database of its own

BLOCKS = re.findall(r"```sql\n(.*?)```", (GUIDE / "postgres.md").read_text(), re.DOTALL)
ROW = (
    Decimal("12345678901234567.89"),
    datetime(2030, 1, 1, 9),
    timedelta(days=1, hours=2),
    b"\0\xff",
)


async def test_the_trigger_starts_a_workflow_that_reads_each_column_exactly(postgres_database):
    (block,) = [block for block in BLOCKS if "CREATE TRIGGER start_order" in block]
    trigger, _, calls = block.partition("\n\n")
    seen = []

    with psycopg.connect(postgres_database, autocommit=True) as shop:

        async def read(order_id: int) -> None:
            columns = "SELECT price, placed, term, receipt FROM orders WHERE id = %s"
            seen.append(shop.execute(columns, (order_id,)).fetchone())

        @workflow
        async def order(run: Run, order_id: int) -> int:
            await run.step("read", read, order_id)
            return order_id

        async with durable_core.open(postgres_database, schema="workflows") as store:
            shop.execute(
                "CREATE TABLE orders (id bigint PRIMARY KEY, "
                "price numeric, placed timestamp, term interval, receipt bytea)"
            )
            shop.execute(trigger.encode())
            largest = 2**63 - 1
            shop.execute("INSERT INTO orders VALUES (%s, %s, %s, %s, %s)", (largest, *ROW))
            shop.execute(calls.encode())
            await Worker(store).settle(order)
            assert await store.result(f"order/{largest}") == Finished(largest)
        ended = shop.execute("SELECT state, reason FROM workflows.durable_status('order/42')")
        assert ended.fetchone() == ("cancelled", "withdrawn")
    assert seen == [ROW]


async def test_the_other_trigger_reindexes_a_row_after_each_burst_of_updates(postgres_database):
    (trigger,) = [block for block in BLOCKS if "CREATE TRIGGER reindex_product" in block]
    indexed = []

    with psycopg.connect(postgres_database, autocommit=True) as shop:

        @BlockingClient(postgres_database).job(name="reindex")
        async def reindex(product_id: int) -> None:
            name = "SELECT name FROM products WHERE id = %s"
            indexed.extend(shop.execute(name, (product_id,)).fetchone())

        async with durable_core.open(postgres_database, schema="workflows") as store:
            shop.execute("CREATE TABLE products (id bigint PRIMARY KEY, name text)")
            shop.execute(trigger.encode())
            shop.execute("INSERT INTO products VALUES (7, 'new')")
            for burst in [], ["a", "b"], ["c"]:
                for name in burst:
                    shop.execute("UPDATE products SET name = %s", (name,))
                await Worker(store).settle([reindex])
    assert indexed == ["new", "b", "c"]
