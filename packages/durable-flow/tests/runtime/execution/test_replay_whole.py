"""`replay` reports each trace that the code leaves out, also where a worker would go on."""

import asyncio
from dataclasses import dataclass
from datetime import timedelta

import pytest
from workbench import Workbench

from durable_core import GiveUp, NotParsed, Retry, StepFailed
from durable_core.errors import Misconfigured
from durable_flow import Saga
from durable_flow.runtime import cancel, send, signal, start, status
from durable_flow.runtime.execution.replay_check import replay

ID = "order/1"
DAY = timedelta(days=1)
SLOWLY = Retry.forever(first=DAY, most=DAY)


async def do() -> str:
    return "done"


async def fail() -> None:
    raise TimeoutError("the reply is lost")


async def child(run) -> str:
    return "done"


async def stored(old):
    bench = Workbench()
    await start(bench.store, ID)
    await bench.settle({"order": old, "child": child})
    return bench


def steps(*names, then="closed"):
    async def order(run):
        for name in names:
            await run.step(name, do)
        await run.awaiting(then, bool)

    return order


async def test_every_trace_is_reported():
    """RUN-REPLAY-WHOLE"""

    async def old(run):
        await run.now("began")
        await run.step("ship", do)
        await run.child("bill", "child/1", returns=str)
        await run.each("page", asyncio.sleep, [0, 0], returns=object)
        await run.step("mail", do)
        await asyncio.gather(run.step("charge", fail, retry=SLOWLY), run.awaiting("closed", bool))

    replayed = await replay((await stored(old)).store, ID, steps("mail"))
    assert set(replayed.left_out) == {"began", "ship", "bill", "page 0", "page 1", "charge"}
    assert all(repr(call) in str(replayed) for call in replayed.left_out)


async def test_a_hold_does_not_hide_the_traces_before_it():
    """RUN-REPLAY-WHOLE"""
    bench = await stored(steps("log", "charge", "ship"))
    replayed = await replay(bench.store, ID, steps("charge", "check", "ship"))
    assert "a worker would hold it" in str(replayed)
    assert replayed.left_out == ("log",)


async def test_a_renumbered_loop_is_reported():
    bench = await stored(steps("pay 0", "pay 1"))
    assert (await replay(bench.store, ID, steps("pay 1", "pay 2"))).left_out == ("pay 0",)


async def test_a_long_list_names_a_series_by_its_pattern():
    bench = await stored(steps("log", *(f"page {number}" for number in range(60)), "mail"))
    replayed = await replay(bench.store, ID, steps("mail"))
    assert "left out 'log', 'page *' (60 calls), which" in str(replayed)
    assert len(replayed.left_out) == 61


@pytest.mark.parametrize(
    ("removed", "left"),
    [
        (["log", "row [1]", "ready?", "page *"], ["row 1", "ready!", "l"]),
        ("log", ["row [1]", "row 1", "ready?", "ready!", "page 7", "l"]),
        (iter(["row [*]", "ready*"]), ["log", "row 1", "page 7", "l"]),
        ("*", []),
    ],
)
async def test_removed_accepts_the_calls_that_it_names(removed, left):
    """RUN-REPLAY-WHOLE"""
    bench = await stored(steps("log", "row [1]", "row 1", "ready?", "ready!", "page 7", "l", "end"))
    replayed = await replay(bench.store, ID, steps("end"), removed=removed)
    assert (list(replayed.left_out), replayed.ok) == (left, not left)


@pytest.mark.parametrize("removed", [None, [1], b"log"])
async def test_removed_takes_only_names(removed):
    with pytest.raises(Misconfigured, match="removed="):
        await replay((await stored(steps())).store, ID, steps(), removed=removed)


async def test_removed_excuses_no_hold():
    """RUN-REPLAY-WHOLE"""
    bench = await stored(steps("charge"))
    assert not await replay(bench.store, ID, steps("pay"), removed="charge")


@pytest.mark.parametrize("retry", [None, SLOWLY, Retry(attempts=1)], ids=str)
async def test_a_renamed_step_that_has_only_failed_is_reported(retry):
    """RUN-REPLAY-WHOLE"""
    bench = await stored(lambda run: run.step("charge", fail, retry=retry))
    assert (await replay(bench.store, ID, steps("pay"))).left_out == ("charge",)


async def test_a_step_that_only_the_stored_failure_names_is_reported(monkeypatch):
    """RUN-REPLAY-WHOLE: as in a history that has no note of a step without `retry=`."""
    bench = await stored(lambda run: run.step("charge", fail))
    whole = await bench.store.checkpointer.history(ID)

    async def without_notes(_):
        return {"input": whole["input"]}

    monkeypatch.setattr(bench.store.checkpointer, "history", without_notes)
    assert (await replay(bench.store, ID, steps("pay"))).left_out == ("charge",)


async def test_a_second_deploy_reports_the_step_that_has_failed_after_the_rollback():
    """RUN-REPLAY-WHOLE"""

    def paying(name):
        return lambda run: run.step(name, fail, retry=SLOWLY)

    bench = await stored(paying("pay"))
    await bench.settle({"order": paying("charge")}, after=2 * DAY)
    assert (await replay(bench.store, ID, paying("pay"))).left_out == ("charge",)


