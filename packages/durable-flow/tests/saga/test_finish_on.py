"""`Saga.finish_on`: a signal that is the point of no return."""

import asyncio
from contextlib import suppress
from functools import partial
from itertools import permutations

import pytest
from combining import in_pairs
from saga_shop import Checkout, each_cache, is_undone
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_conformance.testing import crash_everywhere, simulate
from durable_core import Finished, GiveUp, Retry, StepFailed
from durable_flow import BlockingRun, Run, workflow
from durable_flow._saga.finish_records import finishes_in
from durable_flow.runtime import cancel, revive, signal
from durable_flow.saga import Saga, Undone

COLLECTED = ("charge", "invoice")


def rental(timeout=None, *, is_def=False):
    shop = Checkout()
    shop.dispatch = lambda run, saga: saga.finish_on("collected", bool, timeout=timeout)

    def order(run: BlockingRun) -> None:
        with Saga(run) as saga:
            shop.undo(saga, "refund")
            shop.step(run, "charge")
            shop.dispatch(run, saga)
            shop.step(run, "invoice")

    if is_def:
        shop.define(workflow(order))
    return shop


def as_signal(shop, value=True):
    return signal(shop.store, ORDER, "collected", value)


def as_answer(shop, value=True):
    return shop.store.arrive(ORDER, "collected", value)


each_sender = pytest.mark.parametrize("collect", [as_signal, as_answer])
each_order = pytest.mark.parametrize("is_signal_first", [True, False])


async def collect_and_cancel(shop, collect, is_signal_first, pause=1):
    events = [partial(collect, shop), partial(cancel, shop.store, ORDER)]
    for event in events if is_signal_first else reversed(events):
        await event()
        if pause:
            await asyncio.sleep(pause)


@in_pairs(
    each_cache,
    each_sender,
    each_order,
    pytest.mark.parametrize("is_def", [False, True]),
    pytest.mark.parametrize("worker", ["is down", "waits", "is in a step"]),
)
@in_virtual_time
async def test_it_goes_by_arrival(worker, is_def, is_signal_first, collect, cache):
    """RUN-SAGA-SIGNAL"""
    shop = rental(is_def=is_def)
    shop.durations["charge"] = 20 if worker == "is in a step" else 0
    shop.durations["invoice"] = shop.durations["refund"] = 3
    async with shop.worker(cache=cache):
        await shop.start(5)
        if worker != "is down":
            await collect_and_cancel(shop, collect, is_signal_first)
            await shop.after(30)
    if worker == "is down":
        await collect_and_cancel(shop, collect, is_signal_first)
    async with shop.worker():
        ended = await shop.after(30)
    assert ended == Finished(None) if is_signal_first else ended.cancelled
    assert shop.books == (COLLECTED if is_signal_first else shop.REFUNDED)


async def beside_a_step(shop, run, saga):
    await asyncio.gather(saga.finish_on("collected", bool), shop.step(run, "pack"))


async def beside_a_sleep(shop, run, saga):
    async with asyncio.TaskGroup() as group:
        group.create_task(run.sleep("cool", seconds(20)))
        group.create_task(saga.finish_on("collected", bool))


async def in_a_handler(shop, run, saga):
    shop.hopeless.add("deliver")
    try:
        await run.step("deliver", shop.do, "deliver", failures=(GiveUp,))
    except StepFailed:
        await saga.finish_on("collected", bool)


async def in_a_timeout(shop, run, saga):
    async with asyncio.timeout(500):
        await saga.finish_on("collected", bool)


@in_pairs(
    each_cache,
    each_sender,
    each_order,
    pytest.mark.parametrize("place", [beside_a_step, beside_a_sleep, in_a_handler, in_a_timeout]),
)
@in_virtual_time
async def test_it_goes_by_arrival_wherever_it_stands(place, is_signal_first, collect, cache):
    shop = Checkout()
    shop.dispatch = partial(place, shop)
    shop.durations.update(pack=20, invoice=3, refund=3)
    async with shop.worker(cache=cache):
        await shop.start(5)
        await collect_and_cancel(shop, collect, is_signal_first, pause=0)
        ended = await shop.after(60)
    assert ended == Finished(None) if is_signal_first else ended.cancelled
    assert {*shop.books} - {"pack"} == {*(COLLECTED if is_signal_first else shop.REFUNDED)}


@in_pairs(
    each_sender,
    pytest.mark.parametrize("request_", ["cancel", "deadline", "deadline, then cancel"]),
    pytest.mark.parametrize(
        "order", list(permutations(["timeout", "cancel", "signal"])), ids=" ".join
    ),
)
@in_virtual_time
async def test_no_signal_counts_after_a_cancellation_in_an_outage(order, request_, collect):
    """RUN-SAGA-SIGNAL"""
    after = {event: seconds(100 * number) for number, event in enumerate(order, 1)}
    shop = rental(after["timeout"])
    async with shop.worker():
        await shop.start(deadline=None if request_ == "cancel" else after["cancel"])
    for event in order:
        await asyncio.sleep(100)
        if event == "signal":
            await collect(shop)
        elif event == request_:
            await cancel(shop.store, ORDER)
    if request_ == "deadline, then cancel":
        await cancel(shop.store, ORDER)
    async with shop.worker():
        assert await shop.after(30) is not None
    assert shop.books == (COLLECTED if after["signal"] < after["cancel"] else shop.REFUNDED)


