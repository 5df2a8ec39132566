"""Children with a deadline and tags."""

import asyncio
from datetime import datetime, timedelta
from itertools import count

import pytest
from killing import World
from shop import HOUR, SECOND, Shop, Without

from durable_core import Cancelled, Finished, GiveUp, StepFailed, keys
from durable_flow.runtime import Again, cancel, revive, start, workflows
from durable_flow.runtime.history.starts import start_note

OPTIONS = {"deadline": HOUR, "tags": {"order": 7}}
GROUPED = 51  # items


class Depot(Shop):
    """An order makes one call, and returns its result or the kind of its failure."""

    async def begin(self, call, **options):
        self.call = call
        await start(self.store, "order/1", **options)
        await self.pass_by(timedelta(0))

    async def pass_by(self, time):
        await self.settle({"order": self.order, "parcel": self.parcel}, time)
        return await self.result("order/1")

    async def order(self, run):
        try:
            return await self.call(run)
        except StepFailed as failed:
            await run.step("refund", self.note, "refund")
            return failed.kind

    async def parcel(self, run):
        minutes = await run.input(int)
        try:
            await run.sleep("travel", timedelta(minutes=minutes))
        except Cancelled:
            await run.step("recall", self.note, "recall")
            raise
        return minutes

    async def tagged(self):
        return [one.workflow for one in await workflows(self.store, tags={"order": 7})]

    async def head_of_a_group(self):
        group, *_ = await workflows(self.store, prefix=f"{keys.GROUP}/")
        return (await self.store.checkpointer.load(group.workflow))[keys.INPUT][0]


def ship(minutes, **options):
    return lambda run: run.child("ship", "parcel/1", minutes, returns=int, **options)


def ship_all(minutes, **options):
    async def call(run):
        ends = await run.children(
            "ship", "parcel", minutes, returns=int, return_failures=True, **options
        )
        return [getattr(end, "kind", end) for end in ends]

    return call


async def test_twin_a_child_does_not_inherit_the_options_of_its_parent():
    await (depot := Depot()).begin(ship(30), **OPTIONS)
    assert await depot.tagged() == ["order/1"]
    assert keys.STARTED not in await depot.store.checkpointer.load("parcel/1")
    assert await depot.pass_by(HOUR / 2) == Finished(30)


async def test_twin_a_group_without_options_is_stored_as_before():
    await (depot := Depot()).begin(ship_all([1] * GROUPED, at_once=1))
    assert set(await depot.head_of_a_group()) == {"key", "prefix", "queue", "return_failures"}


async def test_a_group_with_options_has_them_under_the_stored_key():
    await (depot := Depot()).begin(ship_all([1] * GROUPED, at_once=1, **OPTIONS))
    assert set(await depot.head_of_a_group()) == {"needs a worker of 0.8 or later"}


async def test_the_parent_goes_on_after_the_cleanup_of_a_late_child():
    """RUN-CHILD-OPTIONS"""
    await (depot := Depot()).begin(ship(90, **OPTIONS), ahead=SECOND)
    assert await depot.tagged() == ["parcel/1"]
    assert start_note(await depot.store.checkpointer.load("parcel/1")).ahead == SECOND
    assert await depot.pass_by(HOUR - SECOND) is None
    assert await depot.pass_by(SECOND) == Finished("Cancelled")
    assert depot.log == ["recall", "refund"]


@pytest.mark.parametrize(("is_moment", "second"), [(False, 40), (True, "Cancelled")])
async def test_a_duration_is_for_each_child_and_a_moment_for_all(is_moment, second):
    """RUN-CHILD-OPTIONS"""
    depot = Depot()
    deadline = depot.clock.now() + HOUR if is_moment else HOUR
    await depot.begin(ship_all([40, 40, 90], at_once=1, deadline=deadline))
    for _ in range(7):
        end = await depot.pass_by(HOUR / 3)
    assert end == Finished([40, second, "Cancelled"])


async def test_groups_pass_the_options_on_and_have_none():
    """RUN-CHILD-OPTIONS"""
    await (depot := Depot()).begin(ship_all([0] * GROUPED + [90], **OPTIONS))
    assert await depot.pass_by(HOUR) == Finished([0] * GROUPED + ["Cancelled"])
    assert len(await depot.tagged()) == GROUPED + 1


