"""No deploy makes an undone block go on, and none drops an undo silently."""

import asyncio
from contextlib import suppress

import pytest
from combining import in_turn
from saga_shop import Shop, is_undone
from timed_family import ORDER, send
from timed_world import in_virtual_time, seconds

from durable_core import Finished, GiveUp
from durable_flow import Retry, current_step, workflow
from durable_flow.fork import fork
from durable_flow.runtime import cancel, result, revive, signal, status
from durable_flow.saga import Saga, Undone


def deploy(shop, *lines, before=None, waits=False):
    """Defines the order. A line is an action, "undo" and an action, or a function of the run."""

    @shop.define
    async def order(run):
        if before:
            await before(run)
        with suppress(*[Undone] * waits):
            async with Saga(run) as saga:
                for line in lines:
                    if callable(line):
                        await line(run)
                    elif line.startswith("undo "):
                        shop.undo(saga, line.removeprefix("undo "))
                    else:
                        await shop.step(run, line)
        if waits:
            await run.awaiting("closed", bool)


async def give_up(run):
    raise GiveUp("too heavy")


async def bug(run):
    raise KeyError("address")


async def owing_a_refund():
    shop = Shop(down={"refund"})
    deploy(shop, "undo unlock", "undo refund", "charge", give_up)
    assert await shop.run_order() is None
    return shop


async def reason_of(shop):
    return (await status(shop.store, ORDER)).reason


async def repair(shop):
    async with shop.worker():
        return await shop.repair()


@pytest.mark.parametrize(
    "rest",
    [[], ["ship"], [lambda run: send(run, "a")], [lambda run: run.awaiting("go", bool)], [bug]],
)
@in_virtual_time
async def test_the_block_stays_undone_when_its_reason_is_removed(rest):
    """RUN-SAGA-FINAL"""
    shop = await owing_a_refund()
    deploy(shop, "undo unlock", "undo refund", "charge", *rest)
    assert (await repair(shop)).reason == "undone: too heavy"
    assert shop.done == ["charge", "refund", "unlock"]


@in_virtual_time
async def test_an_added_undo_runs_for_a_block_that_is_being_undone():
    shop = await owing_a_refund()
    deploy(shop, "undo mail", "undo unlock", "undo refund", "charge")
    assert is_undone(await repair(shop))
    assert shop.done == ["charge", "refund", "unlock", "mail"]


@in_virtual_time
async def test_a_removed_undo_stays_owed_until_it_is_given_up():
    shop = await owing_a_refund()
    deploy(shop, "undo unlock", "charge")
    assert await repair(shop) is None
    assert "a change of the block" in (await status(shop.store, ORDER)).reason
    await cancel(shop.store, ORDER, give_up="undo: refund")
    assert (await repair(shop)).cancelled
    assert shop.done == ["charge", "unlock"]


@pytest.mark.parametrize(
    ("added", "is_cancelled"),
    [("audit", False), (lambda run: run.now("audited"), True), (bug, False), (bug, True)],
)
@pytest.mark.parametrize("position", [0, 1])
@in_virtual_time
async def test_an_added_step_neither_runs_nor_hides_an_undo(position, added, is_cancelled):
    shop = await owing_a_refund()
    lines = ["undo unlock", "undo refund", "charge", "ship"]
    lines.insert(position, added)
    deploy(shop, *lines)
    async with shop.worker():
        await (shop.cancel(wait=50) if is_cancelled else shop.after(50))
    assert "behind `run.patched`" in (await status(shop.store, ORDER)).reason

    async def patched(run):
        if await run.patched("audit"):
            await shop.step(run, "audit")

    lines[position] = patched
    deploy(shop, *lines)
    assert (await repair(shop)).cancelled == is_cancelled
    assert shop.done == ["charge", "refund", "unlock"]


@in_virtual_time
async def test_an_added_undo_does_not_run_for_a_block_that_was_undone_before():
    shop = Shop()
    deploy(shop, "undo refund", "charge", give_up, waits=True)
    await shop.run_order()
    deploy(shop, "undo mail", "undo refund", "audit", "charge", waits=True)
    await signal(shop.store, ORDER, "closed", True)
    assert await repair(shop) == Finished(None)
    assert shop.done == ["charge", "refund"]


