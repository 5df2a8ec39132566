"""`run.hold`: who is inside the block, and when the slot is freed."""

import asyncio
from contextlib import suppress

import pytest
from hold_bench import HOUR, LOCK, MINUTE, SECOND, Shop

from durable_conformance.memory import MemoryDurable
from durable_conformance.testing import crash_everywhere
from durable_core import Failed, Finished, GiveUp, Retry, StepFailed
from durable_flow import workflow
from durable_flow.blocking import BlockingRun
from durable_flow.fork import fork
from durable_flow.limit import Limit
from durable_flow.runtime import Run, cancel, revive
from durable_flow.runtime.execution.replay_check import replay


@pytest.fixture(params=["async", "def"])
def order(request, shop):
    """Reads, sleeps and writes inside the block, and then waits outside it."""

    async def in_loop(run: Run) -> None:
        async with run.hold("lock", LOCK):
            await shop.step(run, "read")
            await run.sleep("settle", HOUR)
            await shop.step(run, "write")
        await run.awaiting("go", bool)

    def in_thread(run: BlockingRun) -> None:
        with run.hold("lock", LOCK):
            shop.step(run, "read")
            run.sleep("settle", HOUR)
            shop.step(run, "write")
        run.awaiting("go", bool)

    return shop.add(workflow(in_loop if request.param == "async" else in_thread, name="order"))


async def test_workflows_get_the_slot_in_order_and_keep_it_while_they_sleep(shop, order):
    """RUN-HOLD, RUN-HOLD-LEAVE: each frees it before its pause."""
    await shop.start("order/3", "order/1", "order/2")
    assert await shop.holders() == ["order/3"]
    assert await shop.waiters() == ["order/1", "order/2"]
    for _ in range(3):
        await shop.settle(HOUR)
    assert shop.done == [f"order/{n} {step}" for n in (3, 1, 2) for step in ("read", "write")]
    assert await shop.store.limits() == []


async def test_as_many_are_inside_as_there_are_slots(shop):
    @shop.add
    async def order(run: Run) -> None:
        async with run.hold("lock", Limit("stock", at_once=2)):
            await run.awaiting("go", bool)

    await shop.start("order/1", "order/2", "order/3", "order/4")
    await shop.go("order/2")
    assert sorted(await shop.holders()) == ["order/1", "order/3"]


@pytest.mark.parametrize("retry", [None, Retry(attempts=3)], ids=["by the worker", "of the step"])
async def test_a_retry_keeps_the_slot(shop, retry):
    """RUN-HOLD-LEAVE"""

    @shop.add
    async def order(run: Run) -> None:
        async with run.hold("lock", LOCK):
            await shop.step(run, "write", retry=retry)

    shop.broken = {"write"}
    await shop.start("order/1", "other/1")
    assert await shop.holders() == ["order/1"]
    shop.broken.clear()
    await shop.settle(MINUTE)
    assert shop.done == ["order/1 write", "other/1 in"]


async def test_a_retry_of_a_def_workflow_keeps_the_slot(shop, order):
    shop.broken = {"read"}
    await shop.start("order/1", "other/1")
    assert await shop.holders() == ["order/1"]


async def test_a_retry_for_a_later_failure_does_not_keep_it(shop):
    @shop.add
    async def order(run: Run) -> None:
        async with run.hold("lock", LOCK):
            await shop.step(run, "write")
        raise OSError

    await shop.start("order/1")
    assert await shop.holders() == []


@pytest.mark.parametrize("how", ["group", "gather", "returned", "background"])
async def test_a_failing_branch_frees_no_slot_before_its_retry(shop, how):
    """RUN-HOLD-LEAVE: neither its own for a sibling, nor that of a sibling."""

    @shop.add
    async def order(run: Run) -> None:
        async def branch(name: str, limit: Limit) -> None:
            async with run.hold(name, limit):
                await shop.step(run, f"read {name}")
                if name == "c":
                    await run.sleep("settle", 10 * SECOND)
                await shop.step(run, f"write {name}")

        branches = [branch("a", LOCK), branch("b", LOCK), branch("c", Limit("c", at_once=1))]
        if how == "group":
            async with asyncio.TaskGroup() as group:
                for one in branches:
                    group.create_task(one)
        elif how == "background":
            await asyncio.wait([asyncio.create_task(one) for one in branches])
        else:
            await asyncio.gather(*branches, return_exceptions=how == "returned")

    shop.broken = {"write a"}
    await shop.start("order/1")
    holders = [step for one in await shop.store.limits() for _, step in one.holders]
    assert "a" in holders
    shop.broken.clear()
    for _ in range(3):
        await shop.settle(MINUTE)
    under_lock = [step for step in shop.done if not step.endswith("c")]
    assert under_lock == [f"order/1 {step} {name}" for name in "ab" for step in ("read", "write")]
    assert await shop.result("order/1") == Finished(None)
    assert not [key for key in await shop.store.checkpointer.load("order/1") if "again:2" in key]


