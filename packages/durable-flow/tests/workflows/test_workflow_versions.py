"""`@workflow(version=)`: a run keeps the version with which it began."""

import asyncio
import sys
from dataclasses import dataclass
from datetime import timedelta

import pytest

import durable_core
from durable_conformance.clock import ManualClock
from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere, replay, simulate, skip_time
from durable_core import Finished
from durable_core.contract import Listed, Wait
from durable_core.errors import Cancelled, GiveUp, Misconfigured
from durable_flow import Again, BlockingClient, BlockingRun, workflow
from durable_flow.runtime import Run, Worker, open, resume, serve
from durable_flow.runtime.history import OVERDUE_STEP, RUNNING_STEP
from durable_flow.runtime.history._versions import beginning_of
from durable_flow.runtime.history.reader import Reader
from durable_flow.schedule import schedule
from durable_flow.worker._targets import load_workflows

MINUTE = timedelta(minutes=1)
SERVERS = [pytest.param(kind, marks=pytest.mark.slow) for kind in ("postgres", "redis")]


async def echo(value: str) -> str:
    return value


def order_of(version):
    @workflow(name="order", version=version)
    async def order(run: Run) -> str:
        await run.step(f"charge {version}", echo, "paid")
        try:
            if await run.awaiting("go", str) == "again":
                return Again(None)
        except Cancelled:
            await run.step(f"refund {version}", echo, "refunded")
            raise
        return await run.step("ship", echo, f"v{version}")

    return order


v1, v2, v3 = map(order_of, (1, 2, 3))


@pytest.fixture
def store():
    return MemoryDurable(clock=ManualClock())


@pytest.fixture(params=["memory", "sqlite", *SERVERS])
async def either(request, store, url):
    if request.param == "memory":
        yield store
    else:
        async with open(url(request.param)) as opened:
            yield opened


@pytest.fixture
def url(request, tmp_path):
    def of(kind):
        if kind == "postgres":
            return request.getfixturevalue("postgres_database")
        if kind == "redis":
            return request.getfixturevalue("own_redis").url
        return f"sqlite:///{tmp_path}/a.db"

    return of


async def work(store, *functions):
    """Is a deploy of these functions, after which each postponed run is due."""
    for one in await store.workflows(state="retrying"):
        await store.scheduler.make_due(one.workflow)
    await Worker(store).settle(functions)


async def begin(store, key, *functions):
    await v1.start(store, key)
    await work(store, *functions)


async def finish(store, key, *functions):
    await v1.signal(store, key, "go", "ship")
    await work(store, *functions)
    return await v1.result(store, key)


async def test_each_run_ends_by_the_version_with_which_it_began(either):
    """RUN-VERSION"""
    await begin(either, 1, v1)
    await begin(either, 2, v2, v1)
    await begin(either, 3, v1, v3, v2)
    ends = [await finish(either, key, v1, v2, v3) for key in (1, 2, 3)]
    assert ends == [Finished("v1"), Finished("v2"), Finished("v3")]


async def test_version_1_records_nothing_and_a_later_one_once(store):
    await begin(store, 1, v1)
    await begin(store, 2, v1, v2)
    for key in 1, 2:
        await finish(store, key, v1, v2)
    first, second = [await store.checkpointer.load(v1.id(key)) for key in (1, 2)]
    assert list(first) == ["input", "charge 1", "go", "ship", "outcome:"]
    assert len(second) == len(first) + 1
    assert not Reader(second).is_parallel
    assert not Reader(second).is_of_later_release


@pytest.mark.parametrize(("own", "other", "number"), [(v1, v2, 1), (v2, v1, 2), (v2, v3, 2)])
async def test_a_worker_leaves_a_version_that_it_lacks(store, own, other, number):
    """RUN-WORK-VERSION: also a cancelled run, whose cleanup is that of its own version."""
    await begin(store, 1, own)
    await v1.cancel(store, 1)
    before = await store.checkpointer.load("order/1")
    await work(store, other)
    assert await store.checkpointer.load("order/1") == before
    assert f"'order' of version {number} " in (await v1.status(store, 1)).reason
    await work(store, own)
    assert f"refund {number}" in await store.checkpointer.load("order/1")


