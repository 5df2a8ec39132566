"""`@workflow(limit=)`, `@job(limit=(a, b))`, and rates for a second and an hour."""

import asyncio

import pytest
from hold_bench import HOUR, LOCK, MINUTE, SECOND, Shop

from durable_core import Cancelled, Finished, Retry
from durable_core.errors import Misconfigured
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.limit import Limit
from durable_flow.runtime import Again, Run, Worker, cancel, send, signal, start
from durable_flow.runtime.execution.replay_check import replay
from durable_flow.runtime.run.caching import WorkflowCache


def by_customer(customer: str) -> Limit | None:
    return Limit(f"customer {customer}", at_once=1) if customer else None


@pytest.mark.parametrize("is_plain", [False, True], ids=["async", "def"])
async def test_the_workflows_of_one_key_run_one_after_the_other(shop, is_plain):
    """RUN-HOLD-WHOLE"""

    async def in_loop(run: Run, customer: str) -> None:
        await run.awaiting("go", bool)

    def in_thread(run: BlockingRun, customer: str) -> None:
        run.awaiting("go", bool)

    shop.add(workflow(name="order", limit=by_customer)(in_thread if is_plain else in_loop))
    for number, customer in enumerate(["ann", "ann", "bob", "", ""]):
        await shop.start(f"order/{number}", value=customer)
    assert (await shop.holders(), await shop.waiters()) == (["order/0", "order/2"], ["order/1"])
    await shop.go("order/0")
    assert await shop.holders() == ["order/1", "order/2"]


async def test_a_workflow_with_a_limit_stays_in_the_cache(shop):
    passes = []

    @workflow(limit=LOCK)
    async def order(run: Run) -> None:
        passes.append(run.workflow)
        for number in range(3):
            await run.awaiting(f"go {number}", bool)
            await shop.step(run, f"write {number}")

    async def until(steps: int) -> None:
        while len(shop.done) < steps:  # noqa: ASYNC110
            await asyncio.sleep(0.005)

    worker = Worker(shop.store, cache=WorkflowCache(min_records=0))
    async with asyncio.timeout(60), asyncio.TaskGroup() as group:
        group.create_task(worker.run([order]))
        for name in "order/1", "order/2":
            await start(shop.store, name)
            while name not in await shop.holders() + await shop.waiters():  # noqa: ASYNC110
                await asyncio.sleep(0.005)
        for steps, (key, number) in enumerate((k, n) for k in (1, 2) for n in range(3)):
            await signal(shop.store, f"order/{key}", f"go {number}", True)
            await until(steps + 1)
        worker.drain()
    assert shop.done == [f"order/{key} write {number}" for key in (1, 2) for number in range(3)]
    assert passes == ["order/1", "order/2"]


@pytest.mark.parametrize("is_cancelled", [False, True], ids=["goes on", "cancelled"])
async def test_a_running_workflow_takes_an_added_limit_at_its_next_call(shop, is_cancelled):
    """RUN-HOLD-WHOLE: and keeps its cleanup."""

    async def order(run: Run) -> None:
        await shop.step(run, "read")
        try:
            await run.awaiting("go", bool)
        finally:
            await shop.step(run, "write")

    shop.add(workflow(order))
    await shop.start("order/1", "other/1")
    limited = shop.add(workflow(limit=LOCK)(order))
    assert (await replay(shop.store, "order/1", limited)).unread == ()
    if is_cancelled:
        await cancel(shop.store, "order/1")
    await shop.go("order/1")
    assert await shop.waiters() == ["order/1"]
    await shop.go("other/1")
    assert shop.done == ["order/1 read", "other/1 in", "order/1 write"]
    assert await shop.store.limits() == []


async def test_an_iteration_that_is_cancelled_in_the_line_cleans_up(shop):
    """RUN-HOLD-WHOLE: earlier iterations may have left something to undo."""

    @shop.add
    @workflow(limit=LOCK)
    async def order(run: Run) -> Again[None]:
        try:
            await run.awaiting("go", bool)
        except Cancelled:
            await shop.step(run, "undo")
            raise
        return Again(None)

    await shop.start("order/1", "other/1")
    await shop.go("order/1")
    await cancel(shop.store, "order/1")
    await shop.go("other/1")
    assert shop.done == ["other/1 in", "order/1 undo"]
    assert (await shop.result("order/1")).cancelled


async def test_a_cleanup_that_has_begun_without_the_slot_goes_on(shop, monkeypatch):
    """RUN-HOLD-WHOLE: a stored first run of a message may have been taken for an iteration."""

    @shop.add
    @workflow(limit=LOCK)
    async def order(run: Run) -> None:
        try:
            await run.sleep("nap", HOUR)
        finally:
            await run.awaiting("go", bool)
            await shop.step(run, "undo")

    await send(shop.store, "order/1", "hello", start=None)
    await cancel(shop.store, "order/1")
    with monkeypatch.context() as older:
        older.setattr("durable_flow.limit._holds.has_begun_again", lambda _: True)
        await shop.settle()
    await shop.go("order/1")
    assert shop.done == ["order/1 undo"]
    assert (await shop.result("order/1")).cancelled


async def no_limit(_: str) -> None:
    pass