@pytest.mark.parametrize("how", ["caught", "caught and waiting", "returned"])
async def test_a_branch_that_always_fails_does_not_keep_its_siblings_out(shop, how):
    @shop.add
    async def order(run: Run) -> None:
        is_done = asyncio.Event()

        async def branch(name: str) -> None:
            with suppress(*(() if how == "returned" else (OSError,))):
                async with run.hold(name, LOCK):
                    await shop.step(run, f"write {name}")
            if name == "b":
                is_done.set()
            elif how == "caught and waiting":
                await is_done.wait()

        await asyncio.gather(branch("a"), branch("b"), return_exceptions=True)

    shop.options = {"retry": Retry(attempts=3)}
    shop.broken = {"write a"}
    await shop.start("order/1")
    for _ in range(8 if how == "returned" else 0):
        await shop.settle(HOUR)
    assert shop.done == ["order/1 write b"]
    assert await shop.result("order/1") == Finished(None)
    assert await shop.store.limits() == []


@pytest.mark.parametrize("failures", [(), (OSError,)], ids=["unrecorded", "recorded"])
@pytest.mark.parametrize("then", ["step", "wait"])
async def test_a_caught_exception_frees_the_slot(shop, failures, then):
    """RUN-HOLD-LEAVE: before the next new call or pause."""

    @shop.add
    async def order(run: Run) -> object:
        with suppress(OSError, StepFailed):
            async with run.hold("lock", LOCK):
                await shop.step(run, "write", failures=failures)
        if then == "wait":
            await run.awaiting("go", bool)
        return await run.step("look", shop.holders, returns=list[str])

    shop.broken = {"write"}
    await shop.start("order/1")
    assert await shop.holders() == []
    if then == "step":
        assert await shop.result("order/1") == Finished([])


async def test_a_cleanup_that_was_held_back_runs_with_the_same_slot(shop):
    """RUN-HOLD-LEAVE: the pass in which the exception first leaves the block is repeated."""

    @shop.add
    async def order(run: Run) -> None:
        with suppress(OSError):
            async with run.hold("lock", LOCK):
                await run.awaiting("go", bool)
                try:
                    await shop.step(run, "write")
                finally:
                    await shop.step(run, "undo")
        await run.sleep("later", HOUR)

    shop.broken = {"write"}
    await shop.start("order/1", "other/1")
    await shop.go("order/1")
    assert shop.done == ["order/1 undo", "other/1 in"]


async def test_a_loop_may_enter_the_block_again(shop):
    @shop.add
    async def order(run: Run) -> None:
        for attempt in range(3):
            with suppress(OSError):
                async with run.hold("lock", LOCK):
                    return await shop.step(run, "write")
            await run.sleep(f"backoff {attempt}", HOUR)

    shop.broken = {"write"}
    await shop.start("order/1", "other/1")
    shop.broken.clear()
    await shop.settle(HOUR)
    assert await shop.waiters() == ["order/1"]
    await shop.go("other/1")
    assert shop.done == ["other/1 in", "order/1 write"]
    assert await shop.store.limits() == []


async def test_the_slot_is_freed_while_another_branch_runs_a_step(shop):
    """RUN-HOLD-LEAVE"""
    has_left = asyncio.Event()

    async def until_free() -> None:
        await has_left.wait()
        while await shop.holders():  # noqa: ASYNC110
            await asyncio.sleep(0.01)

    @shop.add
    async def order(run: Run) -> None:
        async def branch() -> None:
            async with run.hold("lock", LOCK):
                await shop.step(run, "write")
            has_left.set()

        await asyncio.gather(run.step("long", until_free), branch())

    await shop.start("order/1")
    assert await shop.result("order/1") == Finished(None)