@each_cache
@pytest.mark.parametrize("is_def", [False, True])
@in_virtual_time
async def test_its_timeout_undoes_the_block_for_good(is_def, cache):
    """RUN-SAGA-SIGNAL"""
    shop = rental(seconds(10), is_def=is_def)
    shop.down.add("refund")
    async with shop.worker(cache=cache):
        await shop.start()
        assert not (await as_signal(shop)).first
        assert "undone: 'collected' did not come within 0:00:10" in (await shop.repair()).reason
    assert shop.books == shop.REFUNDED


@each_cache
@each_order
@in_virtual_time
async def test_a_block_may_remind_and_wait_again(is_signal_first, cache):
    shop = Checkout()

    async def dispatch(run, saga):
        with suppress(GiveUp):
            return await saga.finish_on("collected", bool, timeout=seconds(10))
        await shop.step(run, "remind")
        await saga.finish_on("collected", bool, timeout=seconds(100))

    shop.dispatch = dispatch
    async with shop.worker(cache=cache):
        await shop.start()
    await collect_and_cancel(shop, as_signal, is_signal_first)
    async with shop.worker(cache=cache):
        assert await shop.after(30) is not None
    assert shop.books == ("charge", "remind", "invoice" if is_signal_first else "refund")


@pytest.mark.parametrize("value", [None, False])
@in_virtual_time
async def test_it_returns_any_signal_and_nothing_undoes_the_block_then(value):
    shop, got = Checkout(), []

    async def dispatch(run, saga):
        got.append(await saga.finish_on("collected", object, timeout=seconds(100)))
        raise GiveUp("too late")

    shop.dispatch = dispatch
    async with shop.worker():
        await shop.start()
        await as_signal(shop, value)
        assert not is_undone(await shop.after(5))
    assert (got, shop.books) == ([value], ("charge",))
    (finish,) = finishes_in(await shop.records())
    assert (finish.step, finish.answer) == ("collected", "succeeded")


@in_virtual_time
async def test_a_mistyped_signal_does_not_keep_a_cancellation_from_undoing_the_block():
    shop = rental()
    shop.durations["charge"] = 20
    async with shop.worker():
        await shop.start(5)
        await as_signal(shop, "soon")
        assert (await shop.cancel(60)).cancelled
    assert shop.books == shop.REFUNDED


@in_virtual_time
async def test_an_answer_that_cannot_be_read_has_come_all_the_same():
    shop = rental()
    async with shop.worker():
        await shop.start()
        await shop.store.checkpointer.supply(ORDER, "collected", "soon")
        await shop.cancel(60)
    assert shop.books == ("charge",)


@in_virtual_time
async def test_a_failure_beside_it_undoes_the_block():
    shop = Checkout()
    shop.hopeless.add("pack")
    shop.dispatch = partial(beside_a_step, shop)
    assert is_undone(await shop.run_order())
    assert shop.books == shop.REFUNDED


@in_virtual_time
async def test_it_is_refused_in_nested_sagas():
    async def dispatch(run, _):
        async with Saga(run) as inner:
            await inner.finish_on("collected", bool)

    shop = Checkout()
    shop.dispatch = dispatch
    assert "calls saga.finish_on('collected') in nested sagas" in (await shop.run_order()).reason


@each_cache
@each_order
@pytest.mark.parametrize("request_", ["cancel", "deadline"])
@pytest.mark.parametrize("is_shielded", [False, True])
@in_virtual_time
async def test_the_cancellation_of_a_parent_counts_from_its_arrival(
    is_shielded, request_, is_signal_first, cache
):
    """RUN-SAGA-SIGNAL"""
    shop = rental()

    @shop.define
    async def parcel(run):
        await shop.order(run)

    @shop.define
    async def order(run):
        child = run.child("rent", "parcel/1", returns=object)
        await (asyncio.shield(child) if is_shielded else child)

    async with shop.worker(cache=cache):
        await shop.start(5, deadline=seconds(15) if request_ == "deadline" else None)
    for event in ("signal", "cancel") if is_signal_first else ("cancel", "signal"):
        if event == "signal":
            await signal(shop.store, "parcel/1", "collected", True)
        elif event == request_:
            await cancel(shop.store, ORDER)
        await asyncio.sleep(20)
    async with shop.worker(cache=cache):
        assert await shop.after(90) is not None
    assert shop.books == (COLLECTED if is_signal_first or is_shielded else shop.REFUNDED)


async def under_a_timeout(run, saga):
    try:
        async with asyncio.timeout(100):
            await saga.finish_on("collected", bool)
    except TimeoutError:
        raise GiveUp("not collected") from None


