"""What the manual says goes wrong in parallel work, and each remedy."""

import asyncio
from contextlib import suppress

import pytest

from durable_conformance.testing import crash_everywhere
from durable_core import Cancelled, Failed, Finished, Retry, StepFailed
from durable_flow import GiveUp, Saga, workflow
from durable_flow.runtime import Run, revive
from examples.tests.pages import Page, settled

ONCE = Retry(attempts=1)
CANCELLED = Failed("", cancelled=True)


async def drop_hold(item: str) -> None:
    print(f"released {item}")


@workflow(name="reservation")
async def held_room(run: Run, what: str) -> None:
    async with Saga(run) as saga:
        saga.undo("release", drop_hold, what)
        await run.awaiting("confirmed", bool)


class Agency:
    """Runs a trip with a reservation as its child. The flight is down at first."""

    def __init__(self, store, clock):
        self.store, self.clock = store, clock
        self.page = Page("parallel").add_file("refunds_by_hand.py")
        self.reservation = held_room
        self.down = {"flight"}
        self.done = []

    async def do(self, what: str) -> str:
        if what in self.down:
            raise ConnectionError("the service is down")
        self.done.append(what)
        return what

    async def step(self, run, what):
        await run.step(what, self.do, what, retry=ONCE)

    async def hotel(self, run):
        await run.child("hotel", self.reservation, 1, "hotel", cancellable=True)

    async def beside_flight(self, run, branch):
        async with asyncio.TaskGroup() as group:
            group.create_task(branch)
            group.create_task(self.step(run, "flight"))

    async def start(self, trip, *value):
        self.trip = trip
        await trip.start(self.store, 1, *value)
        return await self.settle()

    async def settle(self):
        await settled(self.store, self.clock, [self.trip, self.reservation])
        return await self.trip.result(self.store, 1)

    async def cancel(self, *, dismiss=False):
        await self.trip.cancel(self.store, 1, dismiss=dismiss)
        return await self.settle()

    async def revive(self):
        self.down.clear()
        await revive(self.store, self.trip.id(1))
        return await self.settle()


@pytest.fixture
def agency(durable, clock):
    return Agency(durable, clock)


@pytest.fixture(params=["a cancellable child", "a step in finally"])
def branch(request, agency):
    async def with_finally(run):
        try:
            await run.awaiting("confirmed", bool)
        finally:
            await agency.step(run, "unlock")

    return agency.hotel if "child" in request.param else with_finally


@pytest.fixture
async def failed_group(agency, branch):
    @workflow
    async def trip(run: Run) -> None:
        try:
            await agency.beside_flight(run, branch(run))
        except* Cancelled:
            await agency.step(run, "refund")
            raise

    assert not (await agency.start(trip)).cancelled


async def test_cancel_of_such_a_failed_group_is_refused(agency, failed_group, caplog):
    assert "fails before its `except Cancelled`" in (await agency.cancel()).reason
    assert await agency.cancel(dismiss=True) == CANCELLED
    assert "refund" not in agency.done
    assert "without further cleanup" in caplog.text


async def test_revive_of_such_a_failed_group_fails_again(agency, failed_group):
    agency.down.clear()
    await agency.store.revive(agency.trip.id(1))  # `revive` refuses it after a step in `finally`
    assert not (await agency.settle()).cancelled


@pytest.mark.parametrize("down", [{"flight"}, set()], ids=["failed", "waiting"])
async def test_such_a_group_refunds_once_in_finally(agency, branch, down):
    @workflow
    async def trip(run: Run) -> None:
        is_complete = False
        try:
            await agency.beside_flight(run, branch(run))
            is_complete = True
        finally:
            if not is_complete:
                await agency.step(run, "refund")

    agency.down = down
    await agency.start(trip)
    assert await agency.cancel() == CANCELLED
    assert agency.done.count("refund") == 1


async def test_the_saga_takes_such_a_branch(agency, branch, capsys):
    agency.page["arrange"] = lambda run, item: (
        agency.step(run, item) if item == "flight" else branch(run)
    )
    assert await agency.start(agency.page["package"], ["room", "flight"]) is None
    assert await agency.cancel() == Finished(False)
    released = capsys.readouterr().out
    assert released.count("room") == released.count("flight") == 1