async def test_the_run_after_again_takes_the_newest_version_at_hand(either):
    await begin(either, 1, v1)
    for number, (deployed, charge) in enumerate([((v1, v2), 2), ((v2, v3), 3)]):
        await v1.signal(either, 1, "go", "again", once=str(number))
        await work(either, *deployed)
        assert f"charge {charge}" in await either.checkpointer.load("order/1")


async def test_a_failure_before_again_does_not_count_for_the_next_run(either):
    failures = [ConnectionError()]

    @workflow(name="order")
    async def old(run: Run) -> str:
        if failures:
            raise failures.pop()
        return Again(None)

    await begin(either, 1, old)
    assert await finish(either, 1, old, v2) == Finished("v2")


async def test_a_first_wait_of_version_1_counts_without_a_record(either):
    @workflow(name="order")
    async def old(run: Run) -> str:
        return await run.awaiting("go", str)

    await begin(either, 1, old)
    for deployed in (v2,), (old, v2):
        await either.scheduler.make_due("order/1")
        await work(either, *deployed)
        assert list(await either.checkpointer.load("order/1")) == ["input"]
    assert await finish(either, 1, old, v2) == Finished("ship")


async def test_a_first_step_of_version_1_that_a_shutdown_has_cut_off_counts(store):
    began = asyncio.Event()

    async def hang() -> None:
        began.set()
        await asyncio.Event().wait()

    @workflow(name="order")
    async def old(run: Run) -> None:
        await run.step("charge 1", hang)

    await old.start(store, 1)
    working = asyncio.create_task(Worker(store).run([old]))
    await began.wait()
    working.cancel()
    await asyncio.wait([working])
    assert await finish(store, 1, v1, v2) == Finished("v1")


@pytest.mark.parametrize(("deployed", "ended"), [((v1, v2), "v1"), ((v2,), "v2")])
async def test_a_run_whose_worker_died_before_any_record(deployed, ended):
    """RUN-VERSION-TRIED"""
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await v1.start(store, 1)
    assert await store.begin(timedelta(0), MINUTE)
    clock.advance(10 * MINUTE)
    assert await finish(store, 1, *deployed) == Finished(ended)


@pytest.mark.parametrize("mark", [RUNNING_STEP, OVERDUE_STEP])
def test_a_slow_first_step_of_version_1_counts(mark):
    """RUN-VERSION-TRIED"""
    waiting = (Wait("time", "charge", None, mark),)
    listed = Listed("order/1", "due", 1, None, None, None, None, 1, None, waiting=waiting, lapses=1)
    assert beginning_of({"input": None}, listed).version == 1


@pytest.mark.parametrize("error", [ConnectionError(), GiveUp("declined")])
async def test_a_failed_first_step_of_version_1_counts(either, error):
    """RUN-VERSION-TRIED: also after the postponement has replaced the failure."""
    errors = [error]

    async def charge() -> None:
        if errors:
            raise errors.pop()

    @workflow(name="order")
    async def old(run: Run) -> str:
        await run.step("charge 1", charge)
        return Again(None)

    await begin(either, 1, old)
    await old.revive(either, 1)
    for _ in range(2):
        await work(either, v2)
        assert "charge 2" not in await either.checkpointer.load("order/1")
    assert await finish(either, 1, old, v2) == Finished("v2")


@pytest.mark.parametrize("first_step_fails", [False, True])
async def test_a_retry_keeps_the_version(either, first_step_fails):
    store = either
    is_mended = False

    async def check() -> None:
        if not is_mended:
            raise GiveUp("not yet")

    @workflow(name="order")
    async def old(run: Run) -> str:
        if not first_step_fails:
            await run.step("charge", echo, "paid")
        await run.step("check", check)
        return "old"

    await begin(store, 1, old)
    is_mended = True
    assert await old.revive(store, 1)
    await work(store, old, v2)
    assert await old.result(store, 1) == Finished("old")


