"""A cancellation counts from its arrival, reaches every branch, and is not outrun."""

import asyncio
from contextlib import suppress
from datetime import timedelta

import pytest
from services import CANCELLED, HOUR, ID, has_failed

from durable_core import Again, Cancelled, Fenced, Finished, Worker, start

SECOND = timedelta(seconds=1)
SLEEPS = pytest.mark.parametrize(
    "sleep",
    [lambda run, name: run.sleep(name, HOUR), lambda _run, _name: asyncio.sleep(3600)],
    ids=["run", "asyncio"],
)


def cooling_off(w, sleep=lambda run, name: run.sleep(name, HOUR)):
    async def pay(run, item="tea"):
        await w.step(run, f"charge {item}")
        try:
            await sleep(run, f"cooling off {item}")
        except Cancelled:
            await w.step(run, f"refund {item}")
            raise

    return pay


@SLEEPS
@pytest.mark.parametrize("is_in_time", [True, False])
async def test_a_late_worker_refunds_only_for_a_cancellation_in_time(w, sleep, is_in_time):
    await w.start(cooling_off(w, sleep))
    w.clock.advance(HOUR / 2 if is_in_time else 2 * HOUR)
    await w.cancel()
    w.clock.advance(2 * HOUR)
    assert await w.work() == (CANCELLED if is_in_time else Finished(None))
    assert ("refund tea" in w.done) == is_in_time


@SLEEPS
async def test_each_parallel_branch_is_refunded_after_an_outage(w, sleep):
    pay = cooling_off(w, sleep)

    async def main(run):
        await asyncio.gather(pay(run, "tea"), pay(run, "jam"))

    await w.start(main)
    await w.cancel()
    w.clock.advance(2 * HOUR)
    assert await w.work() == CANCELLED
    assert sorted(w.done[2:]) == ["refund jam", "refund tea"]


async def test_a_deadline_in_a_sleep_counts_however_late_the_worker_is(w):
    w.functions["main"] = cooling_off(w)
    await start(w.store, ID, deadline=HOUR / 2)
    await w.work()
    w.clock.advance(2 * HOUR)
    assert (await w.work()).cancelled
    assert w.done == ["charge tea", "refund tea"]


# Children


async def begin_family(w, *, levels=1, around=lambda call: call, **options):
    """Only `work_below` runs the child that pays."""

    def pay(run):
        return around(run.child("pay", "pay/1", returns=object, queue="below"))

    async def main(run):
        await (pay(run) if levels == 1 else run.child("order", "order/1", returns=object))

    async def order(run):
        await pay(run)

    w.functions |= {"main": main, "order": order}
    await start(w.store, ID, **options)
    await w.work()
    await work_below(w)


async def work_below(w):
    await Worker(w.store.in_queue("below")).settle({"pay": cooling_off(w)})


async def work_from_below(w):
    for _ in range(3):
        await work_below(w)
        await w.work()
        w.clock.advance(SECOND)
    return await w.result(ID)


@pytest.mark.parametrize("levels", [1, 2])
@pytest.mark.parametrize("by_deadline", [False, True])
async def test_a_childs_timer_does_not_beat_its_parents_cancellation(w, levels, by_deadline):
    await begin_family(w, levels=levels, deadline=HOUR / 2 if by_deadline else None)
    if not by_deadline:
        await w.cancel()
    w.clock.advance(2 * HOUR)
    assert (await work_from_below(w)).cancelled
    assert w.done == ["charge tea", "refund tea"]


async def test_a_childs_timer_counts_if_it_was_due_before_its_parents_cancellation(w):
    await begin_family(w)
    w.clock.advance(2 * HOUR)
    await w.cancel()
    assert (await work_from_below(w), w.done) == (Finished(None), ["charge tea"])


async def test_a_shielded_child_goes_on_once_its_parent_has_said_so(w):
    await begin_family(w, around=asyncio.shield)
    await w.cancel()
    w.clock.advance(2 * HOUR)
    assert (await work_from_below(w), w.done) == (Finished(None), ["charge tea"])


async def test_a_child_does_not_wait_forever_for_a_parent_without_a_worker(w, caplog):
    await begin_family(w)
    await w.cancel()
    for expected in None, Finished(None):
        w.clock.advance(2 * HOUR)
        await work_below(w)
        assert await w.result("pay/1") == expected
    assert "no worker has passed its parent's cancellation on" in caplog.text


# `Again`


async def test_again_does_not_outrun_a_deadline(w):
    async def main(run):
        try:
            await run.awaiting("never", bool)
        except Cancelled:
            await w.step(run, "close")
        return Again(None)

    w.functions["main"] = main
    await start(w.store, ID, deadline=HOUR / 2)
    assert (await w.work(1)).cancelled
    assert w.done == ["close"]


