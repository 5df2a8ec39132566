"""Signals, messages, replies and `Inbox`."""

from contextlib import suppress
from datetime import timedelta

from conformance.compatibility.histories.outside import (
    do,
)
from conformance.compatibility.histories.script import TWICE, started
from durable_flow import (
    Again,
    Inbox,
    Run,
    workflow,
)


@workflow(retry=TWICE)
async def approval(run: Run) -> str:
    for number in range(2):
        await run.step(f"ask {number}", do, f"ask {number}")
        wait = timedelta(seconds=15)
        approved = await run.awaiting("approved", bool | None, timeout=wait, default=None)
        if approved is not None:
            return await run.step("book", do, f"book {approved}")
    return "gave up"


@workflow(retry=TWICE)
async def rent(run: Run, month: int) -> Again[int] | int:
    cents = await run.awaiting(f"paid {month}", int)
    await run.step("book", do, f"book {cents}")
    return Again(month + 1) if month < 2 else cents


@workflow(retry=TWICE)
async def echo(run: Run) -> Again[None] | str:
    entries = await run.receive("read", str, after=None, limit=1, timeout=timedelta(seconds=25))
    for entry in entries:
        await run.reply(entry, await run.step("handle", do, entry.value))
    return Again(None) if entries else "idle"


@workflow(retry=TWICE)
async def chat(run: Run) -> list[str]:
    lines: list[str] = []
    inbox = Inbox(run, "chat", str, lambda entry: lines.append(entry.value))
    await inbox.until(lambda: lines)
    await run.step("plan", do, "plan")
    await inbox.read()
    with suppress(TimeoutError):
        await inbox.until(lambda: "yes" in lines, timeout=timedelta(seconds=20))
        await run.step("execute", do, "execute")
    return lines


SCRIPTS = [
    started(approval),
    started(approval).signalled("approved", at=0),
    started(approval).signalled("approved", at=24),
    started(approval).signalled("approved", at=10).down("book True").retried(),
    started(approval).cancelled(24),
    started(rent, value=1).signalled("paid 2", 20, at=10).signalled("paid 1", 10),
    started(echo).sent("tea", 0).sent("jam", 0.1).flaky("tea"),
    started(echo).sent("tea", 10).cancelled("tea"),
    started(chat).sent("hello", 10).sent("yes", 20),
    started(chat).sent("hello", 10),
    started(chat).sent("hello", 10).down("plan").retried().sent("yes", 50),
    started(chat).sent("hello", 10).cancelled(20),
]
