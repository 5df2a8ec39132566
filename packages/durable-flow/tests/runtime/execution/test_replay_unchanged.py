"""`replay` passes code that makes the same calls, and a right patch, in each state of a workflow.

The random programs and the stored data of the releases check that too.
"""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_core import GiveUp, NotParsed, Retry, StepFailed
from durable_core.contract import Wait
from durable_flow import Limit, Run, Saga, entity, workflow
from durable_flow.runtime import cancel, revive, signal, start, status
from durable_flow.runtime.execution.replay_check import replay
from durable_flow.runtime.hooks.wait import Pause
from durable_flow.runtime.run.current import hooks_of

ID = "order/1"
# Longer than the time between the manual clock and the real one, by which a dry run goes.
AGES = timedelta(days=30_000)
DAY = timedelta(days=1)
ONCE = Retry(attempts=1)
LOCK = Limit("lock", at_once=1)


async def do() -> None: ...


async def fail() -> None:
    raise ConnectionError


async def parcel(run):
    await run.step("book", fail, retry=ONCE)


async def no_patch(run, name):
    pass


async def patch(run, name):
    if await run.patched(name):
        await run.step(name, do)


async def holding(run, added):
    async with run.hold("stock", LOCK):
        await added(run, "above")
        await run.step("read", do)
        await added(run, "below")
        await run.awaiting("go", bool)
    await run.sleep("rest", AGES)


async def failing_through_a_child(run, added):
    await added(run, "above")
    await run.child("parcel", "parcel/1", returns=object)


async def ignoring_a_failure(run, added):
    await run.awaiting("go", bool)
    await asyncio.gather(run.step("ping", fail), run.step("read", do), return_exceptions=True)


async def raising(run, added):
    await run.step("read", do)
    await added(run, "below")
    await run.awaiting("go", bool)
    raise ValueError(object())


async def raising_in_a_group(run, added):
    async with asyncio.TaskGroup() as group:
        group.create_task(raising(run, no_patch))


async def failing_in_a_saga(run, added):
    async with Saga(run) as saga:
        saga.undo("refund", fail)
        await added(run, "above")
        with suppress(StepFailed):
            await run.child("parcel", "parcel/1", returns=object)
        await run.awaiting("go", bool)
        await run.step("stock", fail, failures=(ConnectionError,))
        await saga.finish("ship", do)


async def ending_with_an_empty_read(run, added):
    await run.awaiting("go", bool)
    await run.pending("more", str, after=None)
    await added(run, "last")


async def falling_back(run, added):
    with suppress(NotParsed):
        await run.step("ask", do, returns=int)
    await added(run, "below")
    await run.awaiting("go", bool)


async def looking(run, added):
    async def look():
        assert hooks_of(run).notes.claim.store is not None
        return Pause(Wait("value", "go", None))

    await hooks_of(run).waits.call("go", look)


@pytest.mark.parametrize(
    "body",
    [
        *(holding, failing_through_a_child, raising, raising_in_a_group, failing_in_a_saga),
        *(ending_with_an_empty_read, falling_back, looking),
        ignoring_a_failure,
    ],
)
@pytest.mark.parametrize("ending", ["a retry", "a cancellation"])
async def test_the_same_calls_fit_in_each_state(body, ending):
    """RUN-REPLAY-UNCHANGED"""

    def version(added):
        @workflow(limit=Limit("orders", at_once=1))
        async def order(run: Run) -> None:
            await body(run, added)

        return order

    async def check():
        state = (await status(bench.store, ID)).state
        for added in no_patch, patch:
            replayed = await replay(bench.store, ID, version(added))
            assert replayed.ok, (state, added.__name__, str(replayed))

    async def settle_and_check():
        await check()
        functions = {"order": version(no_patch), "parcel": parcel}
        for _ in range(2):
            await bench.settle(functions, after=DAY, retry=Retry(attempts=2))
            await check()

    bench = Workbench()
    await start(bench.store, ID)
    await settle_and_check()
    await signal(bench.store, ID, "go", True)
    await settle_and_check()
    if (await status(bench.store, ID)).state != "finished":
        await (revive if ending == "a retry" else cancel)(bench.store, ID)
        await settle_and_check()


def raises(error, *, after_step=True):
    async def order(run):
        if after_step:
            await run.step("read", do)
        raise error

    return order


async def failed(order, attempts=1):
    bench = Workbench()
    await start(bench.store, ID)
    await bench.settle({"order": order}, retry=Retry(attempts=attempts))
    return bench


async def test_twin_another_exception_than_that_of_the_failure_is_reported():
    """RUN-REPLAY-UNCHANGED"""
    bench = await failed(raises(ValueError()))
    assert "it raises KeyError" in str(await replay(bench.store, ID, raises(KeyError())))


async def test_twin_the_same_exception_above_a_recorded_step_is_reported():
    """RUN-REPLAY-UNCHANGED"""
    bench = await failed(raises(ValueError()))
    assert not await replay(bench.store, ID, raises(ValueError(), after_step=False))


async def test_twin_an_exception_above_the_open_wait_is_reported():
    """RUN-REPLAY-UNCHANGED"""
    bench = await failed(lambda run: raising(run, no_patch))
    assert "it raises ValueError" in str(await replay(bench.store, ID, raises(ValueError())))


