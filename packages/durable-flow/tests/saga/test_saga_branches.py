"""The branches of a block stop before its undos, and sagas nest or run side by side."""

import asyncio
from contextlib import suppress

import pytest
from combining import in_pairs, in_turn
from saga_shop import Shop, each_cache, is_undone
from timed_family import ORDER
from timed_world import in_virtual_time, seconds

from durable_core import Finished, GiveUp, Retry, StepFailed
from durable_flow import Limit, result_of
from durable_flow.runtime import revive, signal, start
from durable_flow.saga import Undone

HOUR = seconds(3600)
HOURLY = Retry(first=HOUR, most=HOUR)
LOCK = Limit("lock", at_once=1)


async def in_a_group(*branches):
    async with asyncio.TaskGroup() as group:
        for branch in branches:
            group.create_task(branch)


each_join = pytest.mark.parametrize("join", [asyncio.gather, in_a_group])


async def ship_later(shop, run, action="ship"):
    await run.sleep(f"before {action}", seconds(1))
    await shop.step(run, action)


async def hold(run):
    async with run.hold("lock", LOCK):
        await run.awaiting("never", bool)


WAITS = {
    "signal": lambda shop, run: run.awaiting("packed", bool),
    "message": lambda shop, run: run.receive("packed", bool, after=None),
    "sleep": lambda shop, run: run.sleep("packed", seconds(40)),
    "backoff": lambda shop, run: shop.step(run, "pack", HOURLY),
    "each": lambda shop, run: run.each("pack", shop.do, ["pack"] * 3, retry=HOURLY),
    "limit": lambda shop, run: run.step("pack", shop.do, "pack", limit=LOCK),
    "hold": lambda shop, run: hold(run),
    "result": lambda shop, run: result_of(run, "other", "hold/1", object),
    "event": lambda shop, run: asyncio.Event().wait(),
    "timer": lambda shop, run: asyncio.sleep(3600),
    "shield": lambda shop, run: asyncio.shield(run.awaiting("packed", bool)),
}


@in_turn(each_cache, pytest.mark.parametrize("wait", WAITS))
@in_virtual_time
async def test_a_branch_that_only_waits_holds_up_no_undo(wait, cache, caplog):
    async def waiting(run):
        await WAITS[wait](shop, run)
        shop.done.append("went on")

    shop = Shop(lambda run: asyncio.gather(waiting(run), ship_later(shop, run)))
    shop.down = {"ship", "pack", "refund"}
    shop.define(hold)
    await start(shop.store, "hold/1")
    async with shop.worker(cache=cache):
        await shop.start(wait=3)
        assert shop.tried["refund"]
        await shop.store.checkpointer.supply(ORDER, "packed", True)  # no replay may take it
        await shop.after(50)
        assert is_undone(await shop.repair())
    assert shop.done == ["charge", "refund"]
    assert [line for line in caplog.messages if "cannot" not in line] == []


NEW_CALLS = {
    "step": lambda shop, run: shop.step(run, "next"),
    "each": lambda shop, run: run.each("next", shop.do, ["a", "b"]),
    "transact": lambda shop, run: run.transact("next", lambda _: shop.done.append("next"), object),
    "child": lambda shop, run: run.child("next", "parcel/a", "a", returns=object),
    "children": lambda shop, run: run.children("next", "parcel", ["a", "b"], returns=object),
    "sleep": lambda shop, run: run.sleep("next", HOUR),
    "wait": lambda shop, run: run.awaiting("next", bool),
    "hold": lambda shop, run: run.hold("next", LOCK).__aenter__(),
    "queue": lambda shop, run: asyncio.Queue().get(),
}


@pytest.mark.parametrize("call", NEW_CALLS)
@in_virtual_time
async def test_a_running_step_is_awaited_and_the_next_call_is_refused(call):
    """RUN-SAGA-STOP"""
    shop = Shop(down={"ship", "unpack"})
    shop.durations["pack"] = 10

    @shop.define
    async def order(run):
        async def pack():
            await shop.step(run, "pack")
            shop.undo(saga, "unpack")
            await NEW_CALLS[call](shop, run)

        async with shop.paid(run) as saga:
            await asyncio.gather(pack(), shop.step(run, "ship"))

    async with shop.worker():
        await shop.start()
        assert is_undone(await shop.repair())
    assert shop.done == ["charge", "pack", "unpack", "refund"]
    assert not [key for key in await shop.store.checkpointer.load(ORDER) if "next" in key]


