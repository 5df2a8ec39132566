"""`durable check` finds each break of the new engine that the source shows, and not its remedy."""

import runpy
from datetime import timedelta
from textwrap import dedent

import pytest

from checked_shop import codes, write_shop
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Failed, Finished, Retry, Worker

DAY = timedelta(days=1)

# The workflow fails with a line that begins with "-", and finishes with those that begin with "+".
REFUSED = {
    "DUR104 list": """
        -quotes = [run.step(item, quote, item) for item in items]
        +quotes = [asyncio.create_task(run.step(item, quote, item)) for item in items]
         for offer in asyncio.as_completed(quotes):
             await offer
    """,
    "DUR104 helper": """
         async def ask(item):
             return await run.step(item, quote, item)
        -for offer in asyncio.as_completed([ask("van"), ask("car")]):
        +for offer in asyncio.as_completed([asyncio.create_task(ask("van"))]):
             await offer
    """,
    "DUR206 timeout": """
         try:
             async with asyncio.timeout(3600):
        -        await run.child("inspect", inspection, 1)
        +        await run.child("inspect", inspection, 1, cancellable=True)
         except TimeoutError:
             await run.step("refund", refund)
    """,
    "DUR206 helper": """
         async def inspect():
        -    await run.child("inspect", inspection, 1)
        +    await run.child("inspect", inspection, 1, cancellable=False)
         try:
             await asyncio.wait_for(inspect(), 3600)
         except TimeoutError:
             pass
         await run.step("ship", ship)
    """,
    "DUR206 race": """
        -slow = asyncio.create_task(run.child("inspect", inspection, 1))
        +slow = asyncio.create_task(run.child("inspect", inspection, 1, cancellable=True))
         quick = asyncio.create_task(run.sleep("patience", DAY / 24))
         _, pending = await asyncio.wait([slow, quick], return_when=asyncio.FIRST_COMPLETED)
         for task in pending:
             task.cancel()
         await run.step("ship", ship)
    """,
    "DUR207 two steps": """
         async def finish():
             await run.step("ship", ship)
             await run.step("unlock", unlock)
        -asyncio.create_task(finish())
        +await asyncio.create_task(finish())
    """,
    "DUR207 loop": """
         async def finish():
             for item in items:
                 await run.step(item, quote, item)
         task = asyncio.create_task(finish())
        +await task
    """,
}
# Here the workflow is cancelled, and only the remedy lets it end as cancelled.
HELD_UP = {
    "DUR301 gather": """
         approvals = [run.awaiting(name, bool) for name in ("sales", "finance")]
        -await asyncio.gather(*approvals, return_exceptions=True)
        +await asyncio.gather(*approvals)
         await run.step("ship", ship)
    """,
    "DUR301 exception": """
         task = asyncio.create_task(run.awaiting("approved", bool))
         await asyncio.wait([task])
        -if task.exception() is None: pass
        +task.result()
         await run.step("ship", ship)
    """,
    "DUR308 signal": """
         try:
             await run.awaiting("done", bool)
         finally:
        -    await run.awaiting("drained", bool)
        +    await run.awaiting("drained", bool, timeout=DAY, default=False)
    """,
    "DUR308 sleep in a helper": """
         async def rest():
             await run.sleep("rest", 365 * DAY)
         try:
             await run.awaiting("done", bool)
         finally:
        -    await rest()
        +    try: await asyncio.wait_for(rest(), 3600)
        +    except TimeoutError: pass
    """,
}
ONLY_CHECKED = {
    "DUR105 store": """
         from durable_core import signal
         async def tell() -> None: ...
        -await signal(effects, "other/1", "go", True)
        +await run.step("tell", tell)
         await run.step("ship", ship)
    """,
    "DUR308 child": """
         try:
             await run.step("ship", ship)
         finally:
        -    await run.child("inspect", inspection, 1)
        +    await run.child("inspect", inspection, 1, deadline=DAY)
    """,
    "DUR308 shield": """
         try:
             await run.step("ship", ship)
         finally:
        -    await run.sleep("rest", DAY)
        +    await asyncio.shield(run.sleep("rest", DAY))
    """,
    "DUR308 timeout around the cleanup": """
        -async with asyncio.timeout(3600):
        -    try: await run.step("ship", ship)
        -    finally: await run.awaiting("drained", bool)
        +try: await run.step("ship", ship)
        +finally:
        +    async with asyncio.timeout(3600): await run.awaiting("drained", bool)
    """,
    "DUR309 fallback": """
         from durable_core import Suspended
         try:
             await run.awaiting("approved", bool)
         except Suspended:
        -    return "not yet"
        +    raise
    """,
    "DUR310 compensation": """
         from contextlib import asynccontextmanager
         @asynccontextmanager
         async def paid():
             try:
                 yield
        -    except Exception:
        +    except StepFailed:
                 await run.step("refund", refund)
                 raise
         async with paid():
             await run.step("ship", ship)
    """,
}
RIGHT = {
    "a child ends the workflow at its timeout": """
        async with asyncio.timeout(3600):
            await run.child("inspect", inspection, 1)
    """,
    "a child has a shield": """
        await asyncio.wait_for(asyncio.shield(run.child("inspect", inspection, 1)), 3600)
        await run.step("ship", ship)
    """,
    "a forgotten task waits between its steps": """
        async def remind():
            for item in items:
                await run.step(item, quote, item)
                await run.sleep(f"after {item}", DAY)
        asyncio.create_task(remind())
    """,
    "a forgotten task is one step": 'asyncio.create_task(run.step("ship", ship))',
    "no step follows a gather": """
        return len(await asyncio.gather(run.step("ship", ship), return_exceptions=True))
    """,
    "a semaphore is the workflow's own": """
        slots = asyncio.Semaphore(2)
        async with slots:
            await run.step("ship", ship)
    """,
}
PROGRAMS = REFUSED | HELD_UP | ONLY_CHECKED

