"""A worker of version 0.4 delivers no late signal to another iteration. [RUN-SIGNAL-LATE]"""

import asyncio
import sys
from datetime import timedelta
from subprocess import PIPE

import pytest

from conformance.compatibility import dumps, late_signals
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.layouts import LAYOUTS
from conformance.compatibility.releases import OF_CURRENT_FORMAT, ROOT
from durable_core import Finished, Recorded, result, send, signal, start, status

CASES = [
    case_in_turn(release, store, store)
    for release in OF_CURRENT_FORMAT
    if release.version.startswith("0.4.")
    for store in ("sqlite", "postgres", "redis")
]


async def waits_at(durable, workflow, key):
    async with asyncio.timeout(120):
        while True:
            if [wait.key for wait in (await status(durable, workflow)).waiting] == [key]:
                return
            await asyncio.sleep(0.02)


async def pay_late(durable, monkeypatch, workflow, notes, *, races_with_again):
    """Signals after the timeout of the first month, and returns how the second month ends."""
    deliver = type(durable).deliver

    async def close_month():
        await signal(durable, workflow, "close 1", True, once="close")
        await waits_at(durable, workflow, "open 2")

    async def deliver_after_again(*arguments, **options):
        monkeypatch.undo()
        await close_month()
        return await deliver(*arguments, **options)

    await start(durable, workflow, 1)
    for note in notes:
        await send(durable, workflow, note)
    await signal(durable, workflow, "open 1", True)
    await waits_at(durable, workflow, "close 1")
    if races_with_again:
        monkeypatch.setattr(type(durable), "deliver", deliver_after_again)
    assert await signal(durable, workflow, "paid", True) == Recorded(False, False)
    assert "durable:late" in str(list((await durable.checkpointer.load(workflow)).values()))
    await close_month()
    for key in ("open 2", "close 2"):
        await signal(durable, workflow, key, True)
    return await result(durable, workflow, wait=timedelta(minutes=2))


@pytest.mark.parametrize(("release", "store"), CASES)
async def test_an_old_worker_takes_it_for_no_payment_and_no_message(
    release, store, checkout, monkeypatch
):
    with dumps.empty(store) as url:
        command = [sys.executable, "-m", late_signals.__name__, store, url]
        old = await asyncio.create_subprocess_exec(
            *command, cwd=ROOT, env=checkout(release).environment(), stdin=PIPE, stdout=PIPE
        )
        try:
            assert await old.stdout.readline() == b"open\n"
            async with LAYOUTS[store].open(url) as durable:
                ways = [([], False), (["keeps the inbox from shrinking"], False), ([], True)]
                for number, (notes, races) in enumerate(ways):
                    ended = await pay_late(
                        durable, monkeypatch, f"monthly/{number}", notes, races_with_again=races
                    )
                    assert ended == Finished([False, *notes])
        finally:
            await old.communicate(b"\n")