@in_virtual_time
async def test_a_saga_that_a_deploy_puts_in_front_does_not_get_the_decision():
    async def wrapped(run):
        async with shop.paid(run, "a"):
            pass

    shop = Shop(down={"refund"})
    deploy(shop, "undo refund", "charge", give_up, before=lambda run: shop.step(run, "charge a"))
    await shop.run_order()
    deploy(shop, "undo refund", "charge", "ship", before=wrapped)
    assert is_undone(await repair(shop))
    assert shop.done == ["charge a", "charge", "refund"]


@in_virtual_time
async def test_a_block_with_only_new_names_runs_nothing_in_the_place_of_an_undone_one():
    shop = Shop()
    deploy(shop, "undo refund", "charge", give_up, waits=True)
    await shop.run_order()
    deploy(shop, "undo repay", "pay", "ship", waits=True)
    await signal(shop.store, ORDER, "closed", True)
    assert "has other calls and undos now" in (await repair(shop)).reason
    assert shop.done == ["charge", "refund"]


@pytest.mark.parametrize("added", ["audit", bug, give_up, lambda run: run.awaiting("go", bool)])
@in_virtual_time
async def test_no_deploy_undoes_a_completed_block(added):
    """RUN-SAGA-FINAL"""
    shop = Shop(down={"audit"})
    deploy(shop, "undo refund", "charge", "ship", waits=True)
    await shop.run_order()
    deploy(shop, "undo mail", "undo refund", "charge", "ship", added, waits=True)
    await signal(shop.store, ORDER, "closed", True)
    async with shop.worker():
        await shop.after(5)
        ended = await shop.cancel()
        if added in (bug, give_up):  # it fails above a call that has a record
            assert "before it has reached 'closed'" in ended.reason
            await cancel(shop.store, ORDER, dismiss=True)
            await shop.after(5)
            ended = await result(shop.store, ORDER)
        assert ended.cancelled
    assert shop.done == ["charge", "ship"]


@pytest.mark.parametrize("added", ["audit", give_up])
@in_virtual_time
async def test_a_change_above_an_undo_is_held_until_a_patch_keeps_that_undo(added):
    async def patched(run):
        if await run.patched("audit"):
            await give_up(run)

    shop = Shop(down={"audit", "ship"})
    lines = ["undo refund", "charge", lambda run: run.awaiting("packed", bool), "ship"]
    deploy(shop, *lines)
    await shop.run_order()
    deploy(shop, added, *lines)
    await signal(shop.store, ORDER, "packed", True)
    assert await shop.run_order() is None
    assert "is held at 'charge'" in await reason_of(shop)
    assert shop.tried == {"charge": 1}

    deploy(shop, patched, *lines)
    async with shop.worker():
        assert is_undone(await shop.after(150))
    assert shop.done == ["charge", "refund"]


@in_virtual_time
async def test_the_log_names_a_failing_step_that_an_added_refusal_hides(caplog):
    shop = Shop(down={"charge"})
    lines = ["undo refund", lambda run: shop.step(run, "charge", Retry.forever())]
    deploy(shop, *lines)
    await shop.run_order()
    deploy(shop, give_up, *lines)
    assert is_undone(await repair(shop))
    assert "before the replay has reached 'charge'" in caplog.text


@pytest.mark.parametrize("target", ["outer", "before the undo", "after the undo"])
@in_virtual_time
async def test_a_step_that_a_deploy_moves_does_not_take_the_decision_along(target):
    shop, place = Shop(down={"refund b"}), "undone"

    async def mail(run, here):
        if here == place:
            await shop.step(run, "mail")

    @shop.define
    async def order(run):
        async with shop.paid(run):
            await mail(run, "outer")
            async with Saga(run) as saga:
                await mail(run, "before the undo")
                shop.undo(saga, "refund a")
                await mail(run, "after the undo")
            with suppress(Undone):
                async with shop.paid(run, "b"):
                    await mail(run, "undone")
                    await give_up(run)

    await shop.run_order()
    place = target
    assert "Nondeterministic" in (await repair(shop)).reason
    place = "undone"
    await revive(shop.store, ORDER)
    assert await repair(shop) == Finished(None)
    assert shop.done == ["charge", "charge b", "mail", "refund b"]