@pytest.mark.slow
@pytest.mark.parametrize(
    ("form", "error"), [("package", ConnectionError), ("large_package", GiveUp)]
)
async def test_no_retry_confirms_an_item_while_the_saga_cannot_release(durable, clock, form, error):
    page, done, down = (
        Page("parallel").add_file("refunds_by_hand.py"),
        [],
        {"confirm car", "release boat"},
    )

    async def confirm(item: str, key: str) -> str:
        if f"confirm {item}" in down:
            raise error("no car is left")
        done.append(f"confirm {item}")
        return item

    async def release(item: str) -> None:
        if f"release {item}" in down:
            raise ConnectionError("the service is down")
        done.append(f"release {item}")

    page.update(confirm=confirm, release=release)
    await page[form].start(durable, 1, ["car", "boat"])
    await settled(durable, clock, [page[form], page["part"]], hours=24)  # over 20 attempts
    assert not await durable.workflows(state="failed")
    down.clear()
    for one in await durable.workflows():
        await revive(durable, one.workflow)
    await settled(durable, clock, [page[form], page["part"]], hours=2)
    assert await page[form].result(durable, 1) == Finished(False)
    assert done == ["confirm boat", "release car", "release boat"]


async def test_twin_a_repeated_call_gets_the_end_of_a_cancelled_child(agency, capsys):
    """The trip has refunded by then, so `cancel` must not raise `Cancelled` at that call."""

    @workflow
    async def trip(run: Run) -> None:
        try:
            hotel = asyncio.create_task(agency.hotel(run))
            await asyncio.wait([hotel], timeout=600)
            hotel.cancel()
            with suppress(asyncio.CancelledError):
                await hotel
            await agency.step(run, "refund")
            await agency.hotel(run)
        except Cancelled:
            await agency.step(run, "refund on cancel")
            raise

    assert "hotel" in (await agency.start(trip)).reason
    assert capsys.readouterr().out == "released hotel\n"
    assert not (await agency.cancel()).cancelled
    assert await agency.cancel(dismiss=True) == CANCELLED
    assert agency.done == ["refund"]


async def test_twin_a_fallback_for_a_cancelled_child_is_undone_by_cancel(agency):
    """After `revive` the first call gets that end, and a cancelled replay has to get it too."""

    async def lodging(run):
        try:
            await agency.hotel(run)
        except StepFailed:
            await agency.step(run, "hostel")

    @workflow
    async def trip(run: Run) -> None:
        await agency.beside_flight(run, lodging(run))
        try:
            await agency.step(run, "charge")
            await run.awaiting("departed", bool)
        except Cancelled:
            await agency.step(run, "refund")
            raise

    await agency.start(trip)
    assert await agency.revive() is None
    assert await agency.cancel() == CANCELLED
    assert sorted(agency.done) == ["charge", "flight", "hostel", "refund"]


async def test_a_revived_child_compensates_after_its_own_step(agency):
    async def book_while_cancelled() -> None:
        await agency.trip.cancel(agency.store, 1)
        await agency.do("seat")

    @workflow
    async def reservation(run: Run, what: str) -> None:
        try:
            await agency.step(run, what)
            await run.step("seat", book_while_cancelled)
            await run.awaiting("departed", bool)
        except Cancelled:
            await agency.step(run, "refund")
            raise

    agency.reservation = agency.page["arrangement"] = reservation
    assert not (await agency.start(agency.page["tour"], ["flight"])).cancelled
    assert await agency.revive() == CANCELLED
    assert agency.done == ["flight", "seat", "refund"]


async def test_cancel_ends_a_loop_over_batches(agency):
    async def arrange(run, item):
        await agency.step(run, item)
        await run.awaiting(f"{item} confirmed", bool)

    @workflow
    async def trip(run: Run) -> None:
        for batch in (["flight", "car"], ["boat"]):
            await agency.page["try_all"](run, batch)

    agency.page["arrange"] = arrange
    assert await agency.start(trip) is None
    assert await agency.cancel() == CANCELLED
    assert agency.done == ["car"]


@pytest.mark.slow
@pytest.mark.parametrize("form", ["excursions", "package", "first_offer", "cruise"])
async def test_a_form_runs_and_passes_a_crash_test_without_a_warning(agency, form, caplog, recwarn):
    await agency.start(agency.page[form], ["car", "boat"])
    assert not caplog.messages
    await crash_everywhere(agency.page[form], value=["car", "boat"])
    assert not recwarn.list


# A `gather` that returns exceptions


async def test_a_workflow_that_gathers_its_cancellation_fails(agency):
    @workflow
    async def trip(run: Run) -> None:
        await asyncio.gather(run.awaiting("approved", bool), return_exceptions=True)

    assert await agency.start(trip) is None
    assert (await agency.cancel()).reason.startswith("CancellationSwallowed")
