"""An operator follows the steps of "Reliability" after a restore, and after a lossy failover."""

import asyncio
import re
import subprocess
import sys
from contextlib import nullcontext
from datetime import timedelta
from pathlib import Path

import psycopg
import pytest
from polling import until

from durable_conformance import servers
from durable_conformance.proxy import Proxy
from durable_flow import Finished, OtherInput, Run, serve, workflow
from durable_flow.runtime import result
from examples.tests.backups import postgres_database
from examples.tests.pages import GUIDE

pytestmark = pytest.mark.slow

PAGE = GUIDE.parent / "reference" / "reliability.md"
WAIT = timedelta(seconds=90)

bank: dict[str, str] = {}


async def charge(item: str, key: str) -> None:
    bank.setdefault(key, item)


@workflow
async def payment(run: Run, item: str) -> None:
    await run.step("charge", charge, item, run.idempotency_key("charge"))


@workflow
async def order(run: Run, item: str) -> str:
    await run.awaiting("confirmed", bool)
    await run.child("pay", payment, run.idempotency_key("pay"), item)
    return "paid"


@pytest.fixture(autouse=True)
def _empty_bank():
    bank.clear()


async def command(url, *words):
    program = [sys.executable, Path(sys.executable).with_name("durable"), *words, "--store", url]
    done = await asyncio.to_thread(subprocess.run, program, capture_output=True, text=True)
    assert done.returncode == 0 or words == ("doctor",), done.stderr
    return " ".join(done.stdout.split())


async def free_parents(url):
    """Is step 6. Returns the parents that `durable doctor` has named."""
    step = re.search(r"^6\. .*", PAGE.read_text(), re.MULTILINE)[0]
    assert all(f"`{one}`" in step for one in ("durable doctor", "durable wake ID"))
    report = await command(url, "doctor")
    assert "its schema is compatible" in report
    options = [one for one in re.findall(r"`(--[\w-]+)`", step) if one in report]
    parents = re.findall(r"for a child [^:]*: (order/\d+)", report)
    for parent in parents:
        await command(url, "wake", parent, *options)
    return parents


def sql(url, statement):
    with psycopg.connect(url) as connection:
        cursor = connection.execute(statement)
        return cursor.fetchone()[0] if cursor.description else None


async def place(store, number, item):
    await order.start(store, number, item)
    await order.signal(store, number, "confirmed", True, once=f"confirmed {number}")


@pytest.mark.parametrize(
    ("skipped", "charged"),
    [
        (None, ["kept", "lost", "new"]),
        (2, ["kept", "lost"]),
        (3, ["cancelled", "kept", "lost", "new"]),
    ],
    ids=["all steps", "without step 2", "without step 3"],
)
async def test_after_a_restore_each_order_is_charged_once(shared_postgres, skipped, charged):
    workflows = [order, payment]
    with postgres_database(shared_postgres) as shop:

        def next_number():
            return sql(shop.url, "SELECT nextval('order_number')")

        sql(shop.url, "CREATE SEQUENCE order_number")
        async with shop.running(workflows) as (store, _):
            await place(store, next_number(), "kept")
            await place(store, next_number(), "cancelled")
        shop.back_up()
        lost = next_number()

        async def requests_since_backup(store):
            await order.cancel(store, 2)
            await place(store, lost, "lost")

        async with shop.running(workflows) as (store, work):
            await requests_since_backup(store)
            await work()
        assert sorted(bank.values()) == ["kept", "lost"]

        shop.restore()  # step 1
        if skipped != 2:
            sql(shop.url, f"SELECT setval('order_number', {lost})")
        async with shop.running(workflows) as (store, work):
            if skipped != 3:
                await requests_since_backup(store)
            await work()  # step 5
            with pytest.raises(OtherInput) if skipped == 2 else nullcontext():
                await place(store, next_number(), "new")
            await work()
        assert await free_parents(shop.url) == []
    assert sorted(bank.values()) == charged


async def test_after_a_failover_a_parent_gets_its_child_and_a_lost_order_runs(monkeypatch):
    with servers.redis_replica() as pair, Proxy(pair.primary.url) as address:

        def fall_behind():
            pair.wait_until_in_sync()
            pair.link.refuse()
            pair.link.cut()

        def fail_over():
            pair.primary.kill()
            pair.promote()
            address.forward(pair.replica.url)

        async with serve(address.url, order, payment) as store:
            supply, record = store.checkpointer.supply, store.checkpointer.record
            faults = [fall_behind, fail_over]

            async def lose_the_childs_start(workflow, *others):
                if workflow.startswith("payment/") and fall_behind in faults:
                    await asyncio.to_thread(faults.pop(0))
                    await place(store, 2, "lost")
                    assert await order.result(store, 2, wait=WAIT) == Finished("paid")
                return await supply(workflow, *others)

            async def keep_the_parents_record(holder, key, *others, **options):
                if (holder.workflow, key) == ("order/1", "child:pay") and fail_over in faults:
                    # or the child might report to the new primary
                    assert await result(store, others[0], wait=WAIT) == Finished(None)
                    await asyncio.to_thread(faults.pop(0))
                return await record(holder, key, *others, **options)

            monkeypatch.setattr(store.checkpointer, "supply", lose_the_childs_start)
            monkeypatch.setattr(store.checkpointer, "record", keep_the_parents_record)
            await place(store, 1, "kept")
            await until(lambda: not faults)
            assert await order.result(store, 1, wait=WAIT) == Finished("paid")
            assert await order.status(store, 2) is None

            await place(store, 2, "lost")  # step 3
            assert await free_parents(address.url) == []  # on one server, none is stuck
            assert await order.result(store, 2, wait=WAIT) == Finished("paid")
    assert sorted(bank.values()) == ["kept", "lost"]