async def test_a_revived_workflow_joins_the_end_of_the_line(shop, order):
    """RUN-HOLD, RUN-HOLD-ENDS: its permanent failure has freed the slot."""
    shop.options = {"retry": Retry(attempts=1)}
    shop.broken = {"write"}
    await shop.start("order/1", "other/1", "other/2")
    await shop.settle(HOUR)
    assert isinstance(await shop.result("order/1"), Failed)
    shop.broken.clear()
    await revive(shop.store, "order/1")
    await shop.settle()
    assert await shop.waiters() == ["other/2", "order/1"]
    await shop.go("other/1")
    await shop.go("other/2")
    assert shop.done == ["order/1 read", "other/1 in", "other/2 in", "order/1 write"]


async def test_a_forced_retry_waits_for_the_slot_that_the_failure_has_freed(shop):
    """RUN-HOLD"""

    @shop.add
    async def order(run: Run) -> None:
        try:
            async with run.hold("lock", LOCK):
                await shop.step(run, "write", retry=Retry(attempts=1))
        except StepFailed:
            await shop.step(run, "mail")
            raise

    shop.broken = {"write"}
    await shop.start("order/1", "other/1")
    shop.broken.clear()
    await revive(shop.store, "order/1", force=True)
    await shop.settle()
    assert (await shop.holders(), await shop.waiters()) == (["other/1"], ["order/1"])
    assert shop.done == ["order/1 mail", "other/1 in"]
    await shop.go("other/1")
    assert shop.done == ["order/1 mail", "other/1 in", "order/1 write"]


@pytest.mark.parametrize("call", ["sleep", "now", "child", "receive", "each", "tell"])
async def test_no_kind_of_call_begins_without_the_slot(shop, call):
    """RUN-HOLD"""
    is_broken = True

    @shop.add
    async def part(run: Run) -> None:
        pass

    @shop.add
    async def order(run: Run) -> None:
        async with run.hold("lock", LOCK):
            if is_broken:
                raise GiveUp("not yet")
            await {
                "sleep": lambda: run.sleep("x", 0 * SECOND),
                "now": lambda: run.now("x"),
                "child": lambda: run.child("x", "part/1", returns=object),
                "receive": lambda: run.pending("x", str, after=None),
                "each": lambda: run.each("x", str, range(20), returns=str),
                "tell": lambda: run.tell("x", 1),
            }[call]()

    await shop.start("order/1", "other/1")
    before = list(await shop.store.checkpointer.load("order/1"))
    is_broken = False
    await revive(shop.store, "order/1")
    await shop.settle()
    after = await shop.store.checkpointer.load("order/1")
    assert [key for key in after if key not in before and not key.startswith("life:")] == []
    await shop.go("other/1")
    assert await shop.result("order/1") == Finished(None)


async def test_a_fork_inside_the_block_waits_for_a_slot_of_its_own(shop, order):
    """RUN-HOLD"""
    await shop.start("order/1")
    await shop.settle(HOUR)
    await shop.start("other/1")
    await fork(shop.store, "order/1", "order/2", before="write")
    await shop.settle()
    assert await shop.waiters() == ["order/2"]
    await shop.go("other/1")
    assert shop.done[-2:] == ["other/1 in", "order/2 write"]


async def test_branches_exclude_each_other_and_only_one_asks(shop):
    """RUN-HOLD"""

    @shop.add
    async def order(run: Run) -> None:
        async def branch(number: int) -> None:
            async with run.hold(f"lock {number}", LOCK):
                await shop.step(run, f"read {number}")
                await shop.step(run, f"write {number}")

        await asyncio.gather(*map(branch, range(20)))

    await shop.start("other/1")
    await shop.start("order/1")
    markers = [key for key in await shop.store.checkpointer.load("order/1") if "hold" in key]
    assert len(markers) < 5
    await shop.go("other/1")
    numbers = [step.split()[-1] for step in shop.done[1:]]
    assert len(numbers) == 40
    assert numbers[::2] == numbers[1::2]
    assert await shop.store.limits() == []