async def test_a_fork_keeps_the_version(store):
    await begin(store, 1, v1)
    await begin(store, 2, v2)
    for key in 1, 2:
        await finish(store, key, v1, v2)
        await v3.fork(store, key, f"{key}b", before="ship")
    await work(store, v1, v2, v3)
    assert [await v3.result(store, key) for key in ("1b", "2b")] == [Finished("v1"), Finished("v2")]


@workflow(name="race", version=2)
async def race(run: Run) -> list[str]:
    both = await asyncio.gather(run.step("a", echo, "a"), run.step("b", echo, "b"))
    waits = [asyncio.create_task(run.awaiting(name, str)) for name in ("x", "y")]
    done, pending = await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    await run.awaiting("last", str)
    return [*both, done.pop().result()]


async def test_a_later_version_keeps_the_order_of_its_parallel_calls(store):
    await race.start(store, 1)
    for name in "y", "x", "last":
        await work(store, race)
        await race.signal(store, 1, name, name)
    await work(store, race)
    await race.fork(store, 1, 2, before="last")
    await race.signal(store, 2, "last", "last")
    await work(store, race)
    assert [await race.result(store, key) for key in (1, 2)] == [Finished(["a", "b", "y"])] * 2
    assert Reader(await store.checkpointer.load("race/1")).is_parallel


@dataclass
class Cart:
    items: list[str]


@workflow(name="quote")
async def by_name(run: Run, item: str) -> str:
    return "v1"


@workflow(name="quote", version=2)
def by_cart(run: BlockingRun, cart: Cart) -> str:
    return "v2"


async def test_a_new_run_takes_a_version_that_can_read_its_input(store):
    await by_name.start(store, 1, "jam")
    await by_cart.start(store, 2, Cart(["jam"]))
    await work(store, by_name, by_cart)
    assert [await by_cart.result(store, key) for key in (1, 2)] == [Finished("v1"), Finished("v2")]


@pytest.mark.parametrize(
    ("own", "value", "other", "ended"),
    [(by_name, "jam", by_cart, "v1"), (by_cart, Cart([]), by_name, "v2")],
)
async def test_an_input_that_a_worker_cannot_read_binds_no_version(store, own, value, other, ended):
    await own.start(store, 1, value)
    await work(store, other)
    assert (await own.status(store, 1)).state == "retrying"
    assert await skip_time(store, [by_name, by_cart], until="quote/1") == Finished(ended)


@pytest.mark.parametrize("log_messages", [True, False])
async def test_the_reason_says_why_no_version_reads_the_input(store, log_messages):
    await durable_core.start(store, "quote/1", {"items": [5]})
    await Worker(store, log_messages=log_messages).settle([by_name, by_cart])
    reason = (await by_cart.status(store, 1)).reason
    assert "that can read its input" in reason
    assert ("Version 2: at ['items'][0]" in reason) is log_messages


async def test_a_run_whose_input_no_version_reads_can_be_cancelled(store):
    await by_name.start(store, 1, "jam")
    await by_name.cancel(store, 1)
    assert (await skip_time(store, [by_cart], until="quote/1")).cancelled


async def test_a_run_whose_input_no_version_reads_ends_at_its_deadline():
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    await by_name.start(store, 1, "jam", deadline=MINUTE)
    await work(store, by_cart)
    assert await by_name.result(store, 1) is None
    clock.advance(MINUTE)
    await work(store, by_cart)
    assert (await by_name.result(store, 1)).cancelled