both_sides = pytest.mark.parametrize("is_right", [False, True], ids=["wrong", "remedy"])


def shop_with(tmp_path, name, is_right):
    dropped = "-" if is_right else "+"
    lines = (line[1:] for line in dedent(PROGRAMS[name]).splitlines() if line[:1] != dropped)
    return write_shop(tmp_path, "\n".join(lines))


async def end_of(path, *, cancels):
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    shop = runpy.run_path(str(path))
    await shop["order"].start(store, 1)
    for turn in range(4):
        await Worker(store, retry=Retry(attempts=1)).settle([shop["order"], shop["inspection"]])
        if cancels and turn == 0:
            await shop["order"].cancel(store, 1)
        else:
            clock.advance(2 * DAY if cancels else DAY / 12)
    return await shop["order"].result(store, 1)


@both_sides
@pytest.mark.parametrize("name", PROGRAMS)
def test_only_the_break_is_reported(tmp_path, name, is_right):
    assert codes(shop_with(tmp_path, name, is_right)) == ([] if is_right else name.split()[:1])


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
@both_sides
@pytest.mark.parametrize("name", REFUSED)
async def test_only_the_break_fails_on_a_worker(tmp_path, name, is_right):
    ended = await end_of(shop_with(tmp_path, name, is_right), cancels=False)
    assert isinstance(ended, Finished if is_right else Failed)


@both_sides
@pytest.mark.parametrize("name", HELD_UP)
async def test_only_the_remedy_ends_as_cancelled(tmp_path, name, is_right):
    ended = await end_of(shop_with(tmp_path, name, is_right), cancels=True)
    assert (isinstance(ended, Failed) and ended.cancelled) == is_right


@pytest.mark.parametrize("name", RIGHT)
def test_a_right_program_that_resembles_a_break_gets_no_finding(tmp_path, name):
    assert codes(write_shop(tmp_path, RIGHT[name])) == []


def test_a_global_semaphore_is_reported_only_outside_a_step(tmp_path):
    head = "SLOTS = asyncio.Semaphore(2)\n@workflow\nasync def"
    around = "async with SLOTS: await run.step('ship', ship)"
    assert codes(write_shop(tmp_path, around, head)) == ["DUR105"]
    inside = "async def work() -> None:\n async with SLOTS: pass\nawait run.step('ship', work)"
    assert codes(write_shop(tmp_path, inside, head)) == []