async def test_steps_outside_a_block_share_its_slots(shop):
    @shop.add
    async def order(run: Run) -> None:
        await shop.step(run, "write", limit=LOCK)

    await shop.start("other/1", "order/1")
    assert await shop.waiters() == ["order/1"]
    await shop.go("other/1")
    assert shop.done == ["other/1 in", "order/1 write"]


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        ("step", "holds the same limit"),
        ("hold", "holds the same limit"),
        ("key", "DuplicateStep"),
        ("in a step", "only the workflow function can"),
        ("no limit", "write run.hold"),
    ],
)
async def test_a_mistake_inside_the_block_is_named(shop, mistake, message):
    """RUN-HOLD-NESTED"""

    @shop.add
    async def order(run: Run) -> None:
        async def enter(key: str, limit: Limit) -> None:
            async with run.hold(key, limit):
                pass

        async with run.hold("lock", LOCK):
            await {
                "step": lambda: shop.step(run, "write", limit=LOCK),
                "hold": lambda: enter("inner", Limit("stock", at_once=2)),
                "key": lambda: enter("lock", Limit("else", at_once=1)),
                "in a step": lambda: run.step("write", enter, "inner", Limit("else", at_once=1)),
                "no limit": lambda: enter("inner", "stock"),
            }[mistake]()

    await shop.start("order/1")
    assert message in (await shop.result("order/1")).reason
    assert await shop.store.limits() == []


@pytest.mark.parametrize("at_once", [None, 5])
async def test_rates_count_how_often_a_block_begins(shop, at_once):
    @shop.add
    async def order(run: Run) -> None:
        async with run.hold("lock", Limit("stock", at_once=at_once, per_minute=2)):
            await shop.step(run, "read")
            await run.sleep("settle", SECOND)
            await shop.step(run, "write")

    await shop.start("order/1", "order/2", "order/3")
    await shop.settle(SECOND)
    assert len(shop.done) == 4
    await shop.settle(MINUTE)
    assert shop.done[4:] == ["order/3 read"]


async def test_a_limit_for_each_tenant_around_a_shared_one_is_fair(shop):
    @shop.add
    async def order(run: Run) -> None:
        tenant = Limit(f"tenant {run.workflow[-2]}", at_once=1)
        async with run.hold("tenant", tenant), run.hold("shared", LOCK):
            await shop.step(run, "in")
            await run.sleep("work", SECOND)

    await shop.start("order/a1", "order/a2", "order/a3", "order/b1")
    await shop.settle(SECOND)
    assert shop.done == ["order/a1 in", "order/b1 in"]


async def test_a_deadlock_shows_in_the_limits_and_ends_with_a_cancellation(shop):
    @shop.add
    async def order(run: Run) -> None:
        async with run.hold("lock", LOCK):
            await run.child("part", "other/1", returns=object)

    await shop.start("order/1")
    assert (await shop.holders(), await shop.waiters()) == (["order/1"], ["other/1"])
    await cancel(shop.store, "order/1")
    await shop.settle()
    assert (await shop.result("order/1")).cancelled
    assert await shop.store.limits() == []


@pytest.mark.parametrize("is_inside", [False, True], ids=["waiting", "inside"])
async def test_a_block_that_loses_a_race_is_left_for_good(shop, is_inside):
    """RUN-HOLD-LEAVE: and no replay asks for its slot again."""

    @shop.add
    async def order(run: Run) -> None:
        async def locked() -> None:
            async with run.hold("lock", LOCK):
                await run.receive("never", str, after=None)

        tasks = [asyncio.create_task(one) for one in (locked(), run.sleep("timeout", SECOND))]
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        tasks[0].cancel()
        for number in range(3):
            await run.sleep(f"later {number}", HOUR)

    await shop.start(*(["order/1", "other/1"] if is_inside else ["other/1", "order/1"]))
    await shop.settle(SECOND)
    for _ in range(3):
        assert (await shop.holders(), await shop.waiters()) == (["other/1"], [])
        await shop.settle(HOUR)
    assert await shop.result("order/1") == Finished(None)
    markers = [key for key in await shop.store.checkpointer.load("order/1") if "hold" in key]
    assert markers == ["life:hold:lock"]


@pytest.mark.parametrize("deploy", ["removes the block", "adds a wait before it"])
async def test_a_deploy_frees_the_slot_of_a_block_only_if_that_is_gone(shop, order, deploy):
    """RUN-HOLD-UNREACHED"""
    await shop.start("order/1", "order/2")

    @shop.add
    async def order(run: Run) -> None:
        if deploy == "removes the block":
            await shop.step(run, "read")
            await run.sleep("settle", HOUR)
        await run.awaiting("go", bool)

    await shop.settle(HOUR)
    assert await shop.waiters() == []
    assert await shop.holders() == ([] if deploy == "removes the block" else ["order/1"])