async def test_a_child_and_a_scheduled_run_are_new_runs(store):
    @workflow(name="report")
    async def old(run: Run) -> str:
        return "v1"

    @workflow(name="report", version=2)
    async def new(run: Run) -> str:
        return "v2"

    @workflow
    async def parent(run: Run) -> str:
        await run.sleep("first", 2 * MINUTE)
        return await run.child("report", old, "child")

    await schedule(store, old, every=MINUTE)
    await parent.start(store, 1)
    assert await skip_time(store, [parent, old, new], until="parent/1") == Finished("v2")
    results = [one.result for one in await new.runs(store, status="succeeded", values=True)]
    assert len(results) > 1
    assert set(results) == {"v2"}


@pytest.mark.parametrize("deployed", [(by_name, by_cart), (by_cart,)])
async def test_a_numbered_run_is_a_new_run(store, deployed):
    await by_cart.start_next(store, 1, Cart([]))
    await work(store, *deployed)
    assert await by_cart.result(store, await by_cart.current(store, 1)) == Finished("v2")


async def test_the_small_engine_leaves_a_later_version(store):
    async def order(run) -> str:
        return "small"

    await begin(store, 1, v2)
    await v1.signal(store, 1, "go", "ship")
    await durable_core.Worker(store).settle([order])
    assert await v1.result(store, 1) is None
    await work(store, v2)
    assert await v1.result(store, 1) == Finished("v2")


async def test_resume_and_replay_refuse_another_version(store):
    await v1.start(store, 1)
    assert await replay(store, "order/1", v2)
    holder = await store.checkpointer.claim("order/1", MINUTE, MINUTE)
    await resume(store.checkpointer, holder, v2)
    assert await replay(store, "order/1", v2)
    for other in v1, v3:
        assert "of version 2" in str(await replay(store, "order/1", other))
        with pytest.raises(Misconfigured, match="of version 2"):
            await resume(store.checkpointer, holder, other)


async def test_the_targets_of_a_command_replay_each_run_by_its_own_version(store, monkeypatch):
    monkeypatch.setitem(sys.modules, "orders", sys.modules[__name__])
    function = load_workflows([f"orders:{name}" for name in ("v2", "v1", "v2")])["order"]
    for key, deployed in enumerate([v1, v2, v1, v2]):
        await begin(store, key, deployed)
    for key in 0, 1:
        await finish(store, key, v1, v2)
    for key in range(4):
        assert await replay(store, v1.id(key), function)


async def test_a_wrapper_cannot_pass_a_later_version_for_the_first(store):
    async def order(run: Run) -> str:
        return await v2(run)

    await begin(store, 1, order)
    assert "has not begun with version 2" in (await v1.status(store, 1)).reason


@pytest.mark.slow
async def test_the_test_tools_take_versions():
    assert (await crash_everywhere(v2, {"go": "ship"})) is not None

    async def scenario(sim):
        await v1.start(sim.store, 1)
        await v1.signal(sim.store, 1, "go", "ship")
        await sim.run(until="order/1")

    await simulate(scenario, [v1, v2])


async def test_serve_takes_versions(tmp_path):
    async with serve(f"sqlite:///{tmp_path}/a.db", by_name, by_cart) as store:
        await by_cart.start(store, 1, Cart([]))
        assert await by_cart.result(store, 1, wait=MINUTE) == Finished("v2")


@BlockingClient("sqlite:///unused.db").job(name="order")
async def namesake() -> None: ...


@pytest.mark.parametrize("other", [order_of(2), namesake])
async def test_namesakes_that_are_no_versions_are_refused(store, other):
    with pytest.raises(Misconfigured, match="its own version="):
        await Worker(store).settle([v2, other])


async def test_versions_in_a_dict_are_refused(store):
    with pytest.raises(Misconfigured, match="in a list without a dict"):
        await Worker(store).settle({"order": [v1, v2]})


@pytest.mark.parametrize("version", [0, -1, "2", 2.0, True])
def test_a_version_is_a_whole_number_from_1(version):
    with pytest.raises(Misconfigured, match="version= of workflow order"):
        order_of(version)