@each_join
@pytest.mark.parametrize("is_running", [False, True])
@in_virtual_time
async def test_the_cleanup_of_a_branch_runs_before_the_undos(join, is_running):
    async def locked(run):
        try:
            await (shop.step(run, "pack") if is_running else run.awaiting("packed", bool))
        finally:
            await run.each("unlock", shop.do, ["unlock"], retry=Retry())

    shop = Shop(lambda run: join(locked(run), ship_later(shop, run)), down={"ship", "unlock"})
    shop.durations["pack"] = 5
    async with shop.worker():
        assert await shop.start() is None
        assert is_undone(await shop.repair())
    assert [one for one in shop.done if one != "pack"] == ["charge", "unlock", "refund"]


@in_pairs(
    each_cache,
    each_join,
    pytest.mark.parametrize("neighbour", ["saga", "step"]),
    pytest.mark.parametrize("wait", ["signal", "event", "own failure"]),
)
@in_virtual_time
async def test_a_saga_beside_a_failing_one_is_undone_too(join, neighbour, wait, cache):
    shop = Shop(down={"ship", "ship b", "refund b"})

    async def failing(run):
        async with shop.paid(run, "a"):
            await ship_later(shop, run)

    async def other(run):
        async with shop.paid(run, "b"):
            await (WAITS[wait](shop, run) if wait in WAITS else shop.step(run, "ship b"))

    @shop.define
    async def order(run):
        await join(failing(run) if neighbour == "saga" else ship_later(shop, run), other(run))

    async with shop.worker(cache=cache):
        assert await shop.start() is None
        assert "cannot ship" in (await shop.repair()).reason
        assert (await shop.cancel()).cancelled
    assert shop.done[-1] == "refund b"
    assert sorted(shop.done) in (
        ["charge a", "charge b", "refund a", "refund b"],
        ["charge b", "refund b"],
    )


@each_join
@pytest.mark.parametrize("has_bug", [False, True])
@in_virtual_time
async def test_a_cancel_undoes_each_of_several_sagas(join, has_bug):
    shop = Shop(down={"refund b"})

    async def book(run, item):
        async with shop.paid(run, item):
            await run.sleep(f"pack {item}", seconds(1) if has_bug and item == "a" else HOUR)
            raise KeyError("address")

    @shop.define
    async def order(run):
        await join(*(book(run, item) for item in "abc"))

    async with shop.worker():
        await shop.start()
        await shop.cancel()
        assert (await shop.repair()).cancelled
    assert sorted(shop.done[3:]) == ["refund a", "refund b", "refund c"]


@in_virtual_time
async def test_twin_a_saga_beside_a_caught_failure_completes():
    shop = Shop(down={"ship a"})

    async def book(run, item, pause):
        with suppress(Undone):
            async with shop.paid(run, item):
                await run.sleep(item, seconds(pause))
                await shop.step(run, f"ship {item}")

    @shop.define
    async def order(run):
        await asyncio.gather(book(run, "a", 1), book(run, "b", 9))

    assert await shop.run_order() == Finished(None)
    assert shop.done[2:] == ["refund a", "ship b"]


@each_cache
@each_join
@in_virtual_time
async def test_open_inner_sagas_are_undone_first_and_a_completed_one_stays(join, cache):
    async def inner(run, item, pause):
        async with shop.paid(run, item):
            await run.sleep(item, seconds(pause))
            await shop.step(run, f"ship {item}")

    shop = Shop(lambda run: join(inner(run, "a", 1), inner(run, "b", 2), inner(run, "c", 20)))
    shop.down = {"ship b", "refund c"}
    async with shop.worker(cache=cache):
        await shop.start()
        assert (await shop.repair()).reason.startswith("undone: 'ship b' failed")
    assert shop.done[4:] == ["ship a", "refund b", "refund c", "refund"]


@in_virtual_time
async def test_a_timeout_around_the_block_undoes_it():
    shop = Shop(lambda run: run.awaiting("packed", bool), down={"refund"})

    @shop.define
    async def order(run):
        try:
            async with asyncio.timeout(5):
                await shop.order(run)
        except TimeoutError:
            return "late"

    async with shop.worker():
        await shop.start()
        await signal(shop.store, ORDER, "packed", True)
        assert await shop.repair() == Finished("late")
    assert shop.done == ["charge", "refund"]