@in_virtual_time
async def test_a_completed_and_an_undone_block_cannot_be_merged():
    async def completed(run):
        async with shop.paid(run, "a"):
            pass

    shop = Shop(down={"refund"})
    deploy(shop, "undo refund", "charge", give_up, before=completed)
    await shop.run_order()
    deploy(shop, "undo refund a", "charge a", "undo refund", "charge", "ship")
    assert "of a completed and of an undone one" in (await repair(shop)).reason
    assert shop.done == ["charge a", "charge"]


def deploy_shape(shop, shape):
    """A list is a saga whose failure is caught, and a tuple has branches."""

    async def follow(run, saga, part):
        if isinstance(part, list):
            with suppress(Exception):
                async with Saga(run) as inner:
                    for line in part:
                        await follow(run, inner, line)
        elif isinstance(part, tuple):
            await asyncio.gather(*(follow(run, saga, branch) for branch in part))
        elif callable(part):
            await part(run)
        elif part.startswith("undo "):
            shop.undo(saga, part.removeprefix("undo "))
        else:
            await shop.step(run, part)

    @shop.define
    @workflow
    async def order(run) -> None:
        for part in shape:
            await follow(run, None, part)


async def wait(run):
    await run.awaiting("go", bool)


LOCK = ["undo unlock", "lock"]
PAY = ["undo refund", "charge", "ship"]
RESHAPED = {
    "split": ([[*LOCK, *PAY], wait], [LOCK, PAY, wait]),
    "split into branches": ([[*LOCK, *PAY], wait], [(PAY, [*LOCK, "send"]), wait]),
    "inner added": ([[*LOCK, *PAY], wait], [[*LOCK, PAY], wait]),
    "inner removed": ([[*LOCK, PAY, wait]], [[*LOCK, *PAY[1:], wait]]),
    "undo to outer": ([[*LOCK, PAY, wait]], [[*LOCK, PAY[0], PAY[1:], wait]]),
    "wrapped": ([PAY, wait], [[PAY], wait]),
    "merged": ([[*LOCK, give_up], PAY, wait], [[*LOCK, *PAY], wait]),
    "widened": (["quote", PAY, wait], [["quote", *LOCK, *PAY], wait]),
    "removed": ([PAY, wait], ["charge", "send"]),
}


@in_turn(
    pytest.mark.parametrize("change", RESHAPED), pytest.mark.parametrize("is_owed", [False, True])
)
@in_virtual_time
async def test_a_deploy_that_reshapes_an_undone_block_runs_nothing_until_it_is_restored(
    change, is_owed
):
    old, new = RESHAPED[change]
    shop = Shop(down={"ship", *["refund"] * is_owed})
    deploy_shape(shop, old)
    await shop.run_order()
    before = shop.tried.copy()

    deploy_shape(shop, new)
    await signal(shop.store, ORDER, "go", True)
    await repair(shop)
    assert "behind `run.patched`" in (await status(shop.store, ORDER)).reason
    assert shop.tried == before

    deploy_shape(shop, old)
    await revive(shop.store, ORDER)
    assert await repair(shop) == Finished(None)
    assert shop.done.count("refund") == 1
    assert "ship" not in shop.done


@pytest.mark.parametrize("added", [[], LOCK])
@pytest.mark.parametrize("is_forced", [False, True])
@in_virtual_time
async def test_no_call_runs_before_a_moved_block_is_known_unless_it_is_forced(
    is_forced, added, caplog
):
    shop = Shop(down={"ship"})
    deploy_shape(shop, ["quote", PAY, wait])
    await shop.run_order()
    deploy_shape(shop, [["quote"], [*added, *PAY], wait])
    await signal(shop.store, ORDER, "go", True)
    assert await repair(shop) == (None if added else Finished(None))
    assert not shop.tried["lock"]
    if added and is_forced:
        await revive(shop.store, ORDER, force=True)
        assert await repair(shop) == Finished(None)
        assert "'lock' has run in the undone saga" in caplog.text
    assert "ship" not in shop.done


@pytest.mark.parametrize(("before", "is_complete"), [("ship", False), ("mail", True)])
@in_virtual_time
async def test_a_fork_knows_whether_a_block_had_completed(before, is_complete):
    shop = Shop(down={"audit"})
    deploy_shape(shop, [PAY, "mail"])
    await shop.run_order()
    await fork(shop.store, ORDER, "order/2", before=before)
    deploy_shape(shop, [[*PAY, "audit"], "mail"])
    async with shop.worker():
        assert await result(shop.store, "order/2", wait=seconds(30)) == Finished(None)
    assert ("refund" in shop.done) != is_complete


