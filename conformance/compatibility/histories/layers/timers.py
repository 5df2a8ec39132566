"""The timers of asyncio, and races."""

import asyncio
from contextlib import suppress
from datetime import timedelta

from conformance.compatibility.histories.outside import (
    do,
    do_slowly,
)
from conformance.compatibility.histories.script import (
    TWICE,
    started,
)
from durable_flow import (
    Run,
    workflow,
)


@workflow(retry=TWICE)
async def nap(run: Run) -> str:
    await run.step("before", do, "before")
    await asyncio.sleep(8)
    await run.step("after", do, "after")
    await run.sleep("rest", timedelta(seconds=10))
    return "awake"


@workflow(retry=TWICE)
async def contract(run: Run) -> str:
    try:
        async with asyncio.timeout(30):
            await run.awaiting("buyer", bool)
            await run.step("notify", do, "notify")
            await run.awaiting("seller", bool)
    except TimeoutError:
        return await run.step("expire", do, "expire")
    return await run.step("file", do, "file")


@workflow(retry=TWICE)
async def quotes(run: Run) -> list[str]:
    found = []
    for name, seconds in ("quick", 1), ("slow", 20):
        try:
            found.append(await asyncio.wait_for(run.step(name, do_slowly, name, seconds), 10))
        except TimeoutError:
            found.append(await run.step(f"guess {name}", do, f"guess {name}"))
    await run.sleep("rest", timedelta(seconds=5))
    return found


@workflow(retry=TWICE)
async def race(run: Run) -> str:
    quick = asyncio.create_task(run.step("quick", do_slowly, "quick", 1))
    slow = asyncio.create_task(run.step("slow", do_slowly, "slow", 12))
    done, pending = await asyncio.wait([quick, slow], return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    offer = (quick if quick in done else slow).result()
    await run.sleep("think", timedelta(seconds=10))
    return await run.step("buy", do, f"buy what {offer}")


@workflow(retry=TWICE)
async def reminders(run: Run) -> int:
    paid = asyncio.create_task(run.awaiting("paid", bool))
    for number in range(3):
        done, _ = await asyncio.wait([paid], timeout=12)
        if done:
            return number
        await run.step(f"remind {number}", do, f"remind {number}")
    paid.cancel()
    return -1


@workflow(retry=TWICE)
async def sleep_or_signal(run: Run) -> str:
    timer = asyncio.create_task(asyncio.sleep(30))
    stop = asyncio.create_task(run.awaiting("stop", bool))
    done, pending = await asyncio.wait([timer, stop], return_when=asyncio.FIRST_COMPLETED)
    for task in pending:
        task.cancel()
    return await run.step("end", do, "stopped" if stop in done else "rang")


@workflow(retry=TWICE)
async def nested(run: Run) -> str:
    with suppress(TimeoutError):
        async with asyncio.timeout(25) as outer:
            with suppress(TimeoutError):
                async with asyncio.timeout(10):
                    await run.awaiting("first", bool)
                    outer.reschedule(None)
            await run.step("between", do, "between")
            await run.sleep("long", timedelta(seconds=28))
            return "slept"
    return await run.step("late", do, "late")


SCRIPTS = [
    started(nap),
    started(nap).down("after").retried(),
    started(nap).cancelled(5),
    started(contract).signalled("buyer", at=10).signalled("seller"),
    started(contract).signalled("buyer", at=10),
    started(contract).signalled("buyer", at=10).down("notify").retried(),
    started(contract).down("expire").retried(),
    started(contract).cancelled(20),
    started(quotes),
    started(quotes).flaky("quick").flaky("guess slow"),
    started(quotes).cancelled("slow"),
    started(quotes).killed("slow"),
    started(race),
    started(race).flaky("quick"),
    started(race).down("buy what did quick").retried(),
    started(race).cancelled("slow"),
    started(reminders),
    started(reminders).signalled("paid"),
    started(reminders).cancelled(20),
    started(sleep_or_signal),
    started(sleep_or_signal).signalled("stop"),
    started(nested),
    started(nested).signalled("first", at=0),
]