@in_virtual_time
async def test_a_return_undoes_a_saga_that_is_left_behind():
    shop = Shop(lambda run: run.awaiting("packed", bool), down={"refund"})

    @shop.define
    async def order(run):
        booking = asyncio.create_task(shop.order(run))
        await run.sleep("patience", seconds(5))
        return booking.done()

    async with shop.worker():
        assert await shop.start() is None
        assert await shop.repair() == Finished(False)
    assert shop.done == ["charge", "refund"]


@in_virtual_time
async def test_a_later_cancel_passes_an_undone_block():
    shop = Shop(lambda run: asyncio.gather(run.awaiting("packed", bool), ship_later(shop, run)))
    shop.down = {"ship"}

    @shop.define
    async def order(run):
        with suppress(Undone):
            await shop.order(run)
        async with shop.paid(run, "b"):
            await run.awaiting("packed", bool)

    async with shop.worker():
        await shop.start()
        assert (await shop.cancel()).cancelled
    assert shop.done == ["charge", "refund", "charge b", "refund b"]


@pytest.mark.parametrize("is_undone_later", [False, True])
@in_virtual_time
async def test_twin_a_block_completes_after_it_has_caught_an_inner_undone(is_undone_later):
    async def body(run):
        async with shop.paid(run, "a"):
            with suppress(Undone):
                async with shop.paid(run, "b"):
                    await asyncio.gather(run.awaiting("packed", bool), shop.step(run, "ship"))
        if is_undone_later:
            raise GiveUp("too late")

    shop = Shop(body, down={"ship", "refund"})
    async with shop.worker():
        await shop.start()
        assert is_undone(await shop.repair()) == is_undone_later
    assert shop.done[3:] == ["refund b", *["refund"] * is_undone_later]


@pytest.mark.parametrize("is_cancelled", [False, True])
@pytest.mark.parametrize("shape", ["semaphore", "pool", "long each", "race"])
@in_virtual_time
async def test_queued_work_does_not_begin_after_the_undo(shape, is_cancelled, caplog):
    async def body(run):
        slots, queue = asyncio.Semaphore(2), asyncio.Queue()

        async def pack_one(number):
            async with slots:
                await run.step(f"pack {number}", shop.do, "pack")

        async def consume():
            while True:
                await pack_one(await queue.get())
                queue.task_done()

        async def pack():
            if shape == "semaphore":
                await asyncio.gather(*map(pack_one, range(20)))
            elif shape == "long each":
                await run.each("pack", shop.do, ["pack"] * 300, at_once=2)
            elif shape == "race":
                rivals = [asyncio.create_task(run.awaiting(name, bool)) for name in "ab"]
                await asyncio.wait(rivals, return_when=asyncio.FIRST_COMPLETED)
                await shop.step(run, "won")
            else:
                for number in range(20):
                    queue.put_nowait(number)
                await asyncio.gather(consume(), consume(), queue.join())

        other = run.awaiting("paid", bool) if is_cancelled else ship_later(shop, run)
        await asyncio.gather(pack(), other)

    shop = Shop(body, down={"ship", "refund"})
    shop.durations["pack"] = 5
    async with shop.worker():
        await shop.start(wait=2)
        await (shop.cancel(wait=5) if is_cancelled else shop.after(5))
        assert shop.tried["refund"]
        assert (await shop.repair()).cancelled == is_cancelled
    assert shop.done == ["charge", *["pack"] * (0 if shape == "race" else 2), "refund"]
    assert [line for line in caplog.messages if "cannot" not in line and "undo: " not in line] == []


@pytest.mark.parametrize("is_fixed", [False, True])
@pytest.mark.parametrize("is_cancelled", [False, True])
@in_virtual_time
async def test_an_inner_saga_that_a_bug_has_ended_is_undone_with_the_outer_one(
    is_cancelled, is_fixed
):
    shop, has_bug = Shop(down={"unpack"}), True

    @shop.define
    async def order(run):
        async with shop.paid(run) as saga:
            with suppress(KeyError):
                async with shop.paid(run, "a"):
                    if has_bug:
                        raise KeyError("address")
            shop.undo(saga, "unpack")
            if is_cancelled:
                await run.awaiting("packed", bool)
            raise GiveUp("no address")

    async with shop.worker():
        await shop.start()
        if is_cancelled:
            await shop.cancel()
        has_bug = not is_fixed
        assert (await shop.repair()).cancelled == is_cancelled
    assert shop.done == ["charge", "charge a", "unpack", "refund a", "refund"]


async def bug_after_a_while(run):
    await run.sleep("a while", seconds(5))
    raise KeyError("address")