async def misreading(run):
    await run.step("read", do, returns=int)


async def test_a_result_that_has_failed_the_workflow_permanently_may_still_not_parse():
    """RUN-REPLAY-UNCHANGED"""
    assert await replay((await failed(misreading)).store, ID, misreading)


async def test_twin_a_deploy_that_does_not_mend_a_retrying_workflow_is_reported():
    """RUN-REPLAY-UNCHANGED"""
    bench = await failed(raises(ValueError()), attempts=9)
    await bench.settle({"order": misreading}, after=DAY)
    assert (await status(bench.store, ID)).reason.startswith("NotParsed")
    assert "it raises NotParsed" in str(await replay(bench.store, ID, misreading))


@pytest.mark.parametrize("is_awaited", [False, True], ids=["left", "awaited"])
@pytest.mark.parametrize("is_decided", [True, False], ids=["in the history", "in the dry run"])
async def test_a_patch_in_the_loser_of_a_race_fits(is_decided, is_awaited):
    """RUN-REPLAY-UNCHANGED"""

    def version(added):
        async def slow(run):
            await added(run, "quote")
            await run.step("ask", fail, retry=Retry.forever(first=AGES, most=AGES))

        async def order(run):
            loser = asyncio.create_task(slow(run))
            await run.awaiting("go", bool)
            loser.cancel()
            if is_awaited:
                await asyncio.wait([loser])
            await run.step("after", do)
            await run.awaiting("closed", bool)

        return order

    bench = await failed(version(no_patch))
    await signal(bench.store, ID, "go", True)
    if is_decided:
        await bench.settle({"order": version(no_patch)})
    replayed = await replay(bench.store, ID, version(patch))
    assert replayed.ok, replayed

    await bench.store.scheduler.make_due(ID)
    await bench.settle({"order": version(patch)})
    assert (await status(bench.store, ID)).state == "waiting"
    replayed = await replay(bench.store, ID, version(patch))
    assert replayed.ok, replayed


async def test_a_patch_that_waits_for_the_retry_of_a_sibling_fits():
    """RUN-REPLAY-UNCHANGED: the order has the end of "quote" before that of the `each`."""
    first_packed, has_failed = asyncio.Event(), asyncio.Event()

    async def quote() -> None:
        if not has_failed.is_set():
            await first_packed.wait()
            has_failed.set()
            raise ConnectionError

    async def pack(item: int) -> None:
        if item == 2:
            first_packed.set()
        if item == 3:
            await has_failed.wait()

    def version(added, name="pack"):
        async def packing(run):
            await added(run, "weigh")
            await run.each(name, pack, [1, 2, 3], at_once=1)

        async def order(run):
            quoting = asyncio.create_task(run.step("quote", quote))
            going = asyncio.create_task(run.awaiting("go", bool))
            await asyncio.create_task(packing(run))
            await quoting
            await going

        return order

    bench = await failed(version(no_patch), attempts=9)
    assert not await replay(bench.store, ID, version(no_patch, "wrap"))
    replayed = await replay(bench.store, ID, version(patch))
    assert replayed.ok, replayed

    await signal(bench.store, ID, "go", True)
    await bench.settle({"order": version(patch)}, after=DAY)
    assert (await status(bench.store, ID)).state == "finished"


@pytest.mark.parametrize("has_neighbour", [False, True])
async def test_a_step_whose_failure_a_recorded_call_has_needed_fits(has_neighbour):
    """RUN-REPLAY-UNCHANGED: with a neighbour, the dry run starts over, as a worker does."""

    async def order(run):
        quoting = asyncio.create_task(run.step("quote", fail))
        others = [asyncio.create_task(run.step("note", do))] if has_neighbour else []
        await run.step("pack", do)
        await run.step("label", do)
        if quoting.done():
            await run.step("report", do)
        await asyncio.gather(quoting, *others)

    replayed = await replay((await failed(order, attempts=9)).store, ID, order)
    assert replayed.ok, replayed


async def test_twin_a_renamed_step_beside_a_failing_one_is_reported():
    def version(name):
        async def later(run):
            await run.step("quote", do)
            await run.step("book", fail)

        async def order(run):
            await asyncio.gather(run.step(name, do), later(run))

        return order

    bench = await failed(version("charge"), attempts=9)
    assert await replay(bench.store, ID, version("charge"))
    assert not await replay(bench.store, ID, version("pay"))


async def test_the_later_items_of_children_that_have_failed_are_not_left_out():
    """RUN-REPLAY-UNCHANGED"""

    async def order(run):
        await run.children("send", "parcel", [1, 2, 3], returns=object, at_once=1)

    bench = Workbench()
    await start(bench.store, ID)
    await bench.settle({"order": order, "parcel": parcel})
    assert (await status(bench.store, ID)).state == "failed"
    assert await replay(bench.store, ID, order)


async def test_an_idle_entity_and_its_refused_request_fit():
    """RUN-REPLAY-UNCHANGED"""

    @entity
    async def shelf(run: Run, item: str) -> None:
        raise GiveUp("not for sale")

    bench = Workbench()
    await shelf.send(bench.store, 1, "gold", once="gold")
    await bench.settle([shelf])
    listed = await bench.store.workflows(prefix="shelf/")
    assert [(await replay(bench.store, one.workflow, shelf)).ok for one in listed] == [True, True]
