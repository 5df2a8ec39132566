"""Steps, retries, caught exceptions, sleeps, patches, loops, transactions and `def` workflows."""

from contextlib import suppress
from datetime import timedelta

from conformance.compatibility.histories.outside import (
    Declined,
    do,
    do_blocking,
    do_slowly,
)
from conformance.compatibility.histories.script import OPERATOR, TWICE, call, started
from durable_flow import (
    Again,
    BlockingRun,
    GiveUp,
    Run,
    StepFailed,
    workflow,
)


@workflow(retry=TWICE)
async def order(run: Run) -> list[object]:
    receipt = await run.step("charge", do, "charge", run.idempotency_key("charge"))
    began = await run.now("began")
    await run.sleep("pack", timedelta(seconds=10))
    is_patched = await run.patched("label")
    if is_patched:
        await run.step("label", do_blocking, "label")
    await run.tag("tagged", {"stage": "packed"})
    await run.tell("told", "packed")
    await run.step("ship", do, "ship")
    return [receipt, is_patched, await run.now("ended") > began]


@workflow
async def bare(run: Run) -> list[str]:
    return [await run.step("charge", do, "charge"), await run.step("ship", do, "ship")]


@workflow(retry=TWICE)
async def fallback(run: Run) -> str:
    try:
        paid = await run.step("card", do, "card", failures=(Declined,))
    except StepFailed as failed:
        paid = await run.step("invoice", do, f"invoice after {failed.kind}")
    await run.sleep("pack", timedelta(seconds=10))
    return paid


@workflow
async def caught(run: Run) -> str:
    try:
        paid = await run.step("card", do, "card")
    except ConnectionError:
        paid = await run.step("invoice", do, "invoice")
    await run.sleep("pack", timedelta(seconds=10))
    return paid


@workflow
async def own_retries(run: Run) -> str:
    for attempt in range(3):
        with suppress(ConnectionError):
            return await run.step("card", do, "card")
        await run.sleep(f"pause {attempt}", timedelta(seconds=5))
    raise GiveUp("no answer", details={"attempts": 3})


@workflow(retry=TWICE)
async def impatient(run: Run) -> str:
    try:
        return await run.step("search", do_slowly, "search", timeout=timedelta(seconds=1))
    except StepFailed as failed:
        return failed.kind


@workflow(retry=TWICE)
async def monthly(run: Run, month: int) -> Again[int] | str:
    await run.step("bill", do, f"bill {month}")
    await run.sleep("month", timedelta(seconds=10))
    return Again(month + 1) if month < 2 else "ended"


def take_one(data: dict[str, int]) -> int:
    data["taken"] = data.get("taken", 0) + 1
    return data["taken"]


@workflow(retry=TWICE)
async def stock(run: Run) -> list[int]:
    first = await run.transact("first", take_one, int)
    await run.step("ship", do, "ship")
    return [first, await run.transact("second", take_one, int)]


@workflow(retry=TWICE)
def signup(run: BlockingRun) -> str:
    run.step("ask", do_blocking, "ask")
    try:
        if not run.awaiting("confirmed", bool, timeout=timedelta(seconds=30), default=False):
            return "not confirmed"
        return run.step("charge", do_blocking, "charge", run.idempotency_key("charge"))
    finally:
        run.step("close", do_blocking, "close")


SCRIPTS = [
    started(order),
    started(order).flaky("charge"),
    started(order).down("ship").retried(),
    started(order).down("charge").cancelled(OPERATOR),
    started(order).cancelled("charge"),
    started(order).cancelled(7),
    started(order, deadline=timedelta(seconds=7)),
    started(order, delay=timedelta(seconds=10)),
    started(order).with_moves("forked", call(order.fork, 1, 2, before="ship", at=20)),
    started(bare),
    started(bare).flaky("ship"),
    started(bare).down("ship").retried(),
    started(bare).down("ship").cancelled(OPERATOR),
    started(fallback).refusing("card"),
    started(fallback).down("card").down("invoice after ConnectionError").retried(),
    started(caught).flaky("card"),
    started(caught).down("card").down("invoice").retried(),
    started(own_retries).flaky("card"),
    started(own_retries).down("card").retried(),
    started(impatient),
    started(monthly, value=1),
    started(monthly, value=1).down("bill 2").retried(),
    started(monthly, value=1).cancelled("bill 2"),
    started(stock).flaky("ship"),
    started(signup),
    started(signup).signalled("confirmed").flaky("charge"),
    started(signup).cancelled(10),
]