@pytest.mark.parametrize("place", ["member", "body", "inner group", "beside the body"])
@pytest.mark.parametrize("is_cancelled", [False, True])
@in_virtual_time
async def test_a_bug_in_a_group_around_the_saga_undoes_nothing(place, is_cancelled):
    shop, has_bug = Shop(lambda run: run.awaiting("packed", bool), down={"refund"}), True

    @shop.define
    async def order(run):
        async with asyncio.TaskGroup() as group:
            saga = shop.order(run)
            sibling = bug_after_a_while(run) if has_bug else run.sleep("a while", HOUR)
            if place == "body":
                group.create_task(sibling)
                await saga
            elif place == "beside the body":
                group.create_task(saga)
                await sibling
            else:
                group.create_task(sibling)
                group.create_task(saga if place == "member" else in_a_group(saga))

    async with shop.worker():
        assert "KeyError" in (await shop.start()).reason
        assert "refund" not in shop.tried
        if is_cancelled:
            await shop.cancel()
            assert (await shop.repair()).cancelled
        else:
            has_bug = False
            await signal(shop.store, ORDER, "packed", True)
            await revive(shop.store, ORDER)
            assert await shop.repair() == Finished(None)
    assert shop.done == ["charge", *["refund"] * is_cancelled]


@each_cache
@pytest.mark.parametrize("place", ["member", "body"])
@pytest.mark.parametrize(
    ("failing", "handler"), [("saga", "apologize"), ("step", "report"), ("veto", "report")]
)
@in_virtual_time
async def test_a_group_raises_undone_only_if_the_saga_itself_fails(failing, handler, place, cache):
    async def sibling(run):
        await run.sleep("a while", HOUR if failing == "saga" else seconds(1))
        if failing == "veto":
            raise GiveUp("not approved")
        await shop.step(run, "approve")

    async def body(run):
        await (ship_later(shop, run) if failing == "saga" else run.awaiting("packed", bool))

    shop = Shop(body, down={"ship", "approve", "refund"})

    @shop.define
    async def order(run):
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(sibling(run))
                if place == "member":
                    group.create_task(shop.order(run))
                else:
                    await shop.order(run)
        except* Undone:
            await shop.step(run, "apologize")
        except* StepFailed, GiveUp:
            await shop.step(run, "report")
        await run.sleep("until a replay", seconds(10))

    async with shop.worker(cache=cache):
        assert await shop.start() is None
        assert shop.done == ["charge"]
        assert await shop.repair() == Finished(None)
    assert shop.done == ["charge", "refund", handler]


@in_virtual_time
async def test_no_retry_is_advised_after_a_timeout_around_the_block(caplog):
    shop = Shop(lambda run: run.awaiting("packed", bool))

    @shop.define
    async def order(run):
        async with asyncio.timeout(5):
            await shop.order(run)

    assert is_undone(await shop.run_order())
    assert "a retry cannot help" in caplog.text
    assert "durable retry" not in caplog.text


@in_virtual_time
async def test_the_log_names_an_undo_that_a_bug_beside_the_saga_holds_up(caplog):
    shop = Shop(down={"ship", "refund"})

    @shop.define
    async def order(run):
        await asyncio.gather(shop.order(run), bug_after_a_while(run))

    async with shop.worker():
        await shop.start()
        assert "still owes 'undo: refund'" in caplog.text
        shop.down.clear()
        await shop.cancel()
    assert shop.done == ["charge", "refund"]


@in_turn(
    each_cache, pytest.mark.parametrize("shape", ["plain", "saga in a task", "step in a task"])
)
@in_virtual_time
async def test_a_cancel_undoes_a_saga_in_an_except_block(shape, cache, caplog):
    shop = Shop(down={"ship"})

    async def fallback(run):
        async with shop.paid(run, "b"):
            try:
                shipping = shop.step(run, "ship", HOURLY)
                await (asyncio.gather(shipping) if shape == "step in a task" else shipping)
            finally:
                await shop.step(run, "close")

    @shop.define
    async def order(run):
        try:
            async with shop.paid(run, "a"):
                raise GiveUp("sold out")
        except Undone:
            await (asyncio.gather(fallback(run)) if shape == "saga in a task" else fallback(run))

    async with shop.worker(cache=cache):
        await shop.start()
        assert (await shop.cancel()).cancelled
    assert shop.done == ["charge a", "refund a", "charge b", "close", "refund b"]
    assert "landed in a cleanup" not in caplog.text
