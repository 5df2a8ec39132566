"""`@job(limit=(a, b))`: each rate counts at each attempt, and a waiter keeps its position."""

import pytest
from hold_bench import HOUR, LOCK, MINUTE, SECOND, Shop

from durable_core import Finished, Retry
from durable_flow.blocking import BlockingClient
from durable_flow.jobs import current_job
from durable_flow.limit import Limit
from durable_flow.limit._declared import hold_until_end
from durable_flow.runtime import Run, cancel, start_many
from durable_flow.runtime.execution.replay_check import replay

RATE = Limit("tenant", per_minute=2)
API = Limit("api", per_minute=100)
HOURLY = Limit("stock", per_hour=1)


def declare(shop, limit, **options):
    async def export(tenant: str = "ann") -> None:
        await shop.do(current_job().id, "run")

    job = BlockingClient("memory://").job(export, name="export", limit=limit, **options)
    shop.functions["export"] = job.workflow


def ids(count):
    return [f"export/{number}" for number in range(count)]


async def counts_by_minute(shop, minutes):
    counts = []
    for _ in range(minutes):
        counts.append(sum(line.startswith("export") for line in shop.done))
        await shop.settle(MINUTE)
    return counts


@pytest.mark.parametrize(
    "limit",
    [
        (RATE, LOCK),
        (LOCK, RATE),
        (RATE, LOCK, API),
        (API, RATE, LOCK),
        (Limit("tenant", at_once=9, per_minute=2), LOCK),
        (RATE, Limit("tenant", per_minute=5), LOCK),
    ],
    ids=range(6),
)
async def test_jobs_that_have_waited_for_another_limit_keep_the_rate(shop, limit):
    """RUN-JOB-LIMITS"""
    declare(shop, limit)
    await shop.start("other/1", *ids(5))
    for _ in range(3):
        await shop.settle(MINUTE)
    await shop.go("other/1")
    assert await counts_by_minute(shop, 3) == [2, 4, 5]
    assert shop.done[1:] == [f"{name} run" for name in ids(5)]
    assert await shop.waiters() == []


async def test_a_store_without_wait_lists_keeps_it_too():
    """RUN-JOB-LIMITS"""
    shop = Shop(is_split=True)
    declare(shop, (RATE, LOCK))
    await shop.start("other/1", *ids(4))
    for _ in range(2):
        await shop.settle(MINUTE)
    await shop.go("other/1")
    for expected in 2, 4:
        for _ in range(5):  # waiters that poll get the slot one by one
            await shop.settle(SECOND)
        assert len(shop.done[1:]) == expected
        await shop.settle(2 * MINUTE)


async def test_a_retry_counts_towards_every_rate(shop):
    """RUN-JOB-LIMITS"""
    declare(shop, (Limit("tenant", per_hour=1), API), retry=Retry(attempts=2))
    shop.broken = {"run"}
    await shop.start("export/1")
    shop.broken.clear()
    await shop.settle(10 * MINUTE)
    assert shop.done == []
    await shop.settle(HOUR)
    assert shop.done == ["export/1 run"]


async def test_an_attempt_counts_once_under_one_name(shop):
    declare(shop, (Limit("api", per_minute=1), Limit("api", at_once=1, per_minute=3)))
    await shop.start(*ids(2))
    assert await counts_by_minute(shop, 2) == [1, 2]


@pytest.mark.parametrize("shared", [LOCK, Limit("api", per_hour=2)], ids=["slot", "rate"])
async def test_a_job_that_waits_for_its_rate_holds_up_no_other_tenant(shop, shared):
    declare(shop, lambda tenant: (Limit(tenant, per_hour=1), shared))
    await shop.start(*ids(4), value={"tenant": "ann"})
    await shop.start("export/bob", value={"tenant": "bob"})
    assert shop.done == ["export/0 run", "export/bob run"]