@pytest.mark.parametrize(("items", "kind"), [(2, "Cancelled"), (GROUPED, "Failed")])
async def test_a_late_child_in_a_group_is_raised_as_the_failure_of_the_group(items, kind):
    def call(run):
        return run.children("ship", "parcel", [90] + [0] * (items - 1), returns=int, **OPTIONS)

    await (depot := Depot()).begin(call)
    assert await depot.pass_by(HOUR) == Finished(kind)


@pytest.mark.slow
async def test_the_options_outlast_a_crash_at_any_write():
    """RUN-CHILD-OPTIONS"""
    functions = {"order": ship_all([900, 900], **OPTIONS), "parcel": Depot().parcel}
    for writes in count():
        with pytest.MonkeyPatch.context() as patch:
            world = World(patch)
            await start(world.store, "order/1")
            has_died = await world.run_worker(functions, writes)
            assert await world.settle(functions, "order/1") == Finished(["Cancelled"] * 2)
            assert len(await workflows(world.store, tags={"order": 7})) == 2
        if not has_died:
            return


async def test_the_options_outlast_again():
    async def parcel(run):
        await run.sleep("a leg", HOUR / 3)
        return Again(0)

    depot = Depot()
    depot.parcel = parcel
    await depot.begin(ship(0, **OPTIONS))
    assert [await depot.pass_by(HOUR / 3) for _ in range(3)] == [None, None, Finished("Cancelled")]
    assert await depot.tagged() == ["parcel/1"]


async def test_a_cancelled_parent_does_not_wait_for_the_deadline():
    await (depot := Depot()).begin(ship(90, **OPTIONS))
    await cancel(depot.store, "order/1")
    assert (await depot.pass_by(SECOND)).cancelled
    assert depot.log == ["recall"]


@pytest.mark.parametrize("fails_first", [False, True])
async def test_a_revival_does_not_renew_the_deadline(fails_first):
    async def broken(run):
        raise GiveUp("no label")

    depot = Depot()
    depot.order, mended = ship(90, **OPTIONS), depot.parcel
    depot.parcel = broken if fails_first else mended
    await depot.begin(None)
    await depot.pass_by(HOUR)
    depot.parcel = mended
    assert await revive(depot.store, "order/1")
    assert "its deadline has passed" in (await depot.pass_by(SECOND)).reason


async def test_a_deploy_that_adds_the_options_leaves_a_started_child_alone():
    await (depot := Depot()).begin(ship_all([90, 90], at_once=1))
    depot.call = ship_all([90, 90], at_once=1, **OPTIONS)
    await depot.pass_by(1.5 * HOUR)
    assert await depot.pass_by(HOUR) == Finished([90, "Cancelled"])


async def test_only_a_timeout_ends_the_wait_for_a_queue_without_workers():
    async def call(run):
        try:
            async with asyncio.timeout(7200):
                return await ship(1, queue="idle", cancellable=True, **OPTIONS)(run)
        except TimeoutError:
            return "timed out"

    await (depot := Depot()).begin(call)
    assert await depot.pass_by(1.5 * HOUR) is None
    assert await depot.pass_by(HOUR) == Finished("timed out")


@pytest.mark.parametrize(("call", "minutes"), [(ship, 1), (ship_all, [1] * GROUPED)])
@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"deadline": 0}, "must be a timedelta or a datetime"),
        ({"deadline": timedelta(0)}, "the deadline"),
        ({"deadline": datetime.fromisoformat("2030-01-01")}, "has no time zone"),
        ({"tags": []}, "must be a mapping"),
        ({"tags": {"note": "x" * 5000}}, "the limit is"),
    ],
)
async def test_a_bad_option_fails_the_parent_and_starts_no_child(call, minutes, options, message):
    """RUN-CHILD-OPTIONS"""
    await (depot := Depot()).begin(call(minutes, **options))
    reason = (await depot.result("order/1")).reason
    assert "'ship' of workflow 'order/1' starts no child" in reason
    assert message in reason
    assert [one.workflow for one in await workflows(depot.store)] == ["order/1"]


@pytest.mark.parametrize(("name", "end"), [("deadline", "Cancelled"), ("tags", "has tags=, which")])
async def test_a_store_without_start_options_keeps_a_deadline_and_refuses_tags(name, end):
    depot = Depot()
    depot.store = Without(depot.store)
    await depot.begin(ship(90, **{name: OPTIONS[name]}))
    assert end in str(await depot.pass_by(HOUR))