@pytest.mark.parametrize(
    ("limit", "message"),
    [
        (5, "write limit=Limit"),
        ("stock", "write limit=Limit"),
        ((LOCK, LOCK), "twice"),
        ((lambda _: None, LOCK), "one function that returns them all"),
        (no_limit, "is async"),
        (lambda: LOCK, "the input as its only argument"),
    ],
)
def test_a_wrong_limit_of_a_workflow_is_refused(limit, message):
    async def order(run: Run, customer: str) -> None:
        pass

    with pytest.raises(Misconfigured, match=message):
        workflow(limit=limit)(order)


async def test_a_wrong_result_of_the_limit_function_fails_the_workflow(shop):
    @shop.add
    @workflow(limit=lambda: "stock")
    async def order(run: Run) -> None:
        pass

    await shop.start("order/1")
    assert "workflow 'order/1' returned 'stock'" in (await shop.result("order/1")).reason


@pytest.mark.parametrize("several", [tuple, list])
def test_a_job_holds_all_limits_but_the_last_until_it_ends(bench, several):
    done, broken = [], {"ann 1"}

    @bench.declare(
        limit=lambda name: several([by_customer(name[:3]), LOCK]), retry=Retry(attempts=2)
    )
    def export(name: str) -> None:
        if name in broken:
            raise OSError
        done.append(name)

    for name in "ann 1", "ann 2", "bob 1":
        export.delay(name)
        bench.settle(export)
    assert done == ["bob 1"]
    broken.clear()
    bench.settle(export, after=MINUTE)
    assert done == ["bob 1", "ann 1", "ann 2"]
    assert asyncio.run(bench.store().limits()) == []


def test_a_job_with_several_limits_gives_its_result(either):
    @either.declare(limit=(by_customer("ann"), None, Limit("api", per_second=5)))
    def double(number: int) -> int:
        return 2 * number

    handle = double.delay(21)
    either.settle(double)
    assert handle.result() == Finished(42)


def test_wrong_limits_of_a_job_are_refused(bench):
    def export() -> None:
        pass

    with pytest.raises(TypeError, match="write limit=Limit"):
        bench.declare(export, limit=(LOCK, "api"))
    with pytest.raises(TypeError, match="one function that returns them all"):
        bench.declare(export, limit=(lambda: None, LOCK))
    with pytest.raises(Misconfigured, match="twice"):
        bench.declare(export, limit=(LOCK, LOCK))


@pytest.mark.parametrize("is_split", [False, True], ids=["in order", "polling"])
async def test_all_rates_of_a_limit_apply(is_split):
    """RUN-STEP-LIMIT"""
    shop = Shop(is_split=is_split)

    @shop.add
    async def call(run: Run) -> None:
        await shop.step(run, "call", limit=Limit("api", per_second=2, per_minute=3, per_hour=5))

    await shop.start(*(f"call/{number}" for number in range(6)))
    counts = [len(shop.done)]
    for pause in 2 * SECOND, 2 * MINUTE, 2 * MINUTE, HOUR:
        await shop.settle(pause)
        counts.append(len(shop.done))
    assert counts == [2, 3, 5, 5, 6]
    assert await shop.result("call/0") == Finished(None)


@pytest.mark.parametrize("is_split", [False, True], ids=["in order", "polling"])
async def test_a_daily_quota(is_split):
    """RUN-STEP-LIMIT"""
    shop = Shop(is_split=is_split)

    @shop.add
    async def call(run: Run) -> None:
        await shop.step(run, "call", limit=Limit("maps", per_day=2))

    await shop.start(*(f"call/{number}" for number in range(5)))
    counts = [len(shop.done)]
    for hours in 23, 2, 23, 2:
        await shop.settle(hours * HOUR)
        counts.append(len(shop.done))
    assert counts == [2, 2, 4, 4, 5]


async def test_waiters_for_a_daily_quota_ask_about_once_an_hour(shop):
    passes = []

    @shop.add
    async def call(run: Run) -> None:
        passes.append(run.workflow)
        await shop.step(run, "call", limit=Limit("maps", per_day=1))

    await shop.start("call/1", "call/2", "call/3")
    for _ in range(60):
        await shop.settle(5 * MINUTE)
    assert 5 <= passes.count("call/3") <= 12


@pytest.mark.parametrize("rate", ["per_second", "per_hour", "per_day"])
@pytest.mark.parametrize("most", [0, -1, 0.5])
def test_a_wrong_rate_is_refused(rate, most):
    with pytest.raises(ValueError, match=rate):
        Limit("api", **{rate: most})


async def test_a_limit_function_needs_no_signature(shop):
    @shop.add
    @workflow(limit={"ann": LOCK}.__getitem__)
    async def order(run: Run, customer: str) -> None:
        await run.awaiting("go", bool)

    await shop.start("order/1", value="ann")
    assert await shop.holders() == ["order/1"]


async def test_the_rates_of_a_workflow_may_share_a_name_with_its_concurrency_limit(shop):
    @shop.add
    @workflow(limit=(LOCK, Limit("stock", per_hour=1)))
    async def order(run: Run) -> None:
        await shop.step(run, "write")

    await shop.start("order/1", "order/2")
    assert shop.done == ["order/1 write"]
    await shop.settle(HOUR)
    assert shop.done == ["order/1 write", "order/2 write"]