async def in_a_race(run, saga):
    collected = asyncio.create_task(saga.finish_on("collected", bool))
    declined = asyncio.create_task(run.awaiting("declined", bool))
    await asyncio.wait([collected, declined], return_when=asyncio.FIRST_COMPLETED)
    declined.cancel()
    if collected.cancel():
        raise GiveUp("declined")


@pytest.mark.parametrize("dispatch", [under_a_timeout, in_a_race])
@in_virtual_time
async def test_a_block_that_misses_its_signal_fails_until_its_code_is_fixed(dispatch):
    """RUN-SAGA-SIGNAL"""
    shop = Checkout()
    shop.dispatch = dispatch
    async with shop.worker():
        await shop.start(5)
    await as_signal(shop)
    await signal(shop.store, ORDER, "declined", True)
    await asyncio.sleep(200)
    async with shop.worker():
        assert "cancelled although the signal had come" in (await shop.after(5)).reason
        shop.dispatch = lambda run, saga: saga.finish_on("collected", bool)
        assert await revive(shop.store, ORDER)
        assert await shop.after(5) == Finished(None)
    assert shop.books == COLLECTED


@pytest.mark.parametrize("dispatch", [under_a_timeout, in_a_race])
@in_virtual_time
async def test_twin_a_block_that_stops_waiting_before_the_signal_is_undone(dispatch):
    shop = Checkout()
    shop.dispatch = dispatch
    async with shop.worker():
        await shop.start(5)
        await signal(shop.store, ORDER, "declined", True)
        assert is_undone(await shop.after(200))
    assert shop.books == shop.REFUNDED


async def with_a_bug(shop, run):
    raise KeyError("address")


async def with_an_added_step(shop, run):
    await shop.step(run, "audit")


@each_sender
@each_order
@pytest.mark.parametrize("change", [with_a_bug, with_an_added_step])
@in_virtual_time
async def test_a_deploy_that_hides_its_signal_holds_the_undos(change, is_signal_first, collect):
    """RUN-SAGA-SIGNAL: a signal after the cancellation holds nothing."""
    shop = rental()
    released = shop.dispatch

    async def deployed(run, saga):
        await change(shop, run)
        await released(run, saga)

    async with shop.worker():
        await shop.start(5)
    await collect_and_cancel(shop, collect, is_signal_first)
    shop.dispatch = deployed
    async with shop.worker():
        ended = await shop.after(5)
    if is_signal_first:
        assert shop.books == ("charge",)
        assert ended is None if change is with_a_bug else "would miss 'collected'" in ended.reason
        shop.dispatch = released
        await revive(shop.store, ORDER)
        async with shop.worker():
            assert await shop.after(600) == Finished(None)
    assert shop.books == (COLLECTED if is_signal_first else shop.REFUNDED)


@each_sender
@pytest.mark.parametrize("call", ["undo: (blocked)", "collected"])
@in_virtual_time
async def test_one_give_up_runs_the_undos_that_a_hidden_signal_holds(call, collect):
    shop = rental()
    async with shop.worker():
        await shop.start(5)
    await collect_and_cancel(shop, collect, is_signal_first=True)
    shop.dispatch = lambda run, _: with_a_bug(shop, run)
    async with shop.worker():
        assert await shop.after(5) is None
        await cancel(shop.store, ORDER, give_up=call)
        assert (await shop.after(60)).cancelled
    assert shop.books == shop.REFUNDED


@pytest.mark.slow
@pytest.mark.parametrize("answers", [{"unlocked": True}, {}])
async def test_it_survives_a_crash_at_each_store_call(answers):
    async def do() -> None:
        pass

    @workflow(retry=Retry.forever())
    async def ride(run: Run) -> bool:
        with suppress(Undone):
            async with Saga(run) as saga:
                saga.undo("refund", do)
                await run.step("charge", do)
                await saga.finish_on("unlocked", bool, timeout=seconds(100))
                await run.step("bill", do)
                return True
        return False

    assert (await crash_everywhere(ride, answers)).value == bool(answers)


@pytest.mark.slow
async def test_it_does_all_or_nothing_under_each_fault():
    books: set[str] = set()

    async def do(action: str) -> None:
        books.add(action)

    @workflow(retry=Retry.forever())
    async def ride(run: Run) -> None:
        async with Saga(run) as saga:
            saga.undo("refund", do, "refund")
            await run.step("charge", do, "charge")
            await saga.finish_on("unlocked", bool, timeout=seconds(86_400))
            await run.step("bill", do, "bill")

    async def scenario(sim):
        books.clear()
        await ride.start(sim.store, 1)
        await ride.signal(sim.store, 1, "unlocked", True)
        is_ridden = await sim.run(until=ride.id(1)) == Finished(None)
        assert books - {"charge"} == ({"bill"} if is_ridden else {"refund"})
        assert is_ridden or sim.cancelled

    await simulate(scenario, [ride])