@pytest.mark.parametrize("guards", [[], [["undo mail", give_up]]])
@pytest.mark.parametrize("following", [[*LOCK, wait, "send"], [[*LOCK, wait, "send"]]])
@in_virtual_time
async def test_a_decision_without_names_does_not_capture_the_next_block(guards, following):
    shop = Shop()
    deploy_shape(shop, [[give_up], following])
    await shop.run_order()
    deploy_shape(shop, [*guards, following])
    await signal(shop.store, ORDER, "go", True)
    if guards:
        assert await repair(shop) is None
        assert "is held at 'lock'" in await reason_of(shop)
        await revive(shop.store, ORDER, force=True)
    assert await repair(shop) == Finished(None)
    assert shop.done == (["lock", "mail", "send"] if guards else ["lock", "send"])


@pytest.mark.parametrize(
    ("old", "new"),
    [([(PAY,)], [(LOCK, PAY)]), (["weigh", PAY], [["undo unlock", ("lock", "weigh")], PAY])],
)
@in_virtual_time
async def test_a_saga_that_was_stopped_in_the_place_of_another_is_not_undone(old, new):
    shop = Shop(down={"ship", "refund"})
    deploy_shape(shop, old)
    await shop.run_order()
    deploy_shape(shop, new)
    assert "another saga is in its place" in (await repair(shop)).reason

    deploy_shape(shop, old)
    await revive(shop.store, ORDER)
    assert await repair(shop) == Finished(None)
    assert shop.done[-2:] == ["charge", "refund"]


@in_virtual_time
async def test_cancel_undoes_an_open_saga_in_the_place_of_a_removed_one():
    shop = Shop(down={"ship"})
    deploy_shape(shop, [PAY, [*LOCK, wait]])
    await shop.run_order()
    deploy_shape(shop, [[*LOCK, wait]])
    async with shop.worker():
        assert (await shop.cancel()).cancelled
    assert shop.done == ["charge", "refund", "lock", "unlock"]


async def insist(run):
    await run.step("poll", fail_once, retry=Retry(first=seconds(100), most=seconds(100)))


async def fail_once() -> None:
    if current_step().attempt == 1:
        raise ConnectionError("not yet")


async def nap(run):
    await run.sleep("nap", seconds(100))


@pytest.mark.parametrize(
    ("undone", "healthy"),
    [
        ([give_up], [wait]),
        (PAY, [nap]),
        (PAY, [insist]),
        (PAY, [wait]),
        (PAY, [(wait, "weigh")]),
    ],
)
@pytest.mark.parametrize("is_owed", [False, True])
@in_virtual_time
async def test_a_deploy_that_reorders_parallel_sagas_undoes_no_healthy_one(
    undone, healthy, is_owed
):
    shop = Shop(down={"ship", *["refund"] * is_owed})
    healthy = ["undo unlock", *healthy, "send"]
    deploy_shape(shop, [(undone, healthy)])
    await shop.run_order()

    deploy_shape(shop, [(healthy, undone)])
    await shop.store.scheduler.make_due(ORDER)
    await repair(shop)
    if await shop.state() == "waiting":
        await signal(shop.store, ORDER, "go", True)
    assert await repair(shop) == Finished(None)
    assert "send" in shop.done
    assert "unlock" not in shop.done
    assert shop.done.count("refund") == (undone is PAY)


@pytest.mark.parametrize("shape", [[], [bug]])
@in_virtual_time
async def test_code_that_does_not_reach_the_saga_stops_and_names_what_is_owed(shape, caplog):
    shop = await owing_a_refund()
    deploy_shape(shop, shape)
    await repair(shop)
    assert ("is held at" if shape else "Nondeterministic") in await reason_of(shop)
    caplog.clear()
    async with shop.worker():
        await shop.cancel()
    assert "still owes 'undo: refund', 'undo: unlock'" in caplog.text


@in_virtual_time
async def test_an_undecorated_function_that_has_lost_its_saga_is_held():
    shop = await owing_a_refund()

    @shop.define
    async def order(run): ...

    assert await repair(shop) is None
    assert "is held at 'charge'" in await reason_of(shop)