async def test_a_deploy_that_renames_the_limit_leaks_no_slot(shop, order):
    await shop.start("order/1")

    @shop.add
    async def order(run: Run) -> None:
        async with run.hold("lock", Limit("renamed", at_once=1)):
            await shop.step(run, "read")
            await run.sleep("settle", HOUR)
            await shop.step(run, "write")
        await run.awaiting("go", bool)

    await shop.settle(HOUR)
    assert await shop.store.limits() == []


async def test_a_store_without_the_protocol_refuses_a_hold():
    class ThirdParty(MemoryDurable):
        kept = drop = None

    shop = Shop(ThirdParty())
    await shop.start("other/1")
    reason = (await shop.result("other/1")).reason
    assert "ThirdParty cannot" in reason
    assert "KeptSlots" in reason
    assert shop.done == []


async def test_a_split_store_has_holds_by_polling():
    """RUN-HOLD"""
    shop = Shop(is_split=True)
    await shop.start("other/1", "other/2")
    await shop.settle(HOUR)
    assert shop.done == ["other/1 in"]
    await shop.go("other/1")
    await shop.settle(MINUTE)
    assert shop.done == ["other/1 in", "other/2 in"]


async def test_a_crash_anywhere_changes_nothing():
    async def nothing() -> None:
        pass

    @workflow(limit=Limit("customer", at_once=1))
    async def order(run: Run) -> int:
        async with run.hold("lock", Limit("stock", at_once=1, per_hour=1_000)):
            await run.step("read", nothing)
            await run.sleep("settle", HOUR)
            await run.step("write", nothing)
        await run.step("mail", nothing)
        return 1

    await crash_everywhere(order)


async def test_the_replay_check_needs_no_slot(shop, order):
    await shop.start("order/1", "order/2")
    inside, waiting = [await replay(shop.store, name, order) for name in ("order/1", "order/2")]
    assert (inside.unread, inside.problems) == (waiting.unread, waiting.problems) == ((), ())
    assert await shop.waiters() == ["order/2"]


@pytest.mark.parametrize("then", ["step", "block"])
async def test_a_step_that_outlasts_the_block_keeps_the_slot(shop, then):
    """RUN-HOLD-LEAVE"""
    has_begun, may_end = asyncio.Event(), asyncio.Event()

    async def slow() -> None:
        has_begun.set()
        await may_end.wait()

    async def fail() -> None:
        await has_begun.wait()
        raise OSError

    async def look() -> list[str]:
        holders = await shop.holders()
        may_end.set()
        return holders

    @shop.add
    async def order(run: Run) -> list[str]:
        with suppress(StepFailed):
            async with run.hold("lock", LOCK):
                task = asyncio.create_task(run.step("slow", slow))
                await asyncio.gather(task, run.step("fail", fail, failures=(OSError,)))
        holders = await run.step("look", look)
        if then == "block":
            async with run.hold("next", LOCK):
                await shop.step(run, "write")
        await task
        await run.awaiting("go", bool)
        return holders

    await shop.start("order/1")
    assert await shop.store.limits() == []
    await shop.go("order/1")
    assert await shop.result("order/1") == Finished(["order/1"])


async def test_a_hold_that_is_never_entered_is_logged(shop, caplog):
    @shop.add
    async def order(run: Run) -> None:
        run.hold("forgotten", LOCK)
        async with run.hold("lock", LOCK):
            await shop.step(run, "write")

    await shop.start("order/1")
    assert "order/1: run.hold('forgotten', ...) was never entered" in caplog.text
    assert "run.hold('lock'" not in caplog.text


@pytest.mark.parametrize("how", ["group", "gather"])
async def test_an_exception_of_the_workflow_itself_frees_no_slot_for_a_sibling(shop, how):
    """RUN-HOLD-LEAVE: no step has failed, and the retry comes back into the block."""

    @shop.add
    async def order(run: Run) -> None:
        async def branch(name: str) -> None:
            async with run.hold(name, LOCK):
                await shop.step(run, f"read {name}")
                if name in shop.broken:
                    raise OSError
                await shop.step(run, f"write {name}")

        if how == "group":
            async with asyncio.TaskGroup() as group:
                for name in "ab":
                    group.create_task(branch(name))
        else:
            await asyncio.gather(branch("a"), branch("b"))

    shop.broken = {"a"}
    await shop.start("order/1", "other/1")
    assert shop.done == ["order/1 read a"]
    shop.broken.clear()
    await shop.settle(MINUTE)
    assert shop.done[:2] == ["order/1 read a", "order/1 write a"]