@pytest.mark.parametrize("tenant", ["ann", "a" * 900], ids=["short name", "longest name"])
async def test_a_backlog_reaches_a_later_limit_at_its_own_rate(shop, tenant):
    """RUN-JOB-LIMITS: so another tenant is not behind all of it."""
    declare(shop, lambda tenant: (Limit(tenant, per_minute=2), LOCK))
    await shop.start("other/1", *ids(5), value={"tenant": tenant})
    await shop.start("export/bob", value={"tenant": "bob"})
    (lock,) = [one for one in await shop.store.limits() if one.name.startswith(LOCK.name)]
    assert [waiter for waiter, _ in lock.waiters] == [*ids(2), "export/bob"]


async def test_jobs_that_wait_for_their_tenant_do_not_keep_a_shared_rate_idle(shop):
    declare(shop, lambda tenant: (Limit("api", per_second=2), Limit(tenant, per_minute=4)))
    await shop.start(*ids(12), value={"tenant": "ann"})
    await shop.start("export/bob", value={"tenant": "bob"})
    for _ in range(6):
        await shop.settle(SECOND)
    assert shop.done == [f"{name} run" for name in (*ids(4), "export/bob")]


@pytest.mark.parametrize("shared", [LOCK, Limit("api", per_second=1)], ids=["slot", "rate"])
async def test_a_backlog_under_two_limits_takes_a_few_passes_for_each_job(shop, shared):
    passes, count = [], 20
    declare(shop, lambda: passes.append(1) or (Limit("tenant", per_second=2), shared))
    await start_many(shop.store, dict.fromkeys(ids(count)))
    for _ in range(count + 1):
        await shop.settle(SECOND)
    assert len(shop.done) == count
    assert len(passes) <= 5 * count


async def test_a_cancelled_job_leaves_the_lists_of_all_its_limits(shop):
    """RUN-STEP-WITHDRAW"""
    declare(shop, (Limit("tenant", per_minute=1), LOCK))
    await shop.start("other/1", *ids(2))
    await shop.settle(MINUTE)
    await shop.go("other/1")
    await shop.start("other/2")
    await shop.settle(MINUTE)
    assert await shop.waiters() == ["export/1", "export/1"]
    await cancel(shop.store, "export/1")
    await shop.settle()
    assert await shop.waiters() == []


@pytest.mark.parametrize(
    ("own", "change"),
    [(LOCK, "second"), (LOCK, "first"), (LOCK, "back"), (HOURLY, "second"), (HOURLY, "first")],
    ids=["slot second", "slot first", "slot back", "rate second", "rate first"],
)
async def test_a_job_keeps_its_position_when_a_deploy_changes_its_other_limits(shop, own, change):
    """RUN-STEP-WITHDRAW-UNREACHED, RUN-HOLD-CHANGED"""

    @shop.add
    async def first(run: Run) -> None:
        async with run.hold("lock", own):
            await run.awaiting("go", bool)

    before, after = {
        "second": (own, (own, API)),
        "first": (own, (API, own)),
        "back": ((own, API), own),
    }[change]
    declare(shop, before)
    await shop.start("first/1", *ids(3))
    declare(shop, after)
    for name in reversed(ids(3)):
        await shop.store.scheduler.make_due(name)
        await shop.settle()
    assert await shop.waiters() == ids(3)
    await shop.go("first/1")
    assert shop.done == ([f"{name} run" for name in ids(3)] if own is LOCK else [])


async def test_jobs_that_await_admission_go_on_when_the_later_limit_is_removed(shop):
    declare(shop, (HOURLY, API))
    await shop.start(*ids(4))
    declare(shop, HOURLY)
    for count in 2, 3, 4:
        await shop.settle(HOUR)
        assert len(shop.done) == count
    assert await shop.waiters() == []


async def test_jobs_stored_with_a_hold_for_the_rate_go_on_at_either_limit(shop):
    """Its block for the rate has let two of them through."""

    async def as_before(run: Run) -> None:
        await hold_until_end(run, [RATE])
        await shop.step(run, "run", limit=LOCK)

    shop.functions["export"] = as_before
    await shop.start("other/1", *ids(4))
    declare(shop, (RATE, LOCK))
    await shop.go("other/1")
    assert await counts_by_minute(shop, 3) == [0, 2, 4]
    for name in ids(4):
        assert await shop.result(name) == Finished(None)
        assert (await replay(shop.store, name, shop.functions["export"])).unread == ()