@pytest.mark.parametrize("is_timed", [True, False], ids=["a timed wait", "a sleep"])
async def test_a_second_deploy_is_reported_if_the_new_path_begins_with_a_deadline(is_timed):
    """RUN-REPLAY-WHOLE: a worker lets that wait go on, because it has begun."""
    ages = 30_000 * DAY

    async def patched(run):
        if await run.patched("new bank"):
            if is_timed:
                await run.awaiting("ok", bool, timeout=ages, default=False)
            else:
                await run.sleep("ok", ages)
            await run.step("pay", do)
        else:
            await run.step("charge", do)
        await run.awaiting("closed", bool)

    bench = await stored(patched)
    await bench.store.scheduler.make_due(ID)
    await bench.settle({"order": steps("charge")})
    assert (await replay(bench.store, ID, patched)).left_out == ("charge",)


async def test_an_added_step_that_is_given_the_run_is_reported():
    async def old(run):
        await run.step("charge", do)
        await run.step("ship", fail)

    async def check(run) -> None: ...

    async def new(run):
        await run.step("check", check, run)
        await old(run)

    assert not await replay((await stored(old)).store, ID, new)


async def test_code_without_the_saga_is_reported():
    async def refuse() -> None:
        raise LookupError

    async def old(run):
        async with Saga(run) as saga:
            saga.undo("refund", fail)
            for number in range(25):
                await run.step(f"check {number}", do)
            await run.step("stock", refuse, failures=(LookupError,))
            await saga.finish("ship", do)

    async def new(run):
        try:
            await run.step("stock", refuse, failures=(LookupError,))
        except StepFailed:
            await run.step("old refund", do)

    replayed = await replay((await stored(old)).store, ID, new)
    assert {"check 0", "check 24"} <= set(replayed.left_out)


async def test_a_step_that_a_cleanup_leaves_out_is_reported():
    """RUN-REPLAY-WHOLE"""

    def cleaning_up(*names):
        async def order(run):
            try:
                await steps(*names)(run)
            finally:
                await run.sleep("grace", DAY)

        return order

    bench = await stored(cleaning_up("ship", "mail"))
    await cancel(bench.store, ID)
    await bench.settle({"order": cleaning_up("ship", "mail")})
    assert await replay(bench.store, ID, cleaning_up("ship", "mail"))
    assert (await replay(bench.store, ID, cleaning_up("mail"))).left_out == ("ship",)


# Code that turns away from the wait of the last pause


@dataclass
class Parcel:
    number: str


READS = {
    "step": lambda run, kind: run.step("ship", do, returns=kind),
    "child": lambda run, kind: run.child("ship", "child/1", returns=kind),
    "signal": lambda run, kind: run.awaiting("ship", kind),
    "message": lambda run, kind: run.receive("ship", kind, after=None),
}


@pytest.mark.parametrize("read", READS.values(), ids=READS)
async def test_a_new_type_that_leads_to_a_handler_is_reported(read):
    """RUN-REPLAY-WAIT"""

    def reading(kind):
        async def order(run):
            try:
                await read(run, kind)
            except NotParsed:
                return await run.step("refund", do)
            await run.awaiting("delivered", bool)

        return order

    bench = await stored(reading(str))
    await signal(bench.store, ID, "ship", "done")
    await send(bench.store, ID, "done")
    await bench.settle({"order": reading(str)})
    assert [wait.key for wait in (await status(bench.store, ID)).waiting] == ["delivered"]
    assert "does not parse" in str(await replay(bench.store, ID, reading(Parcel)))


async def test_a_new_bug_that_leads_to_a_handler_is_reported():
    """RUN-REPLAY-WAIT"""

    async def new(run):
        try:
            (await run.step("ship", do)).no_such_field  # noqa: B018
            await run.awaiting("closed", bool)
        except Exception:
            await run.step("refund", do)

    replayed = await replay((await stored(steps("ship"))).store, ID, new)
    assert "would go on with 'refund' instead of 'closed'" in str(replayed)


async def test_an_end_without_the_open_wait_is_reported_unless_it_is_removed():
    """RUN-REPLAY-WAIT"""

    async def new(run):
        await run.step("ship", do)

    bench = await stored(steps("ship"))
    assert "ends without having reached 'closed'" in str(await replay(bench.store, ID, new))
    assert await replay(bench.store, ID, new, removed="closed")


async def test_removed_accepts_a_sleep_that_is_renamed_to_correct_it():
    """RUN-REPLAY-WAIT"""
    bench = await stored(lambda run: run.sleep("trial", 300 * DAY))
    assert not await replay(bench.store, ID, lambda run: run.sleep("month", 30 * DAY))
    assert await replay(bench.store, ID, lambda run: run.sleep("month", 30 * DAY), removed="trial")


@pytest.mark.parametrize("error", [GiveUp, KeyError])
@pytest.mark.parametrize("is_patched", [True, False])
async def test_a_run_that_has_failed_behind_a_patch_no_longer_needs_its_wait(error, is_patched):
    """RUN-REPLAY-UNCHANGED"""

    async def new(run):
        if not is_patched or await run.patched("no sale"):
            raise error("sold out")
        await run.awaiting("closed", bool)

    bench = await stored(steps())
    await bench.store.scheduler.make_due(ID)
    await bench.settle({"order": new}, retry=SLOWLY)
    assert (await status(bench.store, ID)).reason.endswith(("sold out", "'sold out'"))
    assert (await replay(bench.store, ID, new)).ok is is_patched