@pytest.mark.parametrize("calls", ["none", "shielded", "in finally"])
async def test_iterations_without_a_call_that_could_raise_it_end_as_cancelled(w, calls, caplog):
    async def main(run):
        if calls == "shielded":
            await asyncio.shield(w.step(run, "bill"))
        try:
            return Again(None)
        finally:
            if calls == "in finally":
                await w.step(run, "bill")

    w.functions["main"] = main
    await start(w.store, ID)
    if calls == "shielded":
        w.during["bill"] = w.cancel
    else:
        await w.cancel()
    assert (await w.work(), w.done) == (CANCELLED, ["bill"] * (calls != "none"))
    is_raised = calls == "shielded"  # in the next iteration, whose shield does not open
    assert ("returns Again, and ends as cancelled" in caplog.text) != is_raised


# A `Cancelled` that no code has caught


async def as_a_result(run):
    await asyncio.gather(run.awaiting("paid", bool), return_exceptions=True)


async def in_another_task(run):
    await asyncio.create_task(as_a_result(run))


async def until_the_first_exception(run):
    tasks = [asyncio.create_task(run.awaiting(name, bool)) for name in "ab"]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)


async def through_a_callback(run):
    errors = asyncio.Queue()
    paid = asyncio.create_task(run.awaiting("paid", bool))
    paid.add_done_callback(lambda task: errors.put_nowait(task.cancelled() or task.exception()))
    await errors.get()


@pytest.mark.parametrize(
    "way", [as_a_result, in_another_task, until_the_first_exception, through_a_callback]
)
@pytest.mark.parametrize("then", ["return", "step", "step in except"])
async def test_a_workflow_that_has_not_caught_it_neither_ships_nor_succeeds(w, way, then):
    async def main(run):
        if then == "step in except":
            try:
                raise KeyError
            except KeyError:
                await way(run)
                return await w.step(run, "ship")
        await way(run)
        return then == "return" or await w.step(run, "ship")

    await w.start(main)
    await w.cancel()
    ended = await w.work()
    assert not w.tried
    is_refused = way is as_a_result and then != "return"
    assert has_failed(ended, "as a value") if is_refused else ended == CANCELLED


async def test_a_gathered_cancellation_runs_its_refund_once_the_code_raises_it(w):
    is_mended = False

    async def main(run):
        [outcome] = await asyncio.gather(run.awaiting("paid", bool), return_exceptions=True)
        try:
            if is_mended:
                raise outcome
        except Cancelled:
            await w.step(run, "refund")
            raise
        await w.step(run, "refund")

    await w.start(main)
    await w.cancel()
    assert has_failed(await w.work(), "as a value")
    is_mended = True
    await w.retry()
    assert (await w.work(), w.done) == (CANCELLED, ["refund"])


@pytest.mark.parametrize("hidden", ["charge", "trial"])
async def test_a_cancellation_at_an_added_step_is_refused_until_that_is_patched(w, hidden):
    def version(added):
        async def main(run):
            if added == "bare" or (added == "patched" and await run.patched("audit")):
                await w.step(run, "audit")
            try:
                if hidden == "charge":
                    await w.step(run, "charge")
                await run.sleep("trial", 99 * HOUR)
            except Cancelled:
                await w.step(run, "refund")
                raise

        return main

    await w.start(version(None))
    w.functions["main"] = version("bare")
    await w.cancel()
    assert has_failed(await w.work(3), f"would hide {hidden!r}")
    w.functions["main"] = version("patched")
    await w.retry()
    assert await w.work() == CANCELLED
    assert w.tried == ["charge"] * (hidden == "charge") + ["refund"]


# A commit in flight


async def test_a_commit_whose_connection_broke_does_not_land_after_a_refund(w, monkeypatch):
    transact = w.store.checkpointer.transact
    in_flight = []

    async def cut_off(*arguments):
        monkeypatch.setattr(w.store.checkpointer, "transact", transact)
        in_flight.append(arguments)
        raise ConnectionError

    async def main(run):
        try:
            await run.transact("book", lambda _: w.done.append("book"), object)
        except Exception:
            await w.step(run, "refund")
        await w.step(run, "mail")

    async def land():
        with suppress(Fenced):
            await transact(*in_flight[0])

    monkeypatch.setattr(w.store.checkpointer, "transact", cut_off)
    w.during |= {"refund": land, "mail": land}
    await w.start(main)
    assert (await w.work(1), w.done) == (Finished(None), ["book", "mail"])


async def test_a_connection_error_of_the_operation_itself_reaches_the_workflow(w):
    def book(_):
        raise ConnectionError

    async def main(run):
        with suppress(ConnectionError):
            await run.transact("book", book, object)
        return await w.step(run, "refund")

    assert await w.start(main) == Finished("refund")


@pytest.mark.parametrize("has_crashed", [False, True])
async def test_a_first_shield_opens_only_if_a_pass_may_have_begun_it(w, has_crashed):
    async def main(run):
        await asyncio.shield(w.step(run, "charge"))
        await run.sleep("pause", HOUR)

    w.functions["main"] = main
    await start(w.store, ID)
    if has_crashed:
        assert await w.store.begin(SECOND, HOUR)  # by a worker that dies
    await w.cancel()
    assert await w.work(1) == CANCELLED
    assert w.done == ["charge"] * has_crashed
